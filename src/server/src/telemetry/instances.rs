//! The client instances of one core: what each was asked for, when it spoke last, and its newest values
//! (`ClientMetricsManager`, `ClientMetricsInstance`).

use super::attributes::ClientAttributes;
use super::otlp;
use super::series::{ClientSeries, Newest};
use super::subscription::Subscription;
use bytes::Bytes;
use corelog_base::state_budget::{Budget, Charge, Claim};
use corelog_base::{ErrorCode, Instant, Uuid, footprint};
use corelog_record::compression::{Compression, unpack};
use std::collections::HashMap;
use std::time::Duration;

/// Bounds of what clients may make a core remember.
#[derive(Clone, Copy, Debug)]
pub struct TelemetryConfig {
    /// Client instances of this core; the one that was silent longest makes room.
    pub instances_max: usize,
    /// Series of one client instance; further ones are left out.
    pub series_per_instance_max: usize,
    /// `telemetry.max.bytes`: of one push, as sent and unpacked four times as much.
    pub push_bytes_max: usize,
}

/// An instance that is silent for so long, and three of its intervals, is forgotten.
const SILENCE: Duration = Duration::from_secs(60);

/// A push as it came.
#[derive(Clone, Debug)]
pub struct Push {
    /// What it answers to.
    pub subscription_id: i32,
    /// The client's last words.
    pub terminating: bool,
    /// `CompressionType`.
    pub compression: i8,
    /// OpenTelemetry's `MetricsData`; empty where there is nothing to tell.
    pub metrics: Bytes,
}

struct ClientInstance {
    /// `None` where no subscription asks for its metrics: then only the times of its requests are kept.
    attributes: Option<Box<ClientAttributes>>,
    subscription: Subscription,
    /// What of the subscriptions it was made from.
    version: u64,
    asked: Option<Instant>,
    pushed: Option<Instant>,
    seen: Instant,
    terminating: bool,
    /// The last answer asked it to come again at once.
    may_return: bool,
    newest: Newest,
    charge: Charge,
}

/// The client instances of one core.
pub struct Telemetry {
    config: TelemetryConfig,
    budget: Budget,
    instances: HashMap<Uuid, ClientInstance>,
}

impl Telemetry {
    /// Without instances.
    pub fn new(config: TelemetryConfig, budget: Budget) -> Self {
        Self { config, budget, instances: HashMap::new() }
    }

    /// GetTelemetrySubscriptions: what the client is asked for, unless it comes too often. `version` changes with any
    /// subscription, `subscribe` finds what `client` is asked for now.
    pub fn subscribe(
        &mut self,
        client: ClientAttributes,
        version: u64,
        subscribe: impl FnOnce(&ClientAttributes) -> Subscription,
        now: Instant,
    ) -> Result<Subscription, ErrorCode> {
        let mut instance = self.take_instance(&client, version, subscribe, now);
        let answer = instance.ask(now);
        self.keep(client.instance_id, instance, now);
        answer
    }

