//! The services that have failed, for `/health` and `corelog_service_failed`.

use super::ServiceKind;
use crate::Instant;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

/// Longer than the election after a broker's death.
const GRACE: Duration = Duration::from_secs(15);

/// The failures of one node. Clones are the same list.
#[derive(Clone, Default)]
pub struct ServiceHealth(Arc<Mutex<Vec<Weak<Entry>>>>);

/// A reported failure. It ends when this is dropped, so a task that is cancelled leaves none behind.
#[must_use]
pub struct Failure(Arc<Entry>);

struct Entry {
    service: ServiceKind,
    reason: String,
    shown_from: Instant,
}

impl ServiceHealth {
    /// Reports a failure that shows at once.
    pub fn report(&self, service: ServiceKind, reason: String) -> Failure {
        self.insert(Entry { service, reason, shown_from: Instant::default() })
    }

    /// Reports an error that a retry or an election may cure. It shows 15 s after the first of a series, whose latest is
    /// `previous`.
    pub fn report_retriable(
        &self,
        service: ServiceKind,
        reason: String,
        previous: Option<Failure>,
        now: Instant,
    ) -> Failure {
        let shown_from = previous.as_ref().map_or(now.plus(GRACE), |previous| previous.0.shown_from);
        self.insert(Entry { service, reason, shown_from })
    }

    /// Each failed service, with one of its reasons.
    pub fn failed(&self, now: Instant) -> Vec<(ServiceKind, String)> {
        let entries = self.lock();
        let reason_of = |service| {
            let mut failures = entries.iter().filter_map(Weak::upgrade).map(Failure);
            Some((service, failures.find(|it| it.0.service == service && it.is_shown(now))?.reason().to_owned()))
        };
        ServiceKind::ALL.into_iter().filter_map(reason_of).collect()
    }

    fn insert(&self, entry: Entry) -> Failure {
        let (entry, mut entries) = (Arc::new(entry), self.lock());
        entries.retain(|it| it.strong_count() > 0);
        entries.push(Arc::downgrade(&entry));
        Failure(entry)
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<Entry>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Failure {
    /// For the operator.
    pub fn reason(&self) -> &str {
        &self.0.reason
    }

    /// False while a retriable error is recent.
    pub fn is_shown(&self, now: Instant) -> bool {
        self.0.shown_from <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_failed_until_its_last_failure_is_dropped() {
        let health = ServiceHealth::default();
        let [first, second] = ["first", "second"].map(|reason| health.report(ServiceKind::Mqtt, reason.into()));
        assert_eq!(health.failed(Instant(0)), [(ServiceKind::Mqtt, "first".into())]);
        drop(first);
        assert_eq!(health.failed(Instant(0)), [(ServiceKind::Mqtt, "second".into())]);
        drop(second);
        assert_eq!(health.failed(Instant(0)), []);
    }

    #[test]
    fn retriable_errors_show_with_the_latest_reason_once_they_have_lasted() {
        let (health, mut failure) = (ServiceHealth::default(), None);
        for ms in 0..100 {
            failure =
                Some(health.report_retriable(ServiceKind::Registry, ms.to_string(), failure, Instant(0).plus_ms(ms)));
        }
        assert_eq!(health.failed(Instant(0).plus(GRACE - Duration::from_millis(1))), []);
        assert_eq!(health.failed(Instant(0).plus(GRACE)), [(ServiceKind::Registry, "99".into())]);
        assert!(health.lock().len() <= 2);
    }
}
