//! Producer ids, taken from blocks that the metadata log hands out (KIP-730). What is
//! left of a block at the end of the process is never used: ids are unique, not dense.

use super::changes::change_metadata;
use super::{CONTROLLER, Shard};
use corelog_base::local::{Lock, oneshot};
use corelog_base::{ErrorCode, ProducerId};
use corelog_cluster::controller::{ProducerIdRange, allocate_producer_ids};
use corelog_ring::runtime;
use std::cell::Cell;
use std::rc::Rc;

/// The node's block, on the first core. With one per core, a core's first producer would depend on the controller.
#[derive(Default)]
pub struct ProducerIds {
    block: Cell<ProducerIdRange>,
    turn: Lock,
}

impl ProducerIds {
    fn take(&self) -> Option<ProducerId> {
        let mut block = self.block.get();
        let id = block.take();
        self.block.set(block);
        id
    }

    /// An id no producer ever had.
    ///
    /// # Errors
    /// The metadata log takes no change: the broker stops, or its disk failed. On a member: the controller is away.
    pub async fn next_id(&self, shard: &Rc<Shard>) -> Result<ProducerId, ErrorCode> {
        let take = |first: Rc<Shard>| async move { first.producer_ids.next_id_here(&first).await };
        shard.call(CONTROLLER, take).await.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))
    }

    async fn next_id_here(&self, shard: &Rc<Shard>) -> Result<ProducerId, ErrorCode> {
        if shard.is_member() {
            return shard.cluster.producer_ids.next_id(shard).await;
        }
        if let Some(id) = self.take() {
            return Ok(id);
        }
        // A task of its own: a handler behind another that waits is not looked after, and would keep the turn meanwhile.
        let (tell, told) = oneshot();
        let shard = shard.clone();
        runtime::spawn(async move { tell.send(shard.producer_ids.id_of_new_block(&shard).await) }).detach();
        told.await.unwrap_or(Err(ErrorCode::NotController))
    }

    async fn id_of_new_block(&self, shard: &Rc<Shard>) -> Result<ProducerId, ErrorCode> {
        let _turn = self.turn.lock().await;
        // Whoever had the turn before may have brought a block.
        if let Some(id) = self.take() {
            return Ok(id);
        }
        let node = shard.shared.identity.node_id;
        let mut block =
            change_metadata(shard, move |image, at| allocate_producer_ids(image, node, at.now.wall)).await??;
        let id = block.take().ok_or(ErrorCode::UnknownServerError);
        self.block.set(block);
        id
    }
}
