//! Resets committed offsets that are beyond the log end offset. A power failure can lose the end of a log but keep the
//! commits for it. The consumer would get OFFSET_OUT_OF_RANGE and might reread the whole log; it resumes at the log end
//! instead.

use crate::group::in_flight::{Commit, Then};
use crate::group::offsets::committed::{Key, OffsetAndMetadata};
use crate::group::{Groups, Step};
use corelog_base::{Offset, TopicPartition, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many offsets the line names.
const NAMED_MAX: usize = 5;

impl Groups {
    /// Of the offsets committed before `crash` (this log's end as the start found it), those beyond their log's end
    /// become that end, here at once and by a fresh record. `end_of` knows the ends, and topics' ids, that the start
    /// found; what came after it is not looked at.
    pub fn bound_by_log_ends(
        &mut self,
        crash: Offset,
        end_of: impl Fn(&TopicPartition) -> Option<(Uuid, Offset)>,
        step: &mut Step,
    ) {
        let mut beyond: BTreeMap<Arc<str>, Vec<(Arc<str>, i32, OffsetAndMetadata)>> = BTreeMap::new();
        let (mut count, mut named) = (0_usize, String::new());
        for (group, topic, partition, committed) in self.offsets.committed() {
            if committed.record_offset >= crash {
                continue;
            }
            let name = TopicPartition::new(topic.clone(), partition);
            let Some((id, end)) = end_of(&name) else { continue };
            let same_topic = committed.topic_id.is_zero() || committed.topic_id == id;
            if !same_topic || committed.offset <= end.0 {
                continue;
            }
            count += 1;
            if count <= NAMED_MAX {
                named += &format!(" {group} in {name}: {} -> {end};", committed.offset);
            }
            // The epoch would make the client look for a divergence behind the end.
            let bounded =
                OffsetAndMetadata { offset: end.0, leader_epoch: -1, committed_at: step.now, ..committed.clone() };
            beyond.entry(group.clone()).or_default().push((topic.clone(), partition, bounded));
        }
        if count == 0 {
            return;
        }
        let more = if count > NAMED_MAX { format!(" and {} more", count - NAMED_MAX) } else { String::new() };
        tracing::warn!(
            "{count} committed offsets are beyond the log end offset after a crash and are reset to it:{named}{more}"
        );
        for (group, entries) in beyond {
            let records =
                entries.iter().map(|(topic, p, value)| crate::group::records::offset(&group, topic, *p, value));
            let records = records.collect();
            for (topic, partition, value) in &entries {
                self.offsets.put(Key::new(&group, topic, *partition), value.clone());
            }
            if let Some(group) = self.groups.get_mut(&group) {
                group.commits_in_flight += 1;
            }
            self.append(records, Then::Commit(Commit { group, entries, reserved: Default::default() }), step.fx);
        }
    }
}
