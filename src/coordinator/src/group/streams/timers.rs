//! Timeouts of streams groups: session, task revocation and the initial rebalance delay.

use super::entry::MemberState;
use crate::group::Groups;
use crate::group::effects::Step;
use crate::group::timers::Timer;
use corelog_base::Now;
use std::sync::Arc;

impl Groups {
    /// The member has shown life.
    pub(super) fn restart_streams_session(&mut self, id: &Arc<str>, member_id: &Arc<str>, now: Now) {
        let timeout_ms = self.config.streams_settings(&self.image, id).session_timeout_ms;
        self.timers.restart_session(id, member_id, timeout_ms, now);
    }

    /// Sets or takes away the deadline by which a member must have given up what it was told to.
    pub(super) fn schedule_streams_revocation(&mut self, id: &Arc<str>, member_id: &Arc<str>, now: Now) {
        let Some(group) = self.streams.get(id) else { return };
        let revokes = group.current.get(member_id).is_some_and(|c| c.state == MemberState::UnrevokedTasks);
        let revoking = group.members.get(member_id).filter(|_| revokes);
        self.timers.set_revocation(id, member_id, revoking.map(|member| member.rebalance_timeout_ms), now);
    }

    /// The deadlines of all members of a group as after loading.
    pub(in crate::group) fn schedule_streams(&mut self, id: &Arc<str>, now: Now) {
        let Some(group) = self.streams.get(id) else { return };
        let members: Vec<Arc<str>> = group.members.keys().cloned().collect();
        for member_id in members {
            self.restart_streams_session(id, &member_id, now);
            self.schedule_streams_revocation(id, &member_id, now);
        }
    }

    /// A member of a streams group has missed a deadline; `timer` says which.
    pub(in crate::group) fn streams_member_timer(&mut self, timer: &Timer, why: &str, step: &mut Step) {
        let (Timer::Session(id, member_id) | Timer::Revocation(id, member_id)) = timer else { return };
        if self.is_busy(id) {
            return self.timers.postpone(timer.clone(), step.now);
        }
        let Some(group) = self.streams.get(id).filter(|group| group.members.contains_key(member_id)) else { return };
        if matches!(timer, Timer::Revocation(..)) && group.current_of(member_id).state != MemberState::UnrevokedTasks {
            return;
        }
        tracing::info!(group = %id, member = %member_id, "removing a member from the streams group: {why}");
        self.fence_streams(id, member_id, step);
    }

    /// The group has waited for more members long enough: its first target.
    pub(in crate::group) fn streams_start_timer(&mut self, id: &Arc<str>, step: &mut Step) {
        if self.is_busy(id) {
            return self.timers.postpone(Timer::StreamsStart(id.clone()), step.now);
        }
        let interval_ms = self.config.streams_settings(&self.image, id).assignment_interval_ms;
        let Some(group) = self.streams.get(id) else { return };
        let entries = group.first_target(i64::from(interval_ms), step.now);
        // Where it is refused, the next heartbeat computes it again and gets the error.
        if self.admit_streams(group, &entries).is_ok() {
            self.change_streams(id, entries, step.fx);
        }
    }
}
