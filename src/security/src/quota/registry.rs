//! The broker's buckets. A connection looks its own up once, and again when the quotas change; only that takes the lock.

use super::ReplicationQuota;
use super::rules::{Entity, Name, ip_name};
use super::{Bucket, QuotaRules, QuotaType, QuotaWindow};
use corelog_base::Instant;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Beyond this many buckets, new clients of a default quota share one per user.
pub(super) const BUCKETS_MAX: usize = 50_000;
/// Room for those shared buckets. Beyond it, new users share one too.
pub(super) const OVERFLOW_BUCKETS_MAX: usize = 10_000;
/// Longer names are cut and end in a hash: a client id may have 32 KiB.
pub(super) const NAME_BYTES_MAX: usize = 200;
/// An idle bucket without connections is kept this long, for its metrics.
pub(super) const EXPIRY: Duration = Duration::from_secs(600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Shared by all cores.
pub struct QuotaRegistry {
    /// What leaders send to throttled replicas.
    pub leader_replication: ReplicationQuota,
    /// What throttled replicas fetch.
    pub follower_replication: ReplicationQuota,
    version: AtomicU64,
    state: Mutex<State>,
    window: QuotaWindow,
    controller_window: QuotaWindow,
}

#[derive(Default)]
struct State {
    rules: QuotaRules,
    changes: u64,
    buckets: HashMap<Entity, Entry>,
    swept_at: Instant,
    overflows: u64,
}

struct Entry {
    /// The quota that gives the bucket its rate.
    rule: Entity,
    bucket: Arc<Bucket>,
}

/// The buckets of one user with one client id.
#[derive(Debug, Default)]
pub struct ClientBuckets([Option<Arc<Bucket>>; 4]);

impl ClientBuckets {
    /// `None` where no quota of this type applies.
    pub fn get(&self, quota_type: QuotaType) -> Option<&Arc<Bucket>> {
        self.0.get(quota_type as usize)?.as_ref()
    }
}

/// The metrics of all quotas.
#[derive(Debug, Default)]
pub struct QuotaUsage {
    /// The most throttled buckets.
    pub buckets: Vec<BucketUsage>,
    /// The number of buckets, listed or not.
    pub bucket_count: usize,
    /// How often a client got a shared bucket because there were too many.
    pub overflows: u64,
}

/// The metrics of one bucket.
#[derive(Debug)]
pub struct BucketUsage {
    /// What it limits.
    pub quota_type: QuotaType,
    /// User, client id and address; empty where the quota does not go by it.
    pub names: [String; 3],
    /// The configured value.
    pub limit: f64,
    /// Grows by `limit` a second when the quota is fully used.
    pub used: f64,
    /// Throttled requests or refused connections.
    pub throttled: u64,
    /// The sum of their throttle times.
    pub throttle_time: Duration,
}

impl QuotaRegistry {
    /// Without quotas.
    pub fn new(window: QuotaWindow, controller_window: QuotaWindow) -> Self {
        Self {
            leader_replication: ReplicationQuota::default(),
            follower_replication: ReplicationQuota::default(),
            version: 0.into(),
            state: Mutex::default(),
            window,
            controller_window,
        }
    }

    /// Changes whenever the quotas do; `None` while there are none.
    #[inline]
    pub fn version(&self) -> Option<u64> {
        Some(self.version.load(Ordering::Acquire)).filter(|version| *version != 0)
    }

    /// Puts `rules` in force. Buckets of quotas that remain keep their usage.
    pub fn set_rules(&self, rules: QuotaRules, now: Instant) {
        let mut state = self.lock();
        state.buckets.retain(|_, entry| {
            let Some(rate) = rules.rates.get(&entry.rule) else { return false };
            entry.bucket.set_rate(*rate, now);
            true
        });
        state.changes += 1;
        self.version.store(if rules.rates.is_empty() { 0 } else { state.changes }, Ordering::Release);
        state.rules = rules;
    }

    /// The buckets of a client. As in Kafka, no quota of client ids applies to an empty one.
    pub fn of_client(&self, user: &str, client_id: &str, now: Instant) -> ClientBuckets {
        let name = |text: &str| if text.is_empty() { Name::Absent } else { Name::Exact(text.into()) };
        let (user, client_id) = (name(user), name(client_id));
        ClientBuckets(QuotaType::OF_CLIENTS.map(|t| self.bucket(&Entity::client(t, &user, &client_id), now)))
    }

    /// Counts a new connection.
    ///
    /// # Errors
    /// The address is over its quota: the connection is to be closed after this time.
    pub fn admit_connection(&self, ip: IpAddr, now: Instant) -> Result<(), Duration> {
        match self.version().and_then(|_| self.bucket(&Entity::address(ip_name(ip)), now)) {
            Some(bucket) => bucket.try_charge(1, now).inspect_err(|time| bucket.count_throttle(*time)),
            None => Ok(()),
        }
    }

    fn bucket(&self, client: &Entity, now: Instant) -> Option<Arc<Bucket>> {
        let state = &mut *self.lock();
        state.sweep(now);
        let (rule, rate) = state.rules.find(client)?;
        let component = |of_rule: &Name, own: &Name| if *of_rule == Name::Absent { Name::Absent } else { bounded(own) };
        let mut owner = Entity {
            user: component(&rule.user, &client.user),
            client_id: component(&rule.client_id, &client.client_id),
            ..client.clone()
        };
        if state.buckets.len() >= BUCKETS_MAX && owner != *rule && !state.buckets.contains_key(&owner) {
            let of_user = Entity { user: owner.user.clone(), ..rule.clone() };
            let fits = state.buckets.len() < BUCKETS_MAX + OVERFLOW_BUCKETS_MAX || state.buckets.contains_key(&of_user);
            let fallback = if fits { of_user } else { rule.clone() };
            state.overflows += u64::from(fallback != owner);
            owner = fallback;
        }
        let is_mutation = rule.quota_type == QuotaType::ControllerMutation;
        let window = if is_mutation { self.controller_window } else { self.window };
        let new = || Entry { rule: rule.clone(), bucket: Arc::new(Bucket::new(rule.quota_type, rate, window)) };
        let entry = state.buckets.entry(owner).or_insert_with(new);
        if entry.rule != *rule {
            entry.rule = rule.clone();
            entry.bucket.set_rate(rate, now);
        }
        Some(entry.bucket.clone())
    }

    /// The metrics, with at most `listed_max` buckets.
    pub fn usage(&self, listed_max: usize, now: Instant) -> QuotaUsage {
        let mut state = self.lock();
        state.sweep(now);
        let mut all: Vec<_> =
            state.buckets.iter().map(|(owner, entry)| (entry.bucket.totals(), owner, entry)).collect();
        if all.len() > listed_max {
            all.select_nth_unstable_by_key(listed_max, |((used, _, time), ..)| std::cmp::Reverse((*time, *used)));
            all.truncate(listed_max);
        }
        let buckets = all.into_iter().map(|((used, throttled, throttle_time), owner, entry)| BucketUsage {
            quota_type: owner.quota_type,
            names: [&owner.user, &owner.client_id, &owner.ip].map(label),
            limit: entry.bucket.rate() / owner.quota_type.scale(),
            used: used as f64 / owner.quota_type.scale(),
            throttled,
            throttle_time,
        });
        QuotaUsage { buckets: buckets.collect(), bucket_count: state.buckets.len(), overflows: state.overflows }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Drops idle buckets that no connection holds. One in debt stays: reconnecting must not clear it.
    fn sweep(&mut self, now: Instant) {
        if now.since(self.swept_at) < SWEEP_INTERVAL {
            return;
        }
        self.swept_at = now;
        let expiry = if self.buckets.len() >= BUCKETS_MAX / 2 { Duration::ZERO } else { EXPIRY };
        self.buckets.retain(|_, entry| Arc::strong_count(&entry.bucket) > 1 || entry.bucket.idle_for(now) <= expiry);
    }
}

fn bounded(name: &Name) -> Name {
    match name {
        Name::Exact(text) if text.len() > NAME_BYTES_MAX => {
            let start = (0..=NAME_BYTES_MAX).rev().find_map(|end| text.get(..end)).unwrap_or_default();
            Name::Exact(format!("{start}#{:016x}", twox_hash::XxHash3_64::oneshot(text.as_bytes())).into())
        }
        short => short.clone(),
    }
}

/// Distinct for distinct names: Prometheus refuses a series that appears twice.
fn label(name: &Name) -> String {
    match name {
        Name::Absent => String::new(),
        Name::Default => "<default>".into(),
        Name::Exact(text) if text.starts_with('<') => format!("<{text}"),
        Name::Exact(text) => text.to_string(),
    }
}
