//! The decisions of a repair. Pure.
//!
//! Invariant: an offset is given up only if another replica has compacted it away, all others lack it, an operator says so, or
//! the wait would fill the disk.

use corelog_base::Offset;
use std::ops::Range;

/// Why a segment is not repaired yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// The leader lacks the records too, and another replica does not answer.
    AbsentReplica,
    /// Something that passes by itself.
    Temporary,
    /// The leader is away, or cannot tell.
    SilentLeader,
    /// The disk has no room for the new segment.
    NoRoom,
    /// The source is less compacted, and its batches could bring back deleted or aborted records.
    UnsafeSource,
    /// The leader does not serve a repair.
    LeaderRefuses,
    /// Only a copy of the leader's whole log helps.
    NeedsRebuild,
    /// The log was closed or truncated, or the broker stops.
    Ended,
}

impl Obstacle {
    /// Whether another replica may have the records, but this one cannot take them.
    pub fn needs_operator(self) -> bool {
        matches!(
            self,
            Self::SilentLeader | Self::NoRoom | Self::UnsafeSource | Self::LeaderRefuses | Self::NeedsRebuild
        )
    }

    /// The cause of the warning `repair`.
    pub fn advice(self) -> Option<&'static str> {
        match self {
            Self::AbsentReplica => Some(
                "only a replica that does not answer may have the missing records. Followers cannot pass them, so writes with \
                 acks=all may fail. Start that broker, or give the records up with `corelog replica --accept`",
            ),
            Self::UnsafeSource => Some(
                "the other replica's batches could bring back deleted or aborted records, so the repair waits until it \
                 reports them compacted. That never ends for a Java broker, or if this log has lost its transaction indexes. \
                 `corelog replica --rebuild` copies the leader's log",
            ),
            Self::LeaderRefuses => Some(
                "the leader refuses the repair: the brokers may not READ the topic, or only its remote tier has the records. \
                 `corelog replica --rebuild` copies its log",
            ),
            Self::NeedsRebuild => Some(
                "the log cannot be repaired in place, and is rebuilt unasked only if it is not compacted, its disk has room and \
                 two other replicas are in sync. `corelog replica --rebuild` copies the leader's log",
            ),
            _ => None,
        }
    }
}

/// What one replica has for a hole.
#[derive(Clone, Copy, Debug)]
pub(super) enum Offer {
    /// Its next batch that fits this log begins at `from`, which may be after the hole. It has compacted up to `compacted_before`.
    Batches {
        from: Offset,
        compacted_before: Offset,
    },
    Nothing,
    /// Its batches there have other leader epochs than this log has noted.
    OtherEpochs {
        is_healthy: bool,
    },
    Refused,
    Unknown,
}

/// The search for the next batches of a hole, through the leader, the other replicas and the own stray logs.
pub(super) struct Search<T> {
    wanted: Range<Offset>,
    may_be_compacted: bool,
    earliest: Option<(Offset, T)>,
    obstacle: Option<Obstacle>,
}

impl<T> Search<T> {
    pub fn new(wanted: Range<Offset>, may_be_compacted: bool) -> Self {
        Self { wanted, may_be_compacted, earliest: None, obstacle: None }
    }

    /// Returns `source` if it has the next records and loses none before them.
    pub fn add(&mut self, offer: Offer, is_leader: bool, source: T) -> Result<Option<T>, Obstacle> {
        let obstacle = match offer {
            Offer::Batches { from, compacted_before } => {
                if from.min(self.wanted.end) <= self.wanted.start.max(compacted_before) {
                    return Ok(Some(source));
                }
                if from < self.earliest.as_ref().map_or(self.wanted.end, |(earliest, _)| *earliest) {
                    self.earliest = Some((from, source));
                }
                None
            }
            Offer::OtherEpochs { is_healthy: true } if is_leader => return Err(Obstacle::NeedsRebuild),
            Offer::OtherEpochs { .. } if is_leader => return Err(Obstacle::Temporary),
            Offer::OtherEpochs { .. } | Offer::Nothing => None,
            // A follower that is behind may still have deleted keys.
            Offer::Unknown if is_leader && self.may_be_compacted => return Err(Obstacle::SilentLeader),
            Offer::Unknown if is_leader => Some(Obstacle::SilentLeader),
            Offer::Refused if is_leader => Some(Obstacle::LeaderRefuses),
            Offer::Unknown | Offer::Refused => Some(Obstacle::AbsentReplica),
        };
        self.obstacle = self.obstacle.max(obstacle);
        Ok(None)
    }

    /// After all were asked: the source with the earliest batches. The offsets before those are lost.
    pub fn finish(self, is_loss_accepted: bool) -> Result<Option<T>, Obstacle> {
        let obstacle = self.obstacle.filter(|it| !(is_loss_accepted && *it == Obstacle::AbsentReplica));
        obstacle.map_or(Ok(self.earliest.map(|(_, source)| source)), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::Obstacle::*;
    use super::Offer::*;
    use super::*;

    fn batches(from: i64, compacted_before: i64) -> Offer {
        Batches { from: Offset(from), compacted_before: Offset(compacted_before) }
    }

    /// The hole is 10..20, and the leader answers first. Returns the chosen replica, and whether offsets are lost.
    fn search(
        offers: [Offer; 2],
        is_compacted: bool,
        is_loss_accepted: bool,
    ) -> Result<(Option<usize>, bool), Obstacle> {
        let mut search = Search::new(Offset(10)..Offset(20), is_compacted);
        for (replica, offer) in offers.into_iter().enumerate() {
            if let Some(chosen) = search.add(offer, replica == 0, replica)? {
                return Ok((Some(chosen), false));
            }
        }
        search.finish(is_loss_accepted).map(|chosen| (chosen, true))
    }

    #[test]
    fn offsets_are_given_up_only_after_every_replica_has_answered() {
        for (offers, expected) in [
            ([batches(10, 0), Unknown], Ok((Some(0), false))),
            ([batches(12, 0), batches(10, 0)], Ok((Some(1), false))),
            ([Unknown, batches(10, 0)], Ok((Some(1), false))),
            ([batches(12, 0), batches(11, 0)], Ok((Some(1), true))),
            ([batches(20, 0), Nothing], Ok((None, true))),
            ([batches(12, 0), Unknown], Err(AbsentReplica)),
            ([Nothing, Refused], Err(AbsentReplica)),
            ([Unknown, Nothing], Err(SilentLeader)),
            ([Refused, Nothing], Err(LeaderRefuses)),
            ([OtherEpochs { is_healthy: true }, batches(10, 0)], Err(NeedsRebuild)),
            ([OtherEpochs { is_healthy: false }, Nothing], Err(Temporary)),
        ] {
            assert_eq!(search(offers, false, false), expected, "{offers:?}");
        }
    }

    #[test]
    fn a_gap_that_compaction_explains_needs_no_other_replica() {
        assert_eq!(search([batches(15, 15), Unknown], true, false), Ok((Some(0), false)));
        assert_eq!(search([batches(90, 20), Unknown], true, false), Ok((Some(0), false)));
        assert_eq!(search([batches(15, 14), Unknown], true, false), Err(AbsentReplica));
        assert_eq!(search([Unknown, batches(10, 0)], true, false), Err(SilentLeader));
    }

    #[test]
    fn an_operator_ends_the_wait_for_an_absent_replica_but_not_for_the_leader() {
        assert_eq!(search([batches(12, 0), Unknown], false, true), Ok((Some(0), true)));
        assert_eq!(search([Unknown, Nothing], false, true), Err(SilentLeader));
    }
}
