//! The SUBSCRIBE packets that a broker has read, and whose subscriptions have not begun.
//!
//! Clients publish from another connection without waiting for SUBACK, and that message may be committed before the
//! subscription knows where its partitions end. So before a producer sends a message that such a filter matches, it
//! looks up the partition's end and leaves it here. The subscription then begins there. No message waits for a
//! subscriber.

use crate::topics::Trie;
use corelog_base::{Offset, TopicIdPartition};
use corelog_record::BatchView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

/// The further filters of a SUBSCRIBE begin just before its SUBACK. Other cores may wait while filters are added.
const FILTERS_MAX: usize = 100;

type Offsets = BTreeMap<TopicIdPartition, Offset>;

/// See the module.
#[derive(Default)]
pub struct Subscribing {
    /// Of registrations. Without one, producers take no lock.
    count: AtomicUsize,
    filters: RwLock<Trie<Arc<Filter>>>,
}

struct Filter {
    /// Its place in the trie.
    slot: AtomicUsize,
    starts: Starts,
}

/// Where the subscriptions of one SUBSCRIBE begin, in the partitions that got a message for them.
#[derive(Clone, Default)]
pub struct Starts(Arc<Mutex<Offsets>>);

/// The filters of one SUBSCRIBE, until it is dropped.
pub struct Registration<'a> {
    subscribing: &'a Subscribing,
    filters: Vec<(&'a str, Arc<Filter>)>,
    starts: Starts,
}

impl Subscribing {
    pub fn register<'a>(&'a self, texts: impl Iterator<Item = &'a str>) -> Registration<'a> {
        let (starts, mut trie) = (Starts::default(), self.filters.write().unwrap_or_else(PoisonError::into_inner));
        let insert = |text| {
            let filter = Arc::new(Filter { slot: 0.into(), starts: starts.clone() });
            filter.slot.store(trie.insert(text, filter.clone()), Ordering::Relaxed);
            (text, filter)
        };
        let filters = texts.take(FILTERS_MAX).map(insert).collect();
        self.count.fetch_add(1, Ordering::SeqCst);
        Registration { subscribing: self, filters, starts }
    }

    /// Those that want a record of `batch`, and have no start in its partition yet.
    pub fn waiting_for(&self, partition: TopicIdPartition, batch: &[u8]) -> Vec<Starts> {
        if self.count.load(Ordering::SeqCst) == 0 {
            return Vec::new();
        }
        let Ok(batch) = BatchView::parse(batch) else { return Vec::new() };
        let trie = self.filters.read().unwrap_or_else(PoisonError::into_inner);
        let (mut seen, mut waiting) = (BTreeSet::new(), Vec::new());
        for name in batch.records().filter_map(|record| std::str::from_utf8(record.ok()?.key?).ok()) {
            trie.for_each_filter(name, &mut |filters| {
                if seen.insert(filters.as_ptr()) {
                    let starts = filters.iter().map(|filter| &filter.starts);
                    waiting.extend(starts.filter(|it| !it.lock().contains_key(&partition)).cloned());
                }
            });
        }
        waiting
    }
}

impl Starts {
    /// The lowest offset counts.
    pub fn set(&self, partition: TopicIdPartition, offset: Offset) {
        self.lock().entry(partition).and_modify(|known| *known = offset.min(*known)).or_insert(offset);
    }

    fn lock(&self) -> MutexGuard<'_, Offsets> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Registration<'_> {
    pub fn into_starts(self) -> Offsets {
        std::mem::take(&mut *self.starts.lock())
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.subscribing.count.fetch_sub(1, Ordering::SeqCst);
        let mut trie = self.subscribing.filters.write().unwrap_or_else(PoisonError::into_inner);
        for (text, filter) in &self.filters {
            let slot = filter.slot.load(Ordering::Relaxed);
            trie.remove(text, slot, &|moved| moved.slot.store(slot, Ordering::Relaxed));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{TimestampMs, Uuid};
    use corelog_record::BatchBuilder;

    #[test]
    fn a_producer_looks_up_an_end_once_and_only_for_filters_that_match() {
        let (subscribing, partition) = (Subscribing::default(), TopicIdPartition { topic_id: Uuid::ONE, partition: 0 });
        let mut batch = BatchBuilder::new(Offset::ZERO);
        [b"a/1", b"a/2"].into_iter().for_each(|key| batch.append(TimestampMs(1), Some(key), None, &[]));
        let batch = batch.build();
        let [gone, wanting, other] = ["a/+", "a/+", "b/#"].map(|filter| subscribing.register([filter].into_iter()));
        drop(gone);
        let waiting = subscribing.waiting_for(partition, &batch);
        assert_eq!(waiting.len(), 1);
        [7, 5, 6].into_iter().for_each(|offset| waiting[0].set(partition, Offset(offset)));
        assert!(subscribing.waiting_for(partition, &batch).is_empty());
        assert_eq!([wanting.into_starts(), other.into_starts()], [[(partition, Offset(5))].into(), Offsets::new()]);
        assert!(subscribing.filters.read().unwrap().is_empty());
    }
}
