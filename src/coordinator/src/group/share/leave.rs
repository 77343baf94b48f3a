//! Removes share group members that leave or time out, and deletes share groups.

use super::heartbeat::{LEAVE_EPOCH, Refusal};
use super::state::Entry;
use crate::group::consumer::TargetEpoch;
use crate::group::request::Request;
use crate::group::timers::Timer;
use crate::group::{Groups, Step};
use corelog_base::{ErrorCode, Now};
use corelog_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use std::sync::Arc;

impl Groups {
    pub(super) fn share_leave(&mut self, request: &ShareGroupHeartbeatRequest, step: &mut Step) -> Result<(), Refusal> {
        let group: Arc<str> = Arc::from(&*request.group_id);
        self.share_group_for(&group, false)?;
        let id: Arc<str> = Arc::from(&*request.member_id);
        let Some(entries) = self.share_without(&group, &id, step.now) else {
            let text = format!("Member {id} is not a member of group {group}.");
            return Err(Refusal(ErrorCode::UnknownMemberId, text));
        };
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        let refused = Request::ShareHeartbeat(Default::default(), request.clone());
        self.share_write(&group, entries, Some(((response, None).into(), refused)), step);
        Ok(())
    }

    /// A member was silent for its session timeout.
    pub(in crate::group) fn share_member_silent(&mut self, group: &Arc<str>, id: &Arc<str>, step: &mut Step) {
        if let Some(entries) = self.share_without(group, id, step.now) {
            tracing::info!(
                group = &**group,
                member = &**id,
                "removing a member from the share group: its session timed out"
            );
            self.share_write(group, entries, None, step);
        }
    }

    /// The entries that take a member out.
    fn share_without(&mut self, group: &Arc<str>, id: &Arc<str>, now: Now) -> Option<Vec<Entry>> {
        let state = &self.shares.get(group)?.tail;
        let member = state.members.get(id)?;
        let remaining =
            state.totals.subscribers.iter().filter(|(topic, count)| **count > 1 || !member.topics.contains(*topic));
        let hash = self.hashes.of_group(remaining.map(|(topic, _)| topic), &self.image);
        self.timers.cancel(&Timer::Session(group.clone(), id.clone()));
        let mut entries = vec![
            Entry::Current(id.clone(), None),
            Entry::Target(id.clone(), None),
            Entry::Subscription(id.clone(), None),
            Entry::Epoch(Some((state.epoch + 1, hash))),
        ];
        if state.members.len() == 1 {
            entries.push(Entry::TargetEpoch(Some(TargetEpoch::of_empty_group(state.epoch.saturating_add(1), now))));
        }
        Some(entries)
    }

    /// Ends a group without members, whose progress is deleted already.
    pub(in crate::group) fn end_share(&mut self, group: &Arc<str>, step: &mut Step) {
        let entries = vec![Entry::TargetEpoch(None), Entry::Progress(None), Entry::Epoch(None)];
        self.share_write(group, entries, None, step);
    }

    /// Sessions of all members begin: the log has been read.
    pub(in crate::group) fn share_loaded(&mut self, group: &Arc<str>, step: &Step) {
        let Some(share) = self.shares.get_mut(group) else { return };
        share.look_again = true;
        let settings = self.config.share_settings(&self.image, group);
        let at = step.now.mono.plus_ms(i64::from(settings.session_timeout_ms));
        for id in share.tail.members.keys() {
            self.timers.schedule(Timer::Session(group.clone(), id.clone()), at);
        }
    }
}
