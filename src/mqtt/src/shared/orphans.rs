//! QoS 2 messages that a slice has assigned to a session, and can no longer hand to its connection.
//!
//! The member's broker finds them in the slice's stored state, wherever the slice is. The session skips those that it
//! has taken, by their numbers, and the slice forgets them when it sees those numbers in the stored session.

use super::{Group, Groups, RETRY_INTERVAL, send};
use crate::codec::{Publish, Qos, SubscriptionOptions, empty_publish};
use crate::context::{Context, Unavailable};
use crate::delivery::{self, Delivery, Origin, Ticket};
use crate::log::Position;
use crate::message::Message;
use crate::sessions::{Holder, Key, SLICES, SavedDelivery};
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
    for mut assignment in groups.sessions.stored_assignments(&key).into_iter().filter(|it| it.is_orphaned) {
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
        };
        let deliveries = load(groups, text, (member.holder.id, member.options), ticket, &assignment.messages).await?;
        if find().is_some_and(|it| it.holder == member.holder) {
            group.adopted.borrow_mut().entry(member.holder.id).or_default()[usize::from(index)] = last + 1;
            send(context, context.core_of(member.holder.id), deliveries);
        }
    }
    Ok(())
}

/// Deliveries for a member, by its id. Each has `ticket` with its own number.
pub(super) async fn load(
    groups: &Groups,
    text: &str,
    (member, options): (u64, SubscriptionOptions),
    ticket: Ticket,
    messages: &[(u64, Position)],
) -> Result<Vec<(u64, Delivery)>, Unavailable> {
    let saved = |&(_, position): &(_, _)| {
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
    let deliveries = messages.iter().zip(loaded).map(|(&(number, position), (_, loaded))| {
        let ticket = Ticket { number, ..ticket };
        let message = loaded.map_or_else(|| stand_in(&groups.context, text), |it| it.message);
        let mut delivery = Delivery::new(message, position, Origin::Shared(ticket));
        delivery.add_subscription(options);
        (member, Delivery { qos: if ticket.is_orphaned { Qos::ExactlyOnce } else { delivery.qos }, ..delivery })
    });
    Ok(deliveries.collect())
}

/// An expired message in place of one that retention has removed. The session drops it, and so passes its number.
fn stand_in(context: &Context, text: &str) -> Arc<Message> {
    let route = context.shared.routing.topics_of(filter_of(text).unwrap_or_default()).pop().unwrap_or(TopicIndex(0));
    let publish = Publish { expiry_seconds: Some(0), ..empty_publish(Qos::ExactlyOnce, false) };
    Arc::new(Message::new(publish, route, || TimestampMs(0)))
}