    /// PushTelemetry: takes the values, or tells why not.
    pub fn push(
        &mut self,
        client: ClientAttributes,
        version: u64,
        subscribe: impl FnOnce(&ClientAttributes) -> Subscription,
        push: &Push,
        now: Instant,
    ) -> Result<(), ErrorCode> {
        let mut instance = self.take_instance(&client, version, subscribe, now);
        let taken = instance.take(push, self.config, &self.budget, now);
        instance.may_return =
            matches!(taken, Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType));
        instance.terminating = push.terminating;
        self.keep(client.instance_id, instance, now);
        taken
    }

    /// The newest value of every series of every client instance.
    pub fn series(&self) -> impl Iterator<Item = ClientSeries<'_>> {
        let subscribed = self.instances.values().filter_map(|it| Some((it.attributes.as_deref()?, &it.newest)));
        subscribed.flat_map(|(client, newest)| {
            newest.iter().map(move |(series, value)| ClientSeries { client, series, value })
        })
    }

    /// How many client instances are known.
    pub fn len(&self) -> usize {
        self.instances.len()
    }

    /// True without any.
    pub fn is_empty(&self) -> bool {
        self.instances.is_empty()
    }

    /// Forgets the instances that have been silent for long.
    pub fn expire(&mut self, now: Instant) {
        self.instances
            .retain(|_, instance| now.since(instance.seen) < SILENCE.max(interval(&instance.subscription) * 3));
        footprint::shrink(&mut self.instances);
    }

    /// Takes the client's instance out of the table, or makes one for the subscriptions of `version`.
    fn take_instance(
        &mut self,
        client: &ClientAttributes,
        version: u64,
        subscribe: impl FnOnce(&ClientAttributes) -> Subscription,
        now: Instant,
    ) -> ClientInstance {
        let mut newest = match self.instances.remove(&client.instance_id) {
            Some(known) if known.version == version => return ClientInstance { seen: now, ..known },
            Some(old) => old.newest,
            None => Newest::default(),
        };
        let subscription = subscribe(client);
        newest.retain(&subscription, &self.budget);
        ClientInstance {
            attributes: (!subscription.metrics.is_empty()).then(|| Box::new(client.kept())),
            subscription,
            version,
            asked: None,
            pushed: None,
            seen: now,
            terminating: false,
            may_return: false,
            newest,
            charge: Charge::default(),
        }
    }

    /// Puts an instance into the table. A new one displaces silent ones, or else the one that was silent longest. If
    /// that makes no room, the client is served without being remembered.
    fn keep(&mut self, id: Uuid, mut instance: ClientInstance, now: Instant) {
        let bytes = instance.bytes();
        let more = bytes.saturating_sub(instance.charge.bytes());
        let is_full =
            |it: &Self| it.instances.len() >= it.config.instances_max || it.budget.check(Claim::New, more).is_err();
        if is_full(self) {
            self.expire(now);
        }
        if is_full(self) {
            let silent = self.instances.iter().min_by_key(|(_, instance)| instance.seen).map(|(id, _)| *id);
            silent.and_then(|id| self.instances.remove(&id));
        }
        if self.budget.admit(Claim::Growth(0), more).is_ok() {
            self.budget.set(&mut instance.charge, bytes);
            self.instances.insert(id, instance);
        }
    }
}

fn interval(subscription: &Subscription) -> Duration {
    Duration::from_millis(u64::try_from(subscription.push_interval_ms).unwrap_or(0))
}

impl ClientInstance {
    /// Without its series, which have a charge of their own.
    fn bytes(&self) -> usize {
        let prefixes = self.subscription.metrics.iter().map(|prefix| size_of::<String>() + footprint::text(prefix));
        let attributes = self.attributes.as_ref().map_or(0, |attributes| attributes.bytes());
        footprint::slot(size_of::<(Uuid, Self)>()) + attributes + prefixes.sum::<usize>()
    }

    fn ask(&mut self, now: Instant) -> Result<Subscription, ErrorCode> {
        let is_due = self.asked.max(self.pushed).is_none_or(|last| now.since(last) >= interval(&self.subscription));
        if is_due {
            self.asked = Some(now);
        } else if !self.may_return {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.may_return = false;
        Ok(self.subscription.clone())
    }

    fn take(&mut self, push: &Push, config: TelemetryConfig, budget: &Budget, now: Instant) -> Result<(), ErrorCode> {
        if self.terminating {
            return Err(ErrorCode::InvalidRequest);
        }
        // The first push after the question may come early: clients spread theirs.
        let expected =
            self.asked > self.pushed || self.pushed.is_none_or(|last| now.since(last) >= interval(&self.subscription));
        if expected {
            self.pushed = Some(now);
        } else if !push.terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if push.subscription_id != self.subscription.id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        let codec = Compression::from_id(i16::from(push.compression)).ok_or(ErrorCode::UnsupportedCompressionType)?;
        if push.metrics.len() > config.push_bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        if push.metrics.is_empty() || self.attributes.is_none() {
            return Ok(());
        }
        let data = unpack(codec, &push.metrics, config.push_bytes_max.saturating_mul(UNPACKED_MAX));
        let data = data.map_err(|_| ErrorCode::InvalidRecord)?;
        let mut refused = None;
        let read = otlp::read(&data, &mut |point| {
            if self.subscription.wants(&point.series.name) {
                refused = self.newest.put(point, config.series_per_instance_max, budget).err().or(refused);
            }
        });
        if let Some(exceeded) = refused {
            budget.count_refusal(exceeded);
        }
        read.map_err(|_| ErrorCode::InvalidRecord)
    }
}

/// Unpacked, a push may be so many times as long as it is allowed to be packed.
const UNPACKED_MAX: usize = 4;
