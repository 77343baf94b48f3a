//! Timeouts of consumer groups: session, revocation, and the join and sync of classic members.

use super::member::MemberState;
use crate::group::Groups;
use crate::group::effects::Step;
use crate::group::timers::Timer;
use corelog_base::Now;
use std::sync::Arc;

impl Groups {
    /// The member has shown life.
    pub(super) fn restart_consumer_session(&mut self, id: &Arc<str>, member_id: &Arc<str>, now: Now) {
        let Some(member) = self.consumers.get(id).and_then(|group| group.member(member_id)) else { return };
        let timeout_ms = match &member.classic {
            Some(classic) => classic.session_timeout_ms,
            None => self.session_timeout_ms(id),
        };
        self.timers.restart_session(id, member_id, timeout_ms, now);
    }

    fn session_timeout_ms(&self, id: &str) -> i32 {
        let settings = self.settings(id);
        self.config.consumer.session_timeout_ms.of(&settings, "consumer.session.timeout.ms")
    }

    /// The deadlines of all members of a group as after loading; of the classic one where it is that.
    pub(in crate::group) fn schedule_members(&mut self, id: &Arc<str>, now: Now) {
        if let Some(group) = self.consumers.get(id) {
            let members: Vec<Arc<str>> = group.members().map(|member| member.id.clone()).collect();
            for member_id in members {
                self.restart_consumer_session(id, &member_id, now);
                self.schedule_revocation(id, &member_id, now);
            }
        } else if self.streams.contains_key(id) {
            self.schedule_streams(id, now);
        } else if self.groups.contains_key(id) {
            self.schedule_classic(id, now);
        }
    }

    /// Sets or takes away the deadline by which a member must have given up what it was told to.
    pub(super) fn schedule_revocation(&mut self, id: &Arc<str>, member_id: &Arc<str>, now: Now) {
        let member = self.consumers.get(id).and_then(|group| group.member(member_id));
        let revoking = member.filter(|m| m.state == MemberState::UnrevokedPartitions && m.classic.is_none());
        self.timers.set_revocation(id, member_id, revoking.map(|member| member.rebalance_timeout_ms), now);
    }

    /// A member of a consumer group has missed a deadline; `timer` says which.
    pub(in crate::group) fn member_timer(&mut self, timer: Timer, why: &str, step: &mut Step) {
        let (Timer::Session(id, member_id)
        | Timer::Revocation(id, member_id)
        | Timer::Rejoin(id, member_id)
        | Timer::Resync(id, member_id)) = &timer
        else {
            return;
        };
        if self.is_busy(id) {
            return self.timers.postpone(timer.clone(), step.now);
        }
        let Some(member) = self.consumers.get(id).and_then(|group| group.member(member_id)).cloned() else { return };
        if matches!(timer, Timer::Revocation(..)) && member.state != MemberState::UnrevokedPartitions {
            return;
        }
        let (id, member_id) = (id.clone(), member_id.clone());
        if self.would_convert(&id, &[member]) && self.is_writing(&id) {
            return self.timers.postpone(timer, step.now);
        }
        tracing::info!(group = %id, member = %member_id, "removing a member from the consumer group: {why}");
        self.fence(&id, &[member_id], step);
    }

    /// All deadlines of a member that has gone.
    pub(super) fn cancel_member(&mut self, id: &Arc<str>, member_id: &Arc<str>) {
        for timer in [Timer::Session, Timer::Revocation, Timer::Rejoin, Timer::Resync] {
            self.timers.cancel(&timer(id.clone(), member_id.clone()));
        }
    }
}
