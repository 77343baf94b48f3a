//! Offsets that were stored without a topic id. In a cluster a topic can be deleted and created again while no coordinator
//! runs, and only the id shows that afterwards.

use crate::group::admin::appends_of;
use crate::group::in_flight::{Commit, Then};
use crate::group::offsets::committed::OffsetAndMetadata;
use crate::group::{Groups, Step, records};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An offset's record without its names and metadata.
const RECORD_OVERHEAD_BYTES: usize = 96;

type Entry = (Arc<str>, i32, OffsetAndMetadata);

impl Groups {
    /// After loading: writes such offsets again, with the id that their topic has now.
    pub(in crate::group) fn add_topic_ids(&mut self, step: &mut Step) {
        let mut by_group: BTreeMap<Arc<str>, Vec<Entry>> = BTreeMap::new();
        for (group, topic, partition, committed) in self.offsets.committed() {
            // A record with an expiry time has no field for the id. A newer record would override an open transaction's.
            if committed.topic_id.is_zero()
                && committed.expires_at.is_none()
                && !self.offsets.is_unstable(group, topic, partition)
                && let Some(known) = self.image.topic_by_name(topic)
            {
                let value = OffsetAndMetadata { topic_id: known.id, ..committed.clone() };
                by_group.entry(group.clone()).or_default().push((topic.clone(), partition, value));
            }
        }
        for (group, entries) in by_group {
            let bytes = |(topic, _, value): &Entry| group.len() + topic.len() + value.metadata.len();
            for entries in appends_of(&entries, |entry| bytes(entry) + RECORD_OVERHEAD_BYTES) {
                let record = |(topic, partition, value): &Entry| records::offset(&group, topic, *partition, value);
                let commit = Commit { group: group.clone(), entries: entries.to_vec(), reserved: Default::default() };
                self.count_commit(&group, true);
                self.append(entries.iter().map(record).collect(), Then::Commit(commit), step.fx);
            }
        }
    }
}
