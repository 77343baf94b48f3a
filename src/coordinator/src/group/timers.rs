//! What the deadlines of groups are for.

use crate::timers;
use corelog_base::Now;
use std::sync::Arc;

/// A deadline of a group that cannot be touched now comes again so much later, in ms.
const BUSY_MS: i64 = 20;

/// What a deadline is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Timer {
    /// A member of a group has been silent too long, or a pending member id was never used.
    Session(Arc<str>, Arc<str>),
    /// The join phase of a group ends.
    Join(Arc<str>),
    /// The sync phase of a group ends.
    Sync(Arc<str>),
    /// A member of a consumer group has not given up what it was told to in time.
    Revocation(Arc<str>, Arc<str>),
    /// A classic member of a consumer group has not joined again in time.
    Rejoin(Arc<str>, Arc<str>),
    /// A classic member of a consumer group has not asked for its assignment in time.
    Resync(Arc<str>, Arc<str>),
    /// A streams group has waited for more members long enough.
    StreamsStart(Arc<str>),
    /// Offsets are to be looked over for expiry.
    Expiry,
    /// More offsets of deleted topics need tombstones.
    DeletedTopics,
    /// More requests that waited for the group can be served.
    Deferred(Arc<str>),
}

/// The deadlines of one coordinator.
pub type Timers = timers::Timers<Timer>;

impl Timers {
    /// Starts a member's session timeout again.
    pub fn restart_session(&mut self, group: &Arc<str>, member_id: &Arc<str>, timeout_ms: i32, now: Now) {
        self.schedule(Timer::Session(group.clone(), member_id.clone()), now.mono.plus_ms(timeout_ms.into()));
    }

    /// Starts a member's rebalance timeout, or cancels it with `None` if the member has nothing to revoke.
    pub fn set_revocation(&mut self, group: &Arc<str>, member_id: &Arc<str>, timeout_ms: Option<i32>, now: Now) {
        let timer = Timer::Revocation(group.clone(), member_id.clone());
        match timeout_ms {
            Some(timeout_ms) => self.schedule(timer, now.mono.plus_ms(timeout_ms.into())),
            None => self.cancel(&timer),
        }
    }

    /// Lets a timer fire again shortly, because its group is waiting for a write.
    pub fn postpone(&mut self, timer: Timer, now: Now) {
        self.schedule(timer, now.mono.plus_ms(BUSY_MS));
    }
}
