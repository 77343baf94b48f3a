//! ShareGroupHeartbeat (`GroupMetadataManager.shareGroupHeartbeat`).

use super::Partitions;
use super::assignor::{Wish, assign};
use super::initialize::Initialize;
use super::state::{Checked, Current, Entry, Member, ShareGroup, State, Subscription};
use crate::group::budget::{GROUP_TOPICS_MAX, check_subscription, too_many_topics};
use crate::group::consumer::{self, TargetEpoch};
use crate::group::fencing::wrong_epoch_message;
use crate::group::request::{Caller, Request};
use crate::group::topic_names::TopicIds;
use crate::group::work::count_work;
use crate::group::{GROWTH_RETRY_MS, Groups, Step};
use corelog_base::{ErrorCode, Now};
use corelog_metadata::MetadataImage;
use corelog_protocol::Str;
use corelog_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use corelog_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The member leaves.
pub const LEAVE_EPOCH: i32 = -1;

/// Partitions that the assignor hands out.
const ASSIGNED_MAX: usize = 250_000;

/// Why a heartbeat is refused.
pub struct Refusal(pub ErrorCode, pub String);

impl From<consumer::Refusal> for Refusal {
    fn from(refusal: consumer::Refusal) -> Self {
        Self(refusal.code, refusal.message)
    }
}

impl Groups {
    pub(in crate::group) fn share_heartbeat(
        &mut self,
        caller: Caller,
        request: ShareGroupHeartbeatRequest,
        step: &mut Step,
    ) {
        let outcome = match check(&request) {
            Err(refusal) => Err(refusal),
            Ok(()) if request.member_epoch == LEAVE_EPOCH => self.share_leave(&request, step),
            Ok(()) => self.share_beat(&caller, &request, true, step).or_else(|refusal| match refusal.0 {
                // A member goes on with what it has where more does not fit.
                ErrorCode::CoordinatorNotAvailable | ErrorCode::GroupMaxSizeReached if request.member_epoch > 0 => {
                    self.share_refused(&request.group_id);
                    self.share_beat(&caller, &request, false, step)?;
                    if let Some(share) = self.shares.get_mut(&*request.group_id) {
                        share.grow_at = step.now.mono.plus_ms(GROWTH_RETRY_MS);
                    }
                    Ok(())
                }
                _ => Err(refusal),
            }),
        };
        if let Err(Refusal(error, message)) = outcome {
            self.share_refused(&request.group_id);
            let response = ShareGroupHeartbeatResponse {
                error_code: error.code(),
                error_message: Some(message.into()),
                ..Default::default()
            };
            step.answer((response, None));
        }
    }

    /// Without `may_grow` there is no new target, and no partition is begun.
    fn share_beat(
        &mut self,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
        may_grow: bool,
        step: &mut Step,
    ) -> Result<(), Refusal> {
        let group: Arc<str> = Arc::from(&*request.group_id);
        let id: Arc<str> = Arc::from(&*request.member_id);
        self.share_group_for(&group, request.member_epoch == 0)?;
        let max_size = self.config.share.max_size;
        let share = self.shares.entry(group.clone()).or_default();
        let refused = share.tail.members.len() >= max_size && !share.tail.members.contains_key(&id);
        let result = if refused {
            let text = format!("The share group has reached its maximum capacity of {max_size} members.");
            Err(Refusal(ErrorCode::GroupMaxSizeReached, text))
        } else {
            check_epoch(share, &group, &id, request.member_epoch)
        };
        result?;
        let mut beat = Beat {
            next: std::mem::take(&mut share.tail),
            entries: Vec::new(),
            undo: Vec::new(),
            checked: share.checked,
            look_again: share.look_again,
            may_grow: may_grow && (request.member_epoch == 0 || step.now.mono >= share.grow_at),
            id: id.clone(),
            now: step.now,
        };
        let decided = self.decide_share(&group, caller, request, &mut beat);
        // Also after success: `share_write` applies the entries for good.
        beat.undo.iter().rev().for_each(|entry| beat.next.apply(entry));
        let share = self.shares.entry(group.clone()).or_default();
        share.tail = beat.next;
        let (answered, session_timeout_ms) = decided?;
        (share.checked, share.look_again) = (beat.checked, false);
        self.timers.restart_session(&group, &id, session_timeout_ms, step.now);
        let refused = Request::ShareHeartbeat(caller.clone(), request.clone());
        self.share_write(&group, beat.entries, Some((answered.into(), refused)), step);
        Ok(())
    }

