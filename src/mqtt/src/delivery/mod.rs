//! From the log to the queues of subscribers.
//!
//! A broker reads and matches each mapped topic once (`readers`). It notes where each filter's records are (`index`), and
//! gives each core its matches (`fanout`). A subscriber whose queue is full, or who was offline, reads its records from the
//! log until it is back (`catch_up`), from positions that are checked first (`resume`).

mod catch_up;
mod fanout;
mod index;
mod large_messages;
mod offer;
mod ordering;
mod readers;
mod resume;
mod shedding;
mod stored;
mod subscriber;

pub use fanout::Fanout;
pub use large_messages::LargeMessages;
pub use ordering::Placed;
pub use readers::Readers;
pub use resume::WATCH_INTERVAL;
pub use stored::index_stored_sessions;
pub use subscriber::Subscriber;

use crate::codec::{Qos, RetainHandling, SubscriptionOptions};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, poll_until, within};
use crate::log::{self, Cursor, Position, READ_BYTES_MAX, TRUNCATED};
use crate::message::{self, Message};
use crate::sessions::{Holder, SAVED_MESSAGES_GUARANTEED, SavedDelivery};
use crate::stats::DropReason;
use corelog_base::topic::MQTT_RETAINED_TOPIC;
use corelog_cluster::peer::leader::OffsetSpec;
use corelog_ring::runtime;
use futures_lite::future::or;
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;

/// For the broker's own subscriptions, which need a backlog and nothing else.
pub const BROKER_OPTIONS: SubscriptionOptions = SubscriptionOptions {
    qos: Qos::AtLeastOnce,
    no_local: false,
    retain_as_published: false,
    retain_handling: RetainHandling::Never,
    id: 0,
};

/// A message on its way to one subscriber.
#[derive(Clone)]
pub struct Delivery {
    pub message: Arc<Message>,
    pub position: Position,
    pub qos: Qos,
    pub retain: bool,
    pub subscription_ids: SmallVec<u32, 2>,
    pub origin: Origin,
}

/// How a delivery is found again after a disconnection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// By the subscriber's position in its partition.
    Log(Cursor),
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
    pub slice: Holder,
    pub number: u64,
    /// The slice's place in its subscription.
    pub index: u8,
    /// The id of the member's [`crate::sessions::Share`].
    pub share_id: u64,
    /// It comes from the slice's stored state, so the member may have taken it before.
    pub is_orphaned: bool,
    /// The fingerprint of a message that cannot be read now. Its session keeps the position.
    pub unread: Option<u32>,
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

    /// Its place in commit order, if the subscriber's position finds it again.
    pub fn cursor(&self) -> Option<Cursor> {
        if let Origin::Log(cursor) = self.origin { Some(cursor) } else { None }
    }

    pub fn ticket(&self) -> Option<Ticket> {
        if let Origin::Shared(ticket) = self.origin { Some(ticket) } else { None }
    }

    /// What it is charged. A message that several subscribers wait for is charged to each.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.message.bytes()
    }

    pub fn saved(&self) -> SavedDelivery {
        let subscription_ids = self.subscription_ids.to_vec();
        SavedDelivery {
            position: self.position,
            qos: self.qos,
            retain: self.retain,
            subscription_ids,
            follows: None,
            fingerprint: self.message.fingerprint(),
        }
    }
}

/// Returns `None` once a read has taken a while, and this broker cannot reach one of its leaders.
async fn until_leader_is_unreachable<T>(context: &Context) -> Option<T> {
    const PATIENCE: Duration = Duration::from_millis(200);
    loop {
        runtime::sleep(PATIENCE).await;
        if !context.shared.reaches_all_leaders() {
            return None;
        }
    }
}

/// Reads messages that some broker has delivered or dealt, and waits until this one can read them. `None` stands for one
/// that is no longer in the log, or whose place has another record. `is_wanted` gets its MQTT topic, and whether a fingerprint
/// proves it the same. It also fails while there is no memory for them.
pub async fn load(
    fanout: &Fanout,
    saved: Vec<(u16, Option<SavedDelivery>)>,
    is_wanted: impl Fn(&str, bool) -> bool,
) -> Result<Vec<(u16, Option<Delivery>)>, Unavailable> {
    let (context, mut chunk) = (&*fanout.context, None::<Arc<log::Chunk>>);
    let mut loaded: Vec<_> = saved.iter().map(|(packet_id, _)| (*packet_id, None)).collect();
    let mut wanted: Vec<_> = saved.into_iter().enumerate().filter_map(|(index, (_, it))| Some((index, it?))).collect();
    if wanted.is_empty() {
        return Ok(loaded);
    }
    wanted.sort_by_key(|(_, it)| it.position);
    let count = wanted.len();
    let has_room = || count <= SAVED_MESSAGES_GUARANTEED || !context.outbound.is_exhausted();
    let take_turn = async || loop {
        poll_until(has_room).await;
        let turn = fanout.catch_up_turn().lock().await;
        if has_room() {
            return turn;
        }
    };
    let mut turn = within(OPERATION_TIMEOUT, take_turn()).await?;
    let (retained, held) = (log::state_partition(context, MQTT_RETAINED_TOPIC), context.outbound.charge());
    let (read_bytes, mut lost_end) = (if wanted.len() > 1 { READ_BYTES_MAX } else { 1 }, None);
    for (index, SavedDelivery { position, qos, retain, subscription_ids, follows, fingerprint }) in wanted {
        if position.offset == TRUNCATED {
            context.count_dropped(DropReason::Truncated, 1);
            continue;
        }
        if lost_end != Some(position.partition)
            && chunk.as_ref().is_none_or(|it| it.partition != position.partition || it.next <= position.offset)
        {
            let read = || fanout.cache.read(context, position, read_bytes);
            chunk = match or(async { Some(read().await) }, until_leader_is_unreachable(context)).await {
                Some(read) => read?,
                // Waiting for that leader in a turn would hold up the subscribers of other partitions.
                None => {
                    drop(turn);
                    log::offsets_at(context, vec![position.partition], OffsetSpec::LogStart).await?;
                    turn = within(OPERATION_TIMEOUT, take_turn()).await?;
                    read().await?
                }
            };
            lost_end = chunk.is_none().then_some(position.partition);
        }
        let found = chunk.as_ref().and_then(|chunk| {
            let record = chunk.record_at(position.offset)?;
            let name = std::str::from_utf8(record.key?).ok()?;
            let is_same = fingerprint == message::fingerprint(name, record.value.unwrap_or_default());
            ((is_same || fingerprint == 0) && is_wanted(name, is_same)).then_some(())?;
            Some(fanout.large_messages.admit_record(
                position,
                (name, context.shared.routing.route(name)?),
                &record,
                held.bytes(),
            ))
        });
        let Some(mut message) = found.transpose().map_err(|_| Unavailable)? else {
            if chunk.as_ref().is_some_and(|it| it.record_at(position.offset).is_none()) {
                fanout.cache.count_removed(context, position.partition, position.offset..position.offset.plus(1));
            } else {
                context.count_dropped(DropReason::Truncated, 1);
            }
            continue;
        };
        if let Some(Position { partition, offset }) = follows {
            message = Arc::new(Message { follows: Some(Box::new((partition, offset))), ..Message::clone(&message) });
        }
        held.add(message.bytes());
        let origin = if retained == Ok(position.partition) { Origin::Retained } else { Origin::Listed };
        loaded[index].1 =
            Some(Delivery { message, position, qos, retain, subscription_ids: subscription_ids.into(), origin });
    }
    Ok(loaded)
}
