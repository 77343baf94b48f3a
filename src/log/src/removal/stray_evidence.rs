//! Decides whether a stray log may be deleted. Pure.

use super::comparison::Compared;
use super::{Cause, Reason};
use corelog_base::{Offset, Uuid};

/// The partition's replica on this broker, which is in sync and has no fault. Of any other, only the log start offset counts.
#[derive(Clone, Copy, Debug)]
pub struct HealthyReplica {
    pub log_start: Offset,
    /// Earlier records are committed and durable.
    pub safe_end: Offset,
}

/// What is known about one stray log.
#[derive(Clone, Copy, Debug, Default)]
pub struct StrayEvidence {
    /// This broker has seen the deletion of its topic.
    pub deleted_topic: Option<Uuid>,
    /// Its disk is full, and its topic puts availability before records, with `unclean.leader.election.enable`.
    pub must_make_room: bool,
    /// A recovery has not been accepted yet.
    pub is_held: bool,
    pub replica: Option<HealthyReplica>,
    pub compared: Option<Compared>,
}

impl StrayEvidence {
    /// `None` if the stray log has to stay.
    pub fn reason(&self, cause: Cause) -> Option<Reason> {
        let replica = match (cause, self.deleted_topic) {
            (Cause::Unknown, _) | (Cause::Journal, None) => return None,
            (_, Some(topic_id)) => return Some(Reason::ReplicaDeleted(topic_id)),
            (Cause::Truncation, None) if self.must_make_room => return Some(Reason::UncleanElection),
            (_, None) => self.replica.filter(|_| !self.is_held)?,
        };
        let compared = self.compared.filter(|compared| replica.safe_end >= compared.shared_end)?;
        match compared.needed_until {
            None if compared.shared_end > replica.log_start || replica.log_start == Offset::ZERO => {
                Some(Reason::Copied)
            }
            end => (Some(replica.log_start) >= end).then_some(Reason::BelowLogStart(replica.log_start)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evidence(compared: Option<(i64, Option<i64>)>) -> StrayEvidence {
        let compared =
            compared.map(|(shared, needed)| Compared { shared_end: Offset(shared), needed_until: needed.map(Offset) });
        let replica = Some(HealthyReplica { log_start: Offset(10), safe_end: Offset(50) });
        StrayEvidence { replica, compared, ..StrayEvidence::default() }
    }

    #[test]
    fn only_what_an_election_cut_off_makes_room() {
        let evidence = StrayEvidence { must_make_room: true, ..StrayEvidence::default() };
        assert_eq!(evidence.reason(Cause::Truncation), Some(Reason::UncleanElection));
        assert_eq!([Cause::Damage, Cause::Rebuild, Cause::Unknown].map(|cause| evidence.reason(cause)), [None; 3]);
    }

    #[test]
    fn a_stray_log_goes_only_when_each_record_is_durable_in_the_log_or_before_its_start() {
        for (compared, reason) in [
            (None, None),
            (Some((50, None)), Some(Reason::Copied)),
            (Some((10, None)), Some(Reason::BelowLogStart(Offset(10)))),
            (Some((51, None)), None),
            (Some((50, Some(11))), None),
            (Some((50, Some(10))), Some(Reason::BelowLogStart(Offset(10)))),
            (Some((51, Some(10))), None),
        ] {
            for cause in [Cause::Damage, Cause::Truncation, Cause::Rebuild, Cause::MissedTombstones, Cause::Move] {
                assert_eq!(evidence(compared).reason(cause), reason, "{compared:?} {cause:?}");
                assert_eq!(StrayEvidence { is_held: true, ..evidence(compared) }.reason(cause), None);
                assert_eq!(StrayEvidence { replica: None, ..evidence(compared) }.reason(cause), None);
            }
            assert_eq!([Cause::Unknown, Cause::Journal].map(|cause| evidence(compared).reason(cause)), [None; 2]);
        }
    }
}
