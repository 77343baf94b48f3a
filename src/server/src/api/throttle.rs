//! Charging requests to their quotas (KIP-219). The response leaves at once and tells the throttle time, and the
//! connection begins no further request until that time has passed.

use super::RequestContext;
use super::table::ReplyFuture;
use crate::shard::Shard;
use corelog_base::{ErrorCode, Instant, Uuid};
use corelog_protocol::{ApiKey, Message};
use corelog_ring::clock;
use corelog_security::Principal;
use corelog_security::quota::{Bucket, ClientBuckets, MutationQuota, QuotaType};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

type VisitErrors<'a> = dyn Fn(&mut dyn FnMut(i16)) + 'a;

/// A connection's quota state. It stays behind when the connection moves to another core, which a paused one does not.
#[derive(Default)]
pub struct Throttle {
    resolved: RefCell<Option<Resolved>>,
    paused_until: Cell<Option<Instant>>,
    /// It has been paused for whatever its earlier fetches owed.
    has_fetched: Cell<bool>,
    /// What the connection has sent to prove that it is from a broker.
    pub incarnation_id: Cell<Uuid>,
}

/// Buckets, and what they were looked up for.
struct Resolved {
    version: u64,
    principal: Principal,
    client_id: Box<str>,
    buckets: ClientBuckets,
}

impl Throttle {
    /// What is left of the connection's pause. Reads the clock only if there was one.
    pub fn remaining(&self) -> Option<Duration> {
        let left = self.paused_until.get()?.since(clock::mono());
        if left.is_zero() {
            self.paused_until.set(None);
            return None;
        }
        Some(left)
    }

    /// What is left of the connection's pause at `now`.
    pub fn remaining_at(&self, now: Instant) -> Duration {
        self.paused_until.get().map_or(Duration::ZERO, |end| end.since(now))
    }

    /// Pauses the connection at least until `end`.
    pub(super) fn pause_until(&self, end: Instant) {
        self.paused_until.set(self.paused_until.get().max(Some(end)));
    }

    /// Pauses the connection if `bucket` is over its quota.
    fn pause_for(&self, bucket: &Bucket, now: Instant) {
        let time = bucket.throttle_time(now);
        if !time.is_zero() {
            bucket.count_throttle(time);
            self.pause_until(now.plus(time));
        }
    }
}

/// What `consumer_byte_rate` allows a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchAllowance {
    /// No quota applies.
    Unlimited,
    /// So many bytes, or one batch if that is larger.
    Bytes(i32),
    /// No records: the response only tells the throttle time.
    Nothing,
}

impl FetchAllowance {
    /// The limit of the response's records.
    pub fn max_bytes(self) -> i32 {
        match self {
            Self::Unlimited => i32::MAX,
            Self::Bytes(bytes) => bytes,
            Self::Nothing => 0,
        }
    }
}

/// Charges a produce request's bytes, and returns the bucket for the time of any request. The bytes are charged before
/// the handler runs, so that the requests pipelined behind it already wait.
pub(super) fn begin(ctx: &RequestContext, frame_bytes: usize) -> Option<Arc<Bucket>> {
    ctx.shard.shared.quotas.version()?;
    match ctx.api_key {
        ApiKey::Produce => ctx.charge(QuotaType::Produce, || (frame_bytes, ctx.now.mono)),
        ApiKey::SaslHandshake | ApiKey::SaslAuthenticate | ApiKey::WriteTxnMarkers => return None,
        ApiKey::ApiVersions if ctx.precedes_login() => return None,
        _ => {}
    }
    ctx.bucket(QuotaType::Request)
}

/// Charges the time that `reply` runs, not the time that it waits.
pub(super) fn timed(shard: Rc<Shard>, bucket: Arc<Bucket>, mut reply: ReplyFuture) -> ReplyFuture {
    let mut bucket = Some(bucket);
    Box::pin(std::future::poll_fn(move |cx| shard.request_time.charge(&mut bucket, || reply.as_mut().poll(cx))))
}

impl RequestContext {
    fn precedes_login(&self) -> bool {
        self.connection.security_protocol.uses_sasl() && self.connection.principal.borrow().is_anonymous()
    }

    /// Whether the connection is from another broker. No quota applies to it: a service sends the records of many users, and has
    /// charged each of them.
    pub(super) fn has_broker_proof(&self) -> bool {
        let id = self.connection.throttle.incarnation_id.get();
        id != Uuid::ZERO && self.shard.with_image(|image| image.brokers().any(|broker| broker.incarnation_id == id))
    }

    fn bucket(&self, quota_type: QuotaType) -> Option<Arc<Bucket>> {
        self.with_bucket(quota_type, Arc::clone)
    }

