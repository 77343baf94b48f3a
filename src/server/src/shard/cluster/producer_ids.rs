//! A member's producer ids, in blocks from the controller (Kafka's `RPCProducerIdManager`).

use super::ControllerChannel;
use crate::shard::Shard;
use corelog_base::local::Event;
use corelog_base::{ErrorCode, ProducerId};
use corelog_cluster::peer;
use corelog_protocol::messages::AllocateProducerIdsRequest;
use corelog_ring::runtime;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The next block is requested when fewer ids are left, so that producers do not notice a controller's fail-over.
const PREFETCH_BELOW_IDS: i64 = 100;
/// After this a producer is told to try again.
const WAIT_MAX: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The node's blocks, on the first core.
#[derive(Default)]
pub(in crate::shard) struct ProducerIdBlocks {
    blocks: RefCell<VecDeque<Range<i64>>>,
    is_requesting: Cell<bool>,
    request_ended: Event,
}

impl ProducerIdBlocks {
    /// The next id; COORDINATOR_LOAD_IN_PROGRESS, which clients retry, while the controller gives none.
    pub(in crate::shard) async fn next_id(&self, shard: &Rc<Shard>) -> Result<ProducerId, ErrorCode> {
        if let Some(id) = self.take(shard) {
            return Ok(id);
        }
        peer::before(shard.now().mono.plus(WAIT_MAX), self.request_ended.listen()).await;
        self.take(shard).ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    fn take(&self, shard: &Rc<Shard>) -> Option<ProducerId> {
        let mut blocks = self.blocks.borrow_mut();
        let id = blocks.iter_mut().find_map(Iterator::next);
        blocks.retain(|block| !block.is_empty());
        let left: i64 = blocks.iter().map(|block| block.end - block.start).sum();
        drop(blocks);
        if left < PREFETCH_BELOW_IDS && !self.is_requesting.replace(true) {
            runtime::spawn(refill_producer_ids(shard.clone())).detach();
        }
        id.map(ProducerId)
    }
}

async fn refill_producer_ids(shard: Rc<Shard>) {
    let state = &shard.cluster.producer_ids;
    match allocate_producer_id_block(&shard).await {
        Ok(block) => state.blocks.borrow_mut().push_back(block),
        Err(why) => {
            tracing::warn!(error = %why, "cannot get producer ids from the controller");
            runtime::sleep(RETRY_BACKOFF).await;
        }
    }
    state.is_requesting.set(false);
    state.request_ended.notify();
}

/// On the first core: waits until its image has all that the controller had committed before this call.
///
/// A block of producer ids is the one change that any broker may ask of any controller and can recognise in its image. A read
/// would not do, since a deposed controller may answer it.
pub(in crate::shard) async fn until_image_is_current(shard: &Shard) -> Result<(), String> {
    if !shard.is_member() {
        drop(shard.metadata_writer.publishing_lock().lock().await);
        return Ok(());
    }
    let block =
        allocate_producer_id_block(shard).await.map_err(|why| format!("the controller does not answer: {why}"))?;
    let applied = async {
        while shard.with_image(|image| image.producer_ids().is_none_or(|known| known.next.0 < block.end)) {
            shard.image_taken.listen().await;
        }
    };
    let deadline = shard.now().mono.plus(REQUEST_TIMEOUT);
    corelog_cluster::peer::before(deadline, applied).await.ok_or_else(|| "this broker's metadata is behind".into())
}

async fn allocate_producer_id_block(shard: &Shard) -> Result<Range<i64>, String> {
    let request = AllocateProducerIdsRequest {
        broker_id: shard.shared.identity.node_id.0,
        broker_epoch: shard.cluster.broker_epoch(),
    };
    let sent = shard.cluster.send_to_controller(shard, ControllerChannel::ProducerIds, &request, REQUEST_TIMEOUT).await;
    let response = sent.map_err(|e| e.to_string())?;
    if response.error_code != 0 {
        return Err(ErrorCode::from_wire(response.error_code).to_string());
    }
    let (start, len) = (response.producer_id_start, response.producer_id_len);
    let end = start.checked_add(len.into()).filter(|_| start >= 0 && len > 0);
    end.map(|end| start..end).ok_or_else(|| format!("it sent an invalid block of {len} ids from {start}"))
}
