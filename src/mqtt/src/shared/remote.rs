//! Members on another broker than their slice. Notices in the sessions' partition carry the positions of their messages,
//! and their acknowledgements. That broker settles every message, also after the member has left. If it dies, the slice learns
//! that from the member's session.

use super::{Group, Groups, Member, RETRY_INTERVAL, orphans, send};
use crate::context::{poll_until, within};
use crate::delivery::Ticket;
use crate::log;
use crate::sessions::{Deal, Holder, Notice, Update};
use corelog_ring::runtime;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// A member joins its group just after other brokers can see its subscription.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// What has become of a message at its member.
#[derive(Clone, Copy)]
enum Outcome {
    Finished,
    Returned,
    Begun,
}

/// What slices on other brokers have dealt to members here. The members' windows bound it.
#[derive(Default)]
pub(super) struct Borrowed {
    /// The member of each unacknowledged message, by its slice and its number.
    members: RefCell<BTreeMap<(Holder, u64), u64>>,
    /// By member, while a task reads its messages.
    unread: RefCell<BTreeMap<u64, VecDeque<Deal>>>,
}

pub(super) fn find_members(groups: &Groups, text: &str, group: &Group) {
    let members = groups.sessions.remote_members(text).into_iter().filter_map(|(key, holder, state)| {
        let share = state.shares.iter().find(|it| *it.text == *text)?;
        Some(Member { holder, key, share_id: share.id, options: share.options, window: state.receive_maximum.into() })
    });
    group.remote_members.replace(members.collect());
    group.wake_slices();
}

pub(super) fn take_notices(groups: &Rc<Groups>) {
    let weak = Rc::downgrade(groups);
    groups.sessions.observe(move |update| match (weak.upgrade(), update) {
        (Some(groups), Update::Notice(member, Notice::Deal(deal))) => accept(&groups, *member, deal),
        (Some(groups), Update::Notice(slice, Notice::Settle { finished, returned, begun })) => {
            groups.with_slice(*slice, |slice| {
                finished.iter().for_each(|number| slice.acknowledge(*number));
                slice.make_orphans(begun);
                slice.deal_again(returned);
            })
        }
        _ => {}
    });
}

fn accept(groups: &Rc<Groups>, member: u64, deal: &Deal) {
    groups
        .borrowed
        .members
        .borrow_mut()
        .extend(deal.messages.iter().map(|(number, _)| ((deal.slice, *number), member)));
    let is_first = !groups.borrowed.unread.borrow().contains_key(&member);
    groups.borrowed.unread.borrow_mut().entry(member).or_default().push_back(deal.clone());
    if is_first {
        runtime::spawn(hand_over(groups.clone(), member)).detach();
    }
}

/// In order, because a session skips the QoS 2 messages before the last one that it has taken.
async fn hand_over(groups: Rc<Groups>, id: u64) {
    // A new task may start at once, in the middle of the sessions' records.
    runtime::let_others_run().await;
    let next = || groups.borrowed.unread.borrow_mut().get_mut(&id)?.pop_front();
    while let Some(Deal { slice, index, group, options, mut messages, epochs }) = next() {
        let share_id = || {
            groups
                .groups
                .borrow()
                .get(&group)?
                .members
                .borrow()
                .iter()
                .find(|it| it.holder.id == id)
                .map(|it| it.share_id)
        };
        let _ = within(JOIN_TIMEOUT, poll_until(|| share_id().is_some() || !groups.sessions.is_active(id))).await;
        loop {
            let Some(share_id) = share_id() else {
                settle(&groups, messages.iter().map(|(number, _)| (slice, *number)), Outcome::Returned);
                break;
            };
            let unreadable = messages.extract_if(.., |(_, it)| log::is_leaderless(&groups.context, &it.partition));
            settle(&groups, unreadable.map(|(number, _)| (slice, number)), Outcome::Returned);
            let ticket = Ticket { slice, number: 0, index, share_id, is_orphaned: false, unread: None };
            match orphans::load(&groups, &group, (id, options), ticket, &messages, &epochs).await {
                Ok(deliveries) => break send(&groups.context, groups.context.core_of(id), deliveries),
                Err(_) => runtime::sleep(RETRY_INTERVAL).await,
            }
        }
    }
    groups.borrowed.unread.borrow_mut().remove(&id);
}

pub(super) fn acknowledge(groups: &Groups, tickets: &[Ticket]) {
    settle(groups, tickets.iter().map(|it| (it.slice, it.number)), Outcome::Finished);
}

/// At the end of a member's connection. The QoS 2 messages that it has `begun` to send stay with its session.
pub(super) fn give_back(groups: &Groups, member: u64, begun: &[Ticket]) {
    let members = &groups.borrowed.members;
    settle(groups, begun.iter().map(|it| (it.slice, it.number)), Outcome::Begun);
    let rest = Vec::from_iter(members.borrow().iter().filter(|(_, it)| **it == member).map(|(message, _)| *message));
    settle(groups, rest.into_iter(), Outcome::Returned);
}

fn settle(groups: &Groups, messages: impl Iterator<Item = (Holder, u64)>, outcome: Outcome) {
    let mut by_slice = BTreeMap::<_, (u64, Vec<_>)>::new();
    for (slice, number) in messages {
        if let Some(member) = groups.borrowed.members.borrow_mut().remove(&(slice, number)) {
            by_slice.entry(slice).or_insert((member, Vec::new())).1.push(number);
        }
    }
    for (slice, (member, numbers)) in by_slice {
        let mut lists: [Vec<u64>; 3] = Default::default();
        lists[outcome as usize] = numbers;
        let [finished, returned, begun] = lists;
        let (sessions, notice) = (groups.sessions.clone(), Notice::Settle { finished, returned, begun });
        let mut receipt = sessions.notify(slice, notice.clone());
        let repeat = async move {
            while receipt.await.is_err() && sessions.is_active(member) {
                runtime::sleep(RETRY_INTERVAL).await;
                receipt = sessions.notify(slice, notice.clone());
            }
        };
        runtime::spawn(repeat).detach();
    }
}