    /// Without a clone: all cores would write to the bucket's reference count.
    fn with_bucket<T>(&self, quota_type: QuotaType, apply: impl FnOnce(&Arc<Bucket>) -> T) -> Option<T> {
        let quotas = &self.shard.shared.quotas;
        let version = quotas.version().filter(|_| !self.connection.is_node && !self.has_broker_proof())?;
        let (principal, client_id) = (self.connection.principal.borrow(), self.client_id());
        let mut resolved = self.connection.throttle.resolved.borrow_mut();
        resolved.take_if(|it| it.version != version || it.principal != *principal || *it.client_id != *client_id);
        let resolved = resolved.get_or_insert_with(|| Resolved {
            version,
            principal: principal.clone(),
            client_id: client_id.into(),
            buckets: quotas.of_client(principal.name(), client_id, self.now.mono),
        });
        resolved.buckets.get(quota_type).map(apply)
    }

    fn charge(&self, quota_type: QuotaType, bytes_and_time: impl FnOnce() -> (usize, Instant)) {
        self.with_bucket(quota_type, |bucket| {
            let (bytes, now) = bytes_and_time();
            if !bucket.charge(bytes as u64, now).is_zero() {
                self.connection.throttle.pause_for(bucket, now);
            }
        });
    }

    /// How much this fetch may return. A connection that has served its pause gets records even if others have run up
    /// new debt, so none starves. A new one waits its turn first, so reconnecting gains nothing.
    pub fn fetch_allowance(&self) -> FetchAllowance {
        let Some(bucket) = self.bucket(QuotaType::Fetch) else { return FetchAllowance::Unlimited };
        // A pipelined fetch has to see this one's charge.
        self.connection.holds_up.set(true);
        if !self.connection.throttle.has_fetched.replace(true) && !bucket.throttle_time(self.now.mono).is_zero() {
            return FetchAllowance::Nothing;
        }
        // Every connection can be one response ahead of the quota, so responses are kept small.
        FetchAllowance::Bytes(i32::try_from(bucket.units_per_sample() / 4).unwrap_or(i32::MAX).max(1))
    }

    /// The quota for the partitions that this request creates or deletes.
    pub fn mutation_quota(&self) -> MutationQuota {
        let Some(bucket) = self.bucket(QuotaType::ControllerMutation) else { return MutationQuota::Unlimited };
        match (self.api_key, self.api_version) {
            (ApiKey::CreateTopics, ..6) | (ApiKey::DeleteTopics, ..5) | (ApiKey::CreatePartitions, ..3) => {
                MutationQuota::Permissive(bucket, self.now.mono)
            }
            _ => MutationQuota::Strict(bucket, self.now.mono),
        }
    }

    /// Pauses the connection for the quotas that the request exceeded, and writes the time into its response.
    pub fn throttle<M: Message>(&self, response: &mut M) {
        if self.shard.shared.quotas.version().is_none() {
            return;
        }
        let size = || response.size(self.api_version).unwrap_or(0);
        if let Some(ms) = self.throttle_time_ms(&size, &|each| response.errors(each)) {
            response.set_throttle_time_ms(ms);
        }
    }

    /// Takes the response's size and error codes through `dyn`, so that it is compiled once and not for each API.
    #[inline(never)]
    fn throttle_time_ms(&self, size: &dyn Fn() -> usize, errors: &VisitErrors<'_>) -> Option<i32> {
        let throttle = &self.connection.throttle;
        match self.api_key {
            ApiKey::Fetch | ApiKey::ShareFetch => self.charge(QuotaType::Fetch, || (size(), clock::mono())),
            ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions => {
                let mut refused = false;
                errors(&mut |code| refused |= code == ErrorCode::ThrottlingQuotaExceeded.code());
                self.throttle_mutations(refused);
            }
            _ => {}
        }
        // Debt only shrinks with time, so the clock is read only if there is some as of the request's start.
        if let Some(bucket) = self.shard.request_time.bucket_if(|bucket| !bucket.throttle_time(self.now.mono).is_zero())
        {
            throttle.pause_for(&bucket, clock::mono());
        }
        throttle.remaining().map(|left| i32::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX))
    }

    fn throttle_mutations(&self, refused: bool) {
        match (self.mutation_quota(), refused) {
            (MutationQuota::Permissive(bucket, _), _) | (MutationQuota::Strict(bucket, _), true) => {
                self.connection.throttle.pause_for(&bucket, clock::mono());
            }
            (MutationQuota::Strict(..), false) | (MutationQuota::Unlimited, _) => {}
        }
    }
}
