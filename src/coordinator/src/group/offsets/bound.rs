//! Resets committed offsets that are beyond the log end offset. A power failure can lose the end of a log but keep the
//! commits for it. The consumer would get OFFSET_OUT_OF_RANGE and might reread the whole log; it resumes at the log end
//! instead.

use crate::group::offsets::committed::{Key, OffsetAndMetadata};
use crate::machine::Crash;
use corelog_base::{Now, TopicPartition};

/// How many offsets the line names.
const NAMED_MAX: usize = 5;

/// The resets of one load, for one line in the log.
#[derive(Default)]
pub struct Resets {
    count: usize,
    named: String,
}

impl Resets {
    /// The replacement for an offset that was committed before the crash and is beyond its log's end.
    pub fn bound(
        &mut self,
        crash: Crash,
        key: &Key,
        committed: &OffsetAndMetadata,
        now: Now,
    ) -> Option<OffsetAndMetadata> {
        if committed.record_offset >= crash.own_end {
            return None;
        }
        let name = TopicPartition::new(key.topic.clone(), key.partition);
        let (id, end) = (crash.end_of)(&name)?;
        let same_topic = committed.topic_id.is_zero() || committed.topic_id == id;
        if !same_topic || committed.offset <= end.0 {
            return None;
        }
        self.count += 1;
        if self.count <= NAMED_MAX {
            self.named += &format!(" {} in {name}: {} -> {end};", key.group, committed.offset);
        }
        // The epoch would make the client look for a divergence behind the end.
        Some(OffsetAndMetadata { offset: end.0, leader_epoch: -1, committed_at: now, ..committed.clone() })
    }

    /// Logs them, if there are any.
    pub fn report(&self) {
        let (count, named) = (self.count, &self.named);
        if count == 0 {
            return;
        }
        let more = if count > NAMED_MAX { format!(" and {} more", count - NAMED_MAX) } else { String::new() };
        tracing::warn!(
            "{count} committed offsets are beyond the log end offset after a crash and are reset to it:{named}{more}"
        );
    }
}
