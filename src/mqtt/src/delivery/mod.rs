//! From the log to the queues of subscribers.
//!
//! A broker reads each mapped topic once (`readers`), and each core matches the records against its subscriptions
//! (`fanout`). A subscriber whose queue is full, or who was offline, reads the log by itself until it is back
//! (`catch_up`).

mod catch_up;
mod fanout;
mod readers;
mod subscriber;

pub use fanout::Fanout;
pub use readers::Readers;
pub use subscriber::Subscriber;

use crate::codec::{Qos, SubscriptionOptions};
use crate::context::{Context, Unavailable};
use crate::log::{self, Chunk, Position};
use crate::message::Message;
use crate::sessions::SavedDelivery;
use crate::stats::DropReason;
use corelog_base::topic::MQTT_RETAINED_TOPIC;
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
        SavedDelivery { position: self.position, qos: self.qos, retain: self.retain, subscription_ids }
    }
}

/// Reads the messages of a stored session. `None` stands for one that retention or compaction has removed.
pub async fn load(
    context: &Context,
    saved: Vec<(u16, Option<SavedDelivery>)>,
) -> Result<Vec<(u16, Option<Delivery>)>, Unavailable> {
    let mut loaded: Vec<_> = saved.iter().map(|(packet_id, _)| (*packet_id, None)).collect();
    let mut wanted: Vec<_> = saved.into_iter().enumerate().filter_map(|(index, (_, it))| Some((index, it?))).collect();
    wanted.sort_by_key(|(_, it)| it.position);
    let mut chunk: Option<Chunk> = None;
    let retained = log::state_partition(context, MQTT_RETAINED_TOPIC);
    for (index, SavedDelivery { position, qos, retain, subscription_ids }) in wanted {
        if chunk.as_ref().is_none_or(|it| it.partition != position.partition || it.next <= position.offset) {
            chunk = log::read(context, position).await?;
        }
        let record = chunk.iter().flat_map(Chunk::records).find(|(offset, ..)| *offset == position.offset);
        let message = record.and_then(|(_, _, record)| {
            let name = std::str::from_utf8(record.key?).ok()?;
            Some(Arc::new(Message::from_record(name, context.shared.routing.route(name)?, &record)))
        });
        context.count_dropped(DropReason::Retention, message.is_none().into());
        let subscription_ids = subscription_ids.into();
        loaded[index].1 = message.map(|message| Delivery {
            message,
            position,
            qos,
            retain,
            subscription_ids,
            origin: if retained == Ok(position.partition) { Origin::Retained } else { Origin::Listed },
        });
    }
    Ok(loaded)
}
