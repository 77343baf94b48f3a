//! From the log to the queues of subscribers.
//!
//! A broker reads each mapped topic once (`readers`), and each core matches the records against its subscriptions
//! (`fanout`). A subscriber whose queue is full, or who was offline, reads the log by itself until it is back
//! (`catch_up`).

mod catch_up;
mod fanout;
mod large_messages;
mod ordering;
mod readers;
mod subscriber;

pub use fanout::Fanout;
pub use ordering::Placed;
pub use readers::Readers;
pub use subscriber::Subscriber;

use crate::codec::{Qos, SubscriptionOptions};
use crate::context::{Context, Unavailable};
use crate::log::{self, Position};
use crate::message::Message;
use crate::sessions::SavedDelivery;
use crate::stats::DropReason;
use corelog_base::topic::MQTT_RETAINED_TOPIC;
use corelog_record::Record;
use smallvec::SmallVec;
use std::sync::Arc;

/// A message on its way to one subscriber.
#[derive(Clone)]
pub struct Delivery {
    pub message: Arc<Message>,
    pub position: Position,
    pub qos: Qos,
    pub retain: bool,
    pub subscription_ids: SmallVec<[u32; 2]>,
    pub origin: Origin,
}

/// How a delivery is found again after a disconnection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// By the subscriber's position in its partition.
    Log,
    /// By its own position, which the subscriber's has passed.
    Listed,
    /// By its position among the retained messages.
    Retained,
    /// Its shared subscription deals it again.
    Shared(Ticket),
}

/// Names a delivery to a member of a shared subscription.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    /// The id of the slice's holder.
    pub slice: u64,
    pub number: u64,
    /// The slice's place in its subscription.
    pub index: u8,
    /// The id of the member's [`crate::sessions::Share`].
    pub share_id: u64,
    /// It comes from the slice's stored state, so the member may have taken it before.
    pub is_orphaned: bool,
}

impl Delivery {
    /// For no subscription yet.
    pub fn new(message: Arc<Message>, position: Position, origin: Origin) -> Self {
        Self { message, position, qos: Qos::AtMostOnce, retain: false, subscription_ids: SmallVec::new(), origin }
    }

    /// Overlapping subscriptions share one delivery, with the highest QoS and all their identifiers.
    pub fn add_subscription(&mut self, options: SubscriptionOptions) {
        self.qos = self.qos.max(options.qos.min(self.message.qos));
        self.retain |= options.retain_as_published && self.message.retain;
        self.subscription_ids.extend((options.id != 0).then_some(options.id));
    }

    /// What it is charged. A message that several subscribers wait for is charged to each.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.message.bytes()
    }

    pub fn saved(&self) -> SavedDelivery {
        let subscription_ids = self.subscription_ids.to_vec();
        SavedDelivery { position: self.position, qos: self.qos, retain: self.retain, subscription_ids, follows: None }
    }
}

/// Reads the messages of a stored session. `None` stands for one that retention or compaction has removed.
/// It also fails while there is no memory for them.
pub async fn load(
    fanout: &Fanout,
    saved: Vec<(u16, Option<SavedDelivery>)>,
) -> Result<Vec<(u16, Option<Delivery>)>, Unavailable> {
    let (context, mut held, mut has_room) = (&*fanout.context, 0, true);
    let mut loaded: Vec<_> = saved.iter().map(|(packet_id, _)| (*packet_id, None)).collect();
    let mut wanted: Vec<_> = saved.into_iter().enumerate().filter_map(|(index, (_, it))| Some((index, it?))).collect();
    wanted.sort_by_key(|(_, it)| it.position);
    let (retained, mut rest) = (log::state_partition(context, MQTT_RETAINED_TOPIC), &wanted[..]);
    while let Some((_, SavedDelivery { position: from, .. })) = rest.first() {
        let chunk = log::read(context, *from).await?;
        let next = Position { offset: chunk.as_ref().map_or(from.offset, |chunk| chunk.next), ..*from };
        let (within, later) = rest.split_at(rest.partition_point(|(_, it)| it.position < next).max(1));
        rest = later;
        let Some(chunk) = chunk else { continue };
        let origin = if retained == Ok(from.partition) { Origin::Retained } else { Origin::Listed };
        let visit = |offset, _, record: Record<'_>| {
            let found = within[within.partition_point(|(_, it)| it.position.offset < offset)..].iter();
            for (index, saved) in found.take_while(|(_, it)| it.position.offset == offset) {
                let Some(message) = message_of(context, saved, &record) else { continue };
                let Ok(message) = fanout.large_messages.admit(saved.position, message, held) else {
                    has_room = false;
                    return;
                };
                held += message.bytes();
                let SavedDelivery { position, qos, retain, subscription_ids, .. } = saved.clone();
                let subscription_ids = subscription_ids.into();
                loaded[*index].1 = Some(Delivery { message, position, qos, retain, subscription_ids, origin });
            }
        };
        chunk.for_each(visit).await;
        if !has_room {
            return Err(Unavailable);
        }
    }
    let removed = wanted.iter().filter(|(index, _)| loaded[*index].1.is_none()).count();
    context.count_dropped(DropReason::Retention, removed as u64);
    Ok(loaded)
}

fn message_of(context: &Context, saved: &SavedDelivery, record: &Record<'_>) -> Option<Message> {
    let name = std::str::from_utf8(record.key?).ok()?;
    let mut message = Message::from_record(name, context.shared.routing.route(name)?, record);
    message.follows = saved.follows.map(|it| Box::new((it.partition, it.offset))).or(message.follows);
    Some(message)
}
