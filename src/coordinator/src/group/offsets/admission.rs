//! Decides on the size of a commit before its records are built.

use crate::group::Groups;
use crate::group::budget::long_id_bytes;
use crate::group::classic::group::ClassicGroup;
use crate::group::offsets::committed::{group_bytes, offset_bytes, topic_bytes};
use corelog_base::ErrorCode;
use corelog_base::footprint::text;
use corelog_base::state_budget::{Charge, Exceeded, StateKind};

/// The least that an offset's record has beside names and metadata.
const RECORD_BYTES_MIN: usize = 32;

/// What the state budget says to a commit.
#[derive(Default)]
pub struct Admission {
    /// The error for partitions that would need more memory. The others are committed.
    refused: Option<ErrorCode>,
    /// To be held until the offsets take effect.
    pub reserved: [Charge; 2],
}

impl Groups {
    /// Reserves memory for the commit of `topics`: names, and partitions with their metadata. Offsets in a transaction
    /// count as they will once it is committed.
    ///
    /// # Errors
    /// The records would not fit a batch.
    pub(super) fn admit_commit<'a, P: Iterator<Item = (i32, Option<&'a str>)>>(
        &self,
        group: &str,
        topics: impl Iterator<Item = (&'a str, P)>,
    ) -> Result<Admission, ErrorCode> {
        let known = self.offsets.group(group);
        let (mut record_bytes, mut more, mut added) = (0, 0, 0);
        for (topic, partitions) in topics {
            let known = known.and_then(|topics| topics.get(topic));
            let mut new = 0;
            for (partition, metadata) in partitions.filter(|(_, metadata)| !self.is_too_long(*metadata)) {
                let metadata = metadata.unwrap_or("");
                record_bytes += RECORD_BYTES_MIN + group.len() + topic.len() + metadata.len();
                let old = known.and_then(|partitions| partitions.get(&partition));
                more += text(metadata).saturating_sub(old.map_or(0, |old| text(&old.metadata)));
                new += usize::from(old.is_none());
            }
            more += new * offset_bytes(group);
            if new > 0 && !self.offsets.has_topic(topic) {
                more += topic_bytes(topic);
            }
            added += new;
        }
        self.check_append(record_bytes).map_err(|refusal| refusal.code)?;
        if more == 0 {
            return Ok(Admission::default());
        }
        Ok(match self.reserve_offsets(group, more, added) {
            Ok(reserved) => Admission { refused: None, reserved },
            Err(Exceeded::Node) => {
                Admission { refused: Some(ErrorCode::CoordinatorNotAvailable), ..Default::default() }
            }
            Err(Exceeded::Owner) => {
                Admission { refused: Some(ErrorCode::InvalidCommitOffsetSize), ..Default::default() }
            }
        })
    }

    fn reserve_offsets(&self, group: &str, more: usize, added: usize) -> Result<[Charge; 2], Exceeded> {
        let held = self.offsets.bytes(group);
        let more = if held == 0 { more + group_bytes(group) } else { more };
        let counted = self.offsets.group(group).filter(|_| long_id_bytes(group) > 0);
        let count: usize = counted.into_iter().flatten().map(|(_, partitions)| partitions.len()).sum();
        self.admit(StateKind::Offsets, group, held, more, count + added)?;
        let new_group = if self.charged(group) == 0 { ClassicGroup::empty_bytes(group) } else { 0 };
        self.admit_group(group, new_group, 0)?;
        Ok([self.budget.of(StateKind::Offsets).charge(more), self.budget.of(StateKind::Groups).charge(new_group)])
    }

    /// The error for one partition of a commit, if it has one.
    pub(super) fn partition_error(
        &self,
        admission: &Admission,
        (group, topic, partition): (&str, &str, i32),
        metadata: Option<&str>,
    ) -> Option<ErrorCode> {
        if self.is_too_long(metadata) {
            return Some(ErrorCode::OffsetMetadataTooLarge);
        }
        admission.refused.filter(|_| {
            let old = self.offsets.get(group, topic, partition);
            old.is_none_or(|old| text(metadata.unwrap_or("")) > text(&old.metadata))
        })
    }
}
