//! The messages that brokers have counted as dropped. The sums come from their logs, so they outlast restarts.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use tracing::field::{Field, Visit};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

const COUNT_FIELD: &str = "dropped_messages";

thread_local! {
    static DROPPED: RefCell<BTreeMap<String, u64>> = RefCell::default();
}

/// `reason` is the label in the metrics.
pub(super) fn dropped(reason: &str) -> u64 {
    DROPPED.with_borrow(|sums| sums.get(reason).copied().unwrap_or(0))
}

pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    DropCounter.with_filter(filter_fn(|event: &Metadata<'_>| event.fields().field(COUNT_FIELD).is_some()))
}

struct DropCounter;

impl<S: Subscriber> Layer<S> for DropCounter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = DropFields::default();
        event.record(&mut fields);
        DROPPED.with_borrow_mut(|sums| *sums.entry(fields.reason).or_default() += fields.count);
    }
}

#[derive(Default)]
struct DropFields {
    reason: String,
    count: u64,
}

impl Visit for DropFields {
    fn record_str(&mut self, _: &Field, reason: &str) {
        self.reason = reason.into();
    }

    fn record_u64(&mut self, _: &Field, count: u64) {
        self.count = count;
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}
