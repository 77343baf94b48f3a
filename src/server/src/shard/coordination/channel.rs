//! A batching channel to one broker: one request is in flight, and what arrives meanwhile shares the next one.
//! The channel does not retry, because the caller has to look up the leader again first.

use super::batch_queue::{BatchQueue, Batched};
use super::{CoordinationChannels, coordination_timeout, within};
use crate::shard::Shard;
use crate::shard::cluster::{broker_connection, broker_node};
use corelog_base::BrokerId;
use corelog_base::local::{self, Event, Receiver, Sender};
use corelog_cluster::peer::{Connection, Node, PeerError};
use corelog_ring::runtime;
use futures_lite::future::or;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// An unused channel closes after this time.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// Keeps retrying callers from reconnecting in a tight loop.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// One item of a request to another broker.
pub(super) trait Call: Batched + Sized + 'static {
    /// The item's part of the response.
    type Reply: 'static;

    /// Names the connection and appears in log lines.
    const PURPOSE: &'static str;

    /// The channels of this kind.
    fn channels(all: &CoordinationChannels) -> &Channels<Self>;

    /// Sends one request and returns the replies in the order of `calls`.
    async fn exchange(to: &mut Connection, calls: &[Self], timeout: Duration) -> Result<Vec<Self::Reply>, PeerError>;
}

/// The open channels of one kind.
pub(super) type Channels<C> = RefCell<BTreeMap<BrokerId, Rc<Channel<C>>>>;

pub(super) struct Channel<C: Call> {
    queue: RefCell<BatchQueue<C, Sender<C::Reply>>>,
    queued: Event,
}

/// Queues `call` for `broker`. The receiver fails if no response arrives; the call may still have taken effect.
pub(super) fn call_broker<C: Call>(shard: &Rc<Shard>, broker: BrokerId, call: C) -> Receiver<C::Reply> {
    let (sender, receiver) = local::oneshot();
    let Some(node) = unfenced_node(shard, broker) else { return receiver };
    let channels = C::channels(&shard.coordinators.channels);
    let open = channels.borrow().get(&broker).cloned();
    let is_new = open.is_none();
    let channel = open.unwrap_or_else(|| Rc::new(Channel { queue: RefCell::default(), queued: Event::default() }));
    channel.queue.borrow_mut().push(call, sender);
    channel.queued.notify();
    if is_new {
        channels.borrow_mut().insert(broker, channel.clone());
        let shard = shard.clone();
        runtime::spawn(async move {
            let ended = or(shard.until_stopping(), until_node_is_gone(&shard, &node));
            or(ended, channel.run(&shard, &node)).await;
            C::channels(&shard.coordinators.channels).borrow_mut().remove(&broker);
        })
        .detach();
    }
    receiver
}

fn unfenced_node(shard: &Shard, broker: BrokerId) -> Option<Node> {
    let unfenced = shard.with_image(|image| image.broker(broker).is_some_and(|broker| !broker.fenced));
    broker_node(shard, broker).filter(|_| unfenced)
}

/// A frozen broker is fenced long before a request to it times out, and its partitions have new leaders by then.
async fn until_node_is_gone(shard: &Shard, node: &Node) {
    loop {
        let changed = shard.image_taken.listen();
        if unfenced_node(shard, node.id).is_none_or(|now| now.host != node.host || now.port != node.port) {
            return;
        }
        changed.await;
    }
}

impl<C: Call> Channel<C> {
    /// Sends requests until the channel has been idle for [`IDLE_TIME`].
    async fn run(&self, shard: &Rc<Shard>, node: &Node) {
        let mut connection = broker_connection(&shard.shared, node.clone(), C::PURPOSE);
        loop {
            let (calls, waiters) = self.queue.borrow_mut().take(Sender::is_abandoned);
            if calls.is_empty() {
                if within(IDLE_TIME, self.queued.listen()).await.is_none() && self.queue.borrow().is_empty() {
                    return;
                }
                continue;
            }
            match C::exchange(&mut connection, &calls, coordination_timeout(&shard.shared)).await {
                Ok(replies) => waiters.into_iter().zip(replies).for_each(|(waiter, reply)| waiter.send(reply)),
                Err(error) => {
                    tracing::warn!(%error, "{} request failed", C::PURPOSE);
                    drop(waiters);
                    self.queue.borrow_mut().clear();
                    runtime::sleep(FAILURE_PAUSE).await;
                }
            }
        }
    }
}
