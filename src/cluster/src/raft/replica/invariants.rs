//! What holds for a replica after every step.

use super::{Election, Replica, Role};
use corelog_base::Offset;
use corelog_base::invariants::{Violation, require};

impl Replica {
    /// The arguments are from before the step.
    pub(super) fn invariants(&self, (before, high_watermark): (Election, Option<Offset>)) -> Result<(), Violation> {
        let (election, end, id) = (self.election, self.log.end(), self.config.local.key.id);
        require(election.epoch >= before.epoch, "the epoch never goes back")?;
        let keeps_vote = before.vote.is_none_or(|vote| election.vote.is_some_and(|now| now.id == vote.id));
        require(election.epoch > before.epoch || keeps_vote, "a vote holds for its whole epoch")?;
        require(end.epoch <= election.epoch, "the log has no later epoch")?;
        require(self.high_watermark >= high_watermark, "the high watermark never goes back")?;
        require(self.high_watermark <= Some(end.offset), "the high watermark is within the log")?;
        require(self.rewriting || self.flushed <= end.offset, "only what is in the log is flushed")?;
        match self.role {
            Role::Leader(_) => {
                require(election.leader == Some(id) && !self.rewriting, "a leader was elected, and only appends")
            }
            Role::Candidate(_) => {
                require(election.vote.is_some_and(|vote| vote.id == id), "a candidate has voted for itself")
            }
            Role::Follower(_) => require(election.leader.is_some(), "a follower knows its leader"),
            Role::Unattached | Role::Prospective(_) | Role::Resigned(_) => Ok(()),
        }
    }
}