    /// Collects the heartbeat's entries in `beat`. Returns the answer and the session timeout in ms.
    fn decide_share(
        &mut self,
        group: &Arc<str>,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
        beat: &mut Beat,
    ) -> Result<(Answered, i32), Refusal> {
        let subscription_changed = beat.subscribe(caller, request);
        if subscription_changed && beat.next.totals.topic_names > GROUP_TOPICS_MAX {
            return Err(too_many_topics().into());
        }
        if subscription_changed {
            // Clients retry a refusal, so it must come before the assignor runs.
            self.admit_share(group, &beat.next).map_err(consumer::Refusal::from)?;
        }
        if beat.look_again || (subscription_changed && beat.is_only_subscriber()) {
            beat.checked = Checked::default();
        } else if subscription_changed {
            beat.checked.is_target_complete = false;
        }
        let mut bump =
            subscription_changed || (beat.next.target_epoch.epoch >= beat.next.epoch && beat.has_more_to_assign());
        if bump || beat.look_again {
            let hash = self.hashes.of_group(beat.next.subscribed(), &self.image);
            bump |= hash != beat.next.hash;
            if bump {
                let epoch = beat.next.epoch + 1;
                beat.take(Entry::Epoch(Some((epoch, hash))));
            }
        }
        let settings = self.config.share_settings(&self.image, group);
        if beat.may_grow {
            beat.assign(&self.image, i64::from(settings.assignment_interval_ms))?;
        }
        let is_reassigned = beat.reconcile(&self.image, bump);
        let initialize = if beat.may_grow { self.share_initialize(group, beat) } else { None };
        if !beat.entries.is_empty() {
            self.admit_share(group, &beat.next).map_err(consumer::Refusal::from)?;
        }
        let member = beat.next.members.get(&beat.id);
        let full = request.member_epoch == 0 || request.subscribed_topic_names.is_some();
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(Str::from(&*beat.id)),
            member_epoch: member.map_or(0, |it| it.epoch),
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            assignment: member.filter(|_| full || is_reassigned).map(|it| assignment(&it.assigned)),
            ..Default::default()
        };
        Ok(((response, initialize), settings.session_timeout_ms))
    }

    /// The id must be free or a share group's.
    pub(super) fn share_group_for(&self, group: &str, create: bool) -> Result<(), Refusal> {
        if self.shares.contains_key(group) {
            return Ok(());
        }
        if self.is_other_kind(group) {
            return Err(Refusal(ErrorCode::GroupIdNotFound, format!("Group {group} is not a share group.")));
        }
        if create { Ok(()) } else { Err(Refusal(ErrorCode::GroupIdNotFound, format!("Group {group} not found."))) }
    }
}

fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), Refusal> {
    let invalid = |text: &str| Err(Refusal(ErrorCode::InvalidRequest, text.to_owned()));
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if request.member_id.trim().is_empty() {
        return invalid("MemberId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        return invalid("RackId can't be empty.");
    }
    if request.member_epoch == 0 && request.subscribed_topic_names.as_ref().is_none_or(|names| names.is_empty()) {
        return invalid("SubscribedTopicNames must be set in first request.");
    }
    if request.member_epoch < LEAVE_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    Ok(check_subscription(request.subscribed_topic_names.as_deref().unwrap_or_default())?)
}

fn check_epoch(share: &ShareGroup, group: &str, id: &Arc<str>, epoch: i32) -> Result<(), Refusal> {
    if epoch == 0 {
        return Ok(());
    }
    let Some(member) = share.tail.members.get(id) else {
        return Err(Refusal(ErrorCode::UnknownMemberId, format!("Member {id} is not a member of group {group}.")));
    };
    if epoch > member.epoch || (epoch < member.epoch && epoch != member.previous_epoch) {
        return Err(Refusal(ErrorCode::FencedMemberEpoch, wrong_epoch_message("share", epoch, member.epoch)));
    }
    Ok(())
}

/// One heartbeat: the group as it will be, and what is to be written.
pub struct Beat {
    /// Moved out of the group for the time of the decision.
    pub next: State,
    pub entries: Vec<Entry>,
    undo: Vec<Entry>,
    pub checked: Checked,
    look_again: bool,
    may_grow: bool,
    id: Arc<str>,
    pub now: Now,
}

impl Beat {
    pub fn take(&mut self, entry: Entry) {
        self.undo.push(self.next.undo_of(&entry));
        self.next.apply(&entry);
        self.entries.push(entry);
    }

    /// Takes what the member says of itself; true where it wants other topics.
    fn subscribe(&mut self, caller: &Caller, request: &ShareGroupHeartbeatRequest) -> bool {
        let before = self.next.members.get(&self.id);
        let names = request.subscribed_topic_names.as_ref();
        let topics = names.map(|names| names.iter().map(|name| Arc::from(&**name)).collect());
        let topics = topics.map(|topics| self.next.totals.subscriptions.shared(&topics, &self.next.totals.subscribers));
        let changed = topics.as_ref().is_some_and(|topics| before.is_none_or(|it| it.topics != *topics));
        let rack = request.rack_id.as_deref().or_else(|| before?.rack.as_deref());
        let (client_id, client_host) = (caller.client_id.as_str(), caller.client_host.as_str());
        let same =
            |it: &Member| (it.rack.as_deref(), &*it.client_id, &*it.client_host) == (rack, client_id, client_host);
        if changed || !before.is_some_and(same) {
            let subscription = Subscription {
                rack: rack.map(Arc::from),
                client_id: client_id.into(),
                client_host: client_host.into(),
                topics: topics.or_else(|| before.map(|it| it.topics.clone())).unwrap_or_default(),
            };
            self.take(Entry::Subscription(self.id.clone(), Some(subscription)));
        }
        changed
    }

    /// Whether no other member subscribes to one of this member's topics, which may then need initializing.
    fn is_only_subscriber(&self) -> bool {
        let mut topics = self.next.members.get(&self.id).into_iter().flat_map(|member| member.topics.iter());
        topics.any(|topic| self.next.totals.subscribers.get(topic) == Some(&1))
    }

    /// Partitions have begun that the target does not know.
    fn has_more_to_assign(&mut self) -> bool {
        self.checked.is_target_complete = self.checked.is_target_complete || self.next.is_target_complete();
        !self.checked.is_target_complete
    }

    /// Computes the target where the group has moved on, but not too often.
    fn assign(&mut self, image: &MetadataImage, interval_ms: i64) -> Result<(), Refusal> {
        let last = self.next.target_epoch;
        if last.epoch >= self.next.epoch || !last.is_next_due(interval_ms, self.now) {
            return Ok(());
        }
        count_work(self.next.members.len());
        let (mut members, mut ids) = (BTreeMap::new(), TopicIds::new(image));
        for (id, member) in &self.next.members {
            let topics = ids.of(&member.topics, None);
            let before = self.next.target.get(id).cloned().unwrap_or_default();
            members.insert(id.clone(), Wish { topics, before });
        }
        let initialized = &self.next.progress.initialized;
        let assignable: Partitions =
            initialized.iter().map(|(topic, named)| (*topic, named.partitions.clone())).collect();
        let subscribed = initialized.values().filter(|it| self.next.totals.subscribers.contains_key(&it.name));
        if subscribed.map(|it| it.partitions.len()).sum::<usize>() > ASSIGNED_MAX {
            let text =
                format!("The subscriptions of a share group can have at most {ASSIGNED_MAX} partitions together.");
            return Err(Refusal(ErrorCode::GroupMaxSizeReached, text));
        }
        for (id, target) in assign(&members, &assignable) {
            if self.next.target.get(&id).is_none_or(|old| **old != target) {
                self.take(Entry::Target(id, Some(Rc::new(target))));
            }
        }
        self.take(Entry::TargetEpoch(Some(TargetEpoch { epoch: self.next.epoch, computed: self.now })));
        Ok(())
    }

    /// The member takes its target, without topics that were deleted or unsubscribed since that was computed.
    /// Returns whether its partitions changed.
    fn reconcile(&mut self, image: &MetadataImage, has_new_epoch: bool) -> bool {
        let Some(member) = self.next.members.get(&self.id) else { return false };
        let target_epoch = self.next.target_epoch.epoch;
        let reached = member.epoch == target_epoch;
        if reached && !has_new_epoch {
            return false;
        }
        let mut assigned = self.next.target.get(&self.id).cloned().unwrap_or_default();
        Rc::make_mut(&mut assigned)
            .retain(|id, _| image.topic_by_id(id).is_some_and(|topic| member.topics.contains(&*topic.name)));
        let current = Current {
            epoch: target_epoch,
            previous_epoch: if reached { member.previous_epoch } else { member.epoch },
            assigned,
        };
        let is_reassigned = current.assigned != member.assigned;
        if is_reassigned || !reached {
            self.take(Entry::Current(self.id.clone(), Some(current)));
        }
        is_reassigned
    }
}

fn assignment(partitions: &Partitions) -> Assignment {
    let topics = partitions.iter().map(|(topic, partitions)| TopicPartitions {
        topic_id: *topic,
        partitions: partitions.iter().copied().collect(),
    });
    Assignment { topic_partitions: topics.collect() }
}

/// What an answer to a heartbeat carries beside the response: partitions to begin.
pub type Answered = (ShareGroupHeartbeatResponse, Option<Initialize>);
