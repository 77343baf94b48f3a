//! A member's standing in its cluster, as `/health` and `/metrics` report it.

use crate::shard::Shard;
use crate::shard::cluster::membership::{BrokerState, MembershipFacts};
use corelog_base::Now;
use std::time::Duration;

/// Whether clients should be sent to this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Not unfenced yet.
    Joining,
    /// Unfenced, and heard by the controller.
    Active,
    /// The controller said so.
    Fenced,
    /// No heartbeat was answered for a session timeout, so it may have been fenced without knowing.
    CutOff,
    /// Handing over its leaderships, or closing.
    ShuttingDown,
}

impl Standing {
    pub fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Active => "active",
            Self::Fenced => "fenced",
            Self::CutOff => "cut_off",
            Self::ShuttingDown => "shutting_down",
        }
    }
}

/// A member at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    pub facts: MembershipFacts,
    pub now: Now,
    pub session_timeout: Duration,
}

impl Member {
    /// `None` on a standalone node.
    pub(super) fn of(shard: &Shard) -> Option<Self> {
        let session_timeout = shard.shared.config.member.as_ref()?.session_timeout;
        Some(Self { facts: shard.membership.snapshot(shard)?, now: shard.now(), session_timeout })
    }

    /// The time since a heartbeat was last answered.
    pub fn heartbeat_age(&self) -> Option<Duration> {
        self.facts.last_heartbeat.map(|at| self.now.mono.since(at))
    }

    pub fn standing(&self) -> Standing {
        match self.facts.state {
            BrokerState::Starting | BrokerState::Recovery => Standing::Joining,
            BrokerState::PendingControlledShutdown | BrokerState::ShuttingDown => Standing::ShuttingDown,
            BrokerState::Running if self.heartbeat_age().is_none_or(|age| age > self.session_timeout) => {
                Standing::CutOff
            }
            BrokerState::Running if self.facts.fenced => Standing::Fenced,
            BrokerState::Running => Standing::Active,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{Instant, TimestampMs};

    #[test]
    fn only_a_running_unfenced_member_within_its_session_is_active() {
        for (state, fenced, silent_ms, standing) in [
            (BrokerState::Running, false, 9000, Standing::Active),
            (BrokerState::Running, false, 9001, Standing::CutOff),
            (BrokerState::Running, true, 0, Standing::Fenced),
            (BrokerState::Recovery, true, 0, Standing::Joining),
            (BrokerState::PendingControlledShutdown, false, 0, Standing::ShuttingDown),
        ] {
            let facts =
                MembershipFacts { state, fenced, last_heartbeat: Some(Instant::default()), ..Default::default() };
            let now = Now { mono: Instant::default().plus_ms(silent_ms), wall: TimestampMs(0) };
            assert_eq!(Member { facts, now, session_timeout: Duration::from_secs(9) }.standing(), standing);
        }
    }
}
