//! QoS 2 messages that a slice has assigned to a session, and can no longer hand to its connection.
//!
//! The member's broker finds them in the slice's stored state, wherever the slice is. The session skips those that it
//! has taken, by their numbers, and the slice forgets them when it sees those numbers in the stored session.

use super::{Group, Groups, RETRY_INTERVAL, send};
use crate::codec::{Publish, Qos, SubscriptionOptions, empty_publish};
use crate::context::{Context, Unavailable};
use crate::delivery::{self, Delivery, Origin, Ticket};
use crate::log::{self, Epochs, Position, Positions, TRUNCATED};
use crate::message::Message;
use crate::sessions::{Holder, Key, SLICES, SavedDelivery, State};
use crate::topics::{TopicIndex, covers, filter_of};
use corelog_base::TimestampMs;
use corelog_ring::runtime;
use std::rc::Rc;
use std::sync::Arc;

/// Gives the members on this broker their orphaned messages, until it is dropped.
pub(super) async fn run(groups: Rc<Groups>) {
    loop {
        runtime::sleep(RETRY_INTERVAL).await;
        let all = Vec::from_iter(groups.groups.borrow().iter().map(|(text, group)| (text.clone(), group.clone())));
        for (text, group) in all {
            for index in 0..SLICES {
                // A partition that is unavailable is tried again in the next round.
                let _ = adopt(&groups, &text, &group, index).await;
            }
            runtime::let_others_run().await;
        }
    }
}

async fn adopt(groups: &Groups, text: &Arc<str>, group: &Group, index: u8) -> Result<(), Unavailable> {
    let (context, key) = (&groups.context, Key::Slice { group: text.clone(), index });
    let Some(State { assignments, assigned_fingerprints, epochs, .. }) = groups.sessions.state_with_orphans(&key)
    else {
        return Ok(());
    };
    for mut assignment in assignments.into_iter().filter(|it| it.is_orphaned) {
        let find = || group.members.borrow().iter().rfind(|it| it.share_id == assignment.share_id).cloned();
        let Some(member) = find() else { continue };
        let from = group.adopted.borrow().get(&member.holder.id).map_or(0, |numbers| numbers[usize::from(index)]);
        assignment.messages.retain(|(number, _)| *number >= from);
        let Some(&(last, _)) = assignment.messages.last() else { continue };
        let ticket = Ticket {
            slice: Holder { process: 0, id: 0 },
            number: 0,
            index,
            share_id: member.share_id,
            is_orphaned: true,
            unread: None,
        };
        // A persistent session takes these unread, because its slice deals it nothing else meanwhile.
        let is_persistent = groups.sessions.is_persistent(&assignment.member);
        let unread = Vec::from_iter(assignment.messages.extract_if(.., |(number, it)| {
            is_persistent && assigned_fingerprints.contains_key(number) && log::is_leaderless(context, &it.partition)
        }));
        let mut deliveries =
            load(groups, text, (member.holder.id, member.options), ticket, &assignment.messages, &epochs).await?;
        deliveries.extend(unread.into_iter().map(|(number, position)| {
            let ticket = Ticket { number, unread: assigned_fingerprints.get(&number).copied(), ..ticket };
            (member.holder.id, delivery(stand_in(context, text), position, ticket, member.options))
        }));
        deliveries.sort_by_key(|(_, it)| it.ticket().map(|it| it.number));
        if find().is_some_and(|it| it.holder == member.holder) {
            group.adopted.borrow_mut().entry(member.holder.id).or_default()[usize::from(index)] = last + 1;
            send(context, context.core_of(member.holder.id), deliveries);
        }
    }
    Ok(())
}

/// Deliveries for a member, by its id. Each has `ticket` with its own number. The slice has read the messages in `epochs`.
pub(super) async fn load(
    groups: &Groups,
    text: &str,
    (member, options): (u64, SubscriptionOptions),
    ticket: Ticket,
    messages: &[(u64, Position)],
    epochs: &Epochs,
) -> Result<Vec<(u64, Delivery)>, Unavailable> {
    let current = current_epochs(&groups.context, messages)?;
    let ends = truncations(&groups.context, epochs, &current).await?;
    let saved = |&(_, mut position): &(_, Position)| {
        if ends.get(&position.partition).is_some_and(|end| position.offset >= *end) {
            position.offset = TRUNCATED;
        }
        (
            0,
            Some(SavedDelivery {
                position,
                qos: Qos::ExactlyOnce,
                retain: false,
                subscription_ids: Vec::new(),
                follows: None,
                fingerprint: 0,
            }),
        )
    };
    let filter = filter_of(text).unwrap_or_default();
    let loaded =
        delivery::load(&groups.fanout, messages.iter().map(saved).collect(), |name, _| covers(filter, name)).await?;
    if current_epochs(&groups.context, messages)? != current {
        return Err(Unavailable);
    }
    let deliveries = messages.iter().zip(loaded).map(|(&(number, position), (_, loaded))| {
        let message = loaded.map_or_else(|| stand_in(&groups.context, text), |it| it.message);
        (member, delivery(message, position, Ticket { number, ..ticket }, options))
    });
    Ok(deliveries.collect())
}

fn delivery(message: Arc<Message>, position: Position, ticket: Ticket, options: SubscriptionOptions) -> Delivery {
    let mut delivery = Delivery::new(message, position, Origin::Shared(ticket));
    delivery.add_subscription(options);
    Delivery { qos: if ticket.is_orphaned { Qos::ExactlyOnce } else { delivery.qos }, ..delivery }
}

/// Of the messages' partitions that still exist. Fails if one has no leader.
fn current_epochs(context: &Context, messages: &[(u64, Position)]) -> Result<Epochs, Unavailable> {
    let partitions = messages.iter().map(|(_, it)| it.partition);
    if partitions.clone().any(|id| log::is_leaderless(context, &id)) {
        return Err(Unavailable);
    }
    Ok(partitions.filter_map(|id| Some((id, log::current_epoch(context, &id)?))).collect())
}

/// Where the `stored` epochs end that are not the `current` ones.
async fn truncations(context: &Context, stored: &Epochs, current: &Epochs) -> Result<Positions, Unavailable> {
    let mut changed = stored.clone();
    changed.retain(|id, epoch| current.get(id).is_some_and(|it| it != epoch));
    let ends = Box::pin(log::epoch_ends(context, &changed)).await?;
    (ends.len() == changed.len()).then_some(ends).ok_or(Unavailable)
}

/// An expired message in place of one that retention has removed. The session drops it, and so passes its number.
fn stand_in(context: &Context, text: &str) -> Arc<Message> {
    let route = context.shared.routing.topics_of(filter_of(text).unwrap_or_default()).pop().unwrap_or(TopicIndex(0));
    let publish = Publish { expiry_seconds: Some(0), ..empty_publish(Qos::ExactlyOnce, false) };
    Arc::new(Message::new(publish, route, || TimestampMs(0)))
}
