//! A core's part in quotas: following the metadata, and measuring the time that a request takes of it.

use crate::shard::{CONTROLLER, Shard};
use corelog_base::Instant;
use corelog_config::Config;
use corelog_metadata::MetadataImage;
use corelog_ring::clock;
use corelog_security::quota::{Bucket, QuotaRegistry, QuotaRules, QuotaWindow};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

/// A registry without quotas, with the windows of `config`.
pub fn quota_registry(config: &Config) -> QuotaRegistry {
    let window = |samples, seconds| QuotaWindow {
        samples: config.settings.number(samples),
        sample: Duration::from_secs(config.settings.number(seconds)),
    };
    QuotaRegistry::new(
        window("quota.window.num", "quota.window.size.seconds"),
        window("controller.quota.window.num", "controller.quota.window.size.seconds"),
    )
}

/// Charges the time that requests take of one core to their `request_percentage` quotas.
#[derive(Default)]
pub struct RequestTime {
    /// The bucket of the running request.
    bucket: RefCell<Option<Arc<Bucket>>>,
}

impl RequestTime {
    /// Runs one step of a request and charges its time to `bucket`, as will the cores that the step calls.
    pub fn charge<T>(&self, bucket: &mut Option<Arc<Bucket>>, step: impl FnOnce() -> T) -> T {
        let began = bucket.take().map(|bucket| self.begin_step(bucket));
        let outcome = step();
        if let Some(began) = began {
            self.end_step(began, bucket);
        }
        outcome
    }

    #[inline(never)]
    fn begin_step(&self, bucket: Arc<Bucket>) -> Instant {
        self.bucket.replace(Some(bucket));
        clock::mono()
    }

    /// Gives the bucket back, unless the step was exempt.
    #[inline(never)]
    fn end_step(&self, began: Instant, bucket: &mut Option<Arc<Bucket>>) {
        *bucket = self.bucket.take();
        if let Some(bucket) = bucket {
            let now = clock::mono();
            bucket.charge(now.since(began).as_nanos() as u64, now);
        }
    }

    /// Exempts the running request from `request_percentage`.
    pub fn exempt(&self) {
        self.bucket.take();
    }

    /// The `request_percentage` bucket of the running request.
    pub fn bucket(&self) -> Option<Arc<Bucket>> {
        self.bucket.borrow().clone()
    }

    /// [`Self::bucket`], if it meets `condition`.
    pub fn bucket_if(&self, condition: impl FnOnce(&Bucket) -> bool) -> Option<Arc<Bucket>> {
        self.bucket.borrow().as_ref().filter(|bucket| condition(bucket)).cloned()
    }
}

/// Puts the quotas of the next image in force. One core does it for all.
pub(in crate::shard) fn take_quotas(shard: &Shard, next: &MetadataImage) {
    if shard.index != CONTROLLER || shard.image().has_quotas_of(next) {
        return;
    }
    // Quotas for all clients must not slow down votes and heartbeats.
    let quotas =
        next.client_quotas().filter(|(_, key, _)| !shard.is_controller() || *key == "controller_mutation_rate");
    let (rules, now) = (QuotaRules::new(quotas), clock::mono());
    for quota in &rules.ignored {
        tracing::warn!(
            "quota {quota} is not enforced: its value must be positive, and an ip entity must be an IP address"
        );
    }
    shard.shared.quotas.set_rules(rules, now);
}
