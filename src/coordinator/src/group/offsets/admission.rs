//! Decides on the size of a commit before its records are built.

use crate::group::Groups;
use crate::group::budget::{addition, check_records, long_id_bytes};
use crate::group::classic::group::ClassicGroup;
use crate::group::offsets::committed::{group_bytes, offset_bytes, topic_bytes};
use corelog_base::ErrorCode;
use corelog_base::footprint::text;
use corelog_base::state_budget::{Account, Charge, Claim, Exceeded, StateKind, User};
use std::sync::Arc;

/// The least that an offset's record has beside names and metadata.
const RECORD_BYTES_MIN: usize = 32;

/// What the state budget says to a commit.
#[derive(Default)]
pub struct Admission {
    /// The error for partitions that have no offset yet.
    new_error: Option<ErrorCode>,
    /// The error for offsets whose metadata grows.
    update_error: Option<ErrorCode>,
    /// To be held until the offsets take effect.
    pub reserved: Reserved,
}

/// The memory for a commit that waits for the log. Most commits need none.
#[derive(Debug, Default)]
pub struct Reserved(Vec<Charge>);

impl Reserved {
    /// Who is charged for it.
    pub fn account(&self) -> Option<&Arc<Account>> {
        self.0.first()?.account()
    }
}

fn offset_error(exceeded: Exceeded) -> ErrorCode {
    match exceeded {
        Exceeded::Node => ErrorCode::CoordinatorNotAvailable,
        Exceeded::Owner => ErrorCode::InvalidCommitOffsetSize,
    }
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
        user: Option<&User>,
        topics: impl Iterator<Item = (&'a str, P)>,
    ) -> Result<Admission, ErrorCode> {
        let known = self.offsets.group(group);
        let (mut record_bytes, mut more, mut grown, mut added) = (0, 0, 0, 0);
        for (topic, partitions) in topics {
            let known = known.and_then(|topics| topics.get(topic));
            let mut new = 0;
            for (partition, metadata) in partitions.filter(|(_, metadata)| !self.is_too_long(*metadata)) {
                let metadata = metadata.unwrap_or("");
                record_bytes += RECORD_BYTES_MIN + group.len() + topic.len() + metadata.len();
                let old = known.and_then(|partitions| partitions.get(&partition));
                match old {
                    Some(old) => grown += text(metadata).saturating_sub(text(&old.metadata)),
                    None => more += text(metadata),
                }
                new += usize::from(old.is_none());
            }
            more += new * offset_bytes(group);
            if new > 0 && !self.offsets.has_topic(topic) {
                more += topic_bytes(topic);
            }
            added += new;
        }
        self.check_append(record_bytes).map_err(|refusal| refusal.code)?;
        let mut admission = Admission::default();
        if more + grown == 0 {
            return Ok(admission);
        }
        let (account, held) = (self.account(group, user), self.offsets.bytes(group));
        let budget = self.budget.of(StateKind::Offsets);
        match budget.admit_for(account.as_ref(), Claim::Update(held), grown) {
            Ok(()) => admission.reserved.0.push(budget.charge_for(account.as_ref(), grown)),
            Err(exceeded) => admission.update_error = Some(offset_error(exceeded)),
        }
        if added > 0 {
            match self.reserve_offsets(group, account.as_ref(), held + grown, more, added) {
                Ok(charges) => admission.reserved.0.extend(charges),
                Err(exceeded) => admission.new_error = Some(offset_error(exceeded)),
            }
        }
        Ok(admission)
    }

    fn reserve_offsets(
        &self,
        group: &str,
        account: Option<&Arc<Account>>,
        held: usize,
        more: usize,
        added: usize,
    ) -> Result<[Charge; 2], Exceeded> {
        let more = if held == 0 { more + group_bytes(group) } else { more };
        let counted = self.offsets.group(group).filter(|_| long_id_bytes(group) > 0);
        let count: usize = counted.into_iter().flatten().map(|(_, partitions)| partitions.len()).sum();
        check_records(group, count + added)?;
        let (offsets, groups) = (self.budget.of(StateKind::Offsets), self.budget.of(StateKind::Groups));
        offsets.admit_for(account, addition(held), more)?;
        let new_group = if self.charged(group) == 0 { ClassicGroup::empty_bytes(group) } else { 0 };
        groups.admit_for(account, Claim::New, new_group)?;
        Ok([offsets.charge_for(account, more), groups.charge_for(account, new_group)])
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
        // Most commits need no lookup.
        admission.new_error.or(admission.update_error)?;
        match self.offsets.get(group, topic, partition) {
            Some(old) => admission.update_error.filter(|_| text(metadata.unwrap_or("")) > text(&old.metadata)),
            None => admission.new_error,
        }
    }
}
