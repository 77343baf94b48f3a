//! Reads records that are known to be committed, and keeps the last ones for all cores. Devices that return together
//! mostly need the same batches.

use super::removed::RemovedOffsets;
use super::requests::{await_end, is_leaderless, read_up_to};
use super::transactions::Transactions;
use super::{Chunk, Position};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off, within};
use crate::stats::DropReason;
use crate::usage::lock;
use corelog_base::state_budget::Charge;
use corelog_base::{Offset, TopicIdPartition};
use corelog_ring::runtime;
use futures_lite::future::or;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const CHUNKS_MAX: usize = 64;
const LIFETIME: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Default)]
pub struct Cache {
    /// `None` while no task waits to empty it.
    chunks: Mutex<Option<Chunks>>,
    pub(super) transactions: Mutex<Transactions>,
    removed: Mutex<RemovedOffsets>,
}

/// The newest is first.
type Chunks = VecDeque<(Arc<Chunk>, Charge)>;

impl Cache {
    /// A chunk that covers `from`, and tries for `bytes` after it. It waits until this core can read that far. `None` if
    /// the partition is deleted, or has lost its end. It fails once the partition has no leader.
    pub async fn read(
        self: &Arc<Self>,
        context: &Context,
        from: Position,
        bytes: usize,
    ) -> Result<Option<Arc<Chunk>>, Unavailable> {
        let covers = |chunk: &Chunk| chunk.partition == from.partition && chunk.covers(from.offset);
        if let Some((chunk, _)) = lock(&self.chunks).iter().flatten().find(|(chunk, _)| covers(chunk)) {
            return Ok(Some(chunk.clone()));
        }
        let attempts = async {
            loop {
                if let Some(chunk) = read_up_to(context, from, bytes).await?.filter(covers) {
                    context.counts().catch_up_bytes += chunk.bytes as u64;
                    return Ok(Some(self.keep(context, Arc::new(chunk))));
                }
                if !await_end(context, Position { offset: from.offset.plus(1), ..from }).await? {
                    return Ok(None);
                }
                back_off().await;
            }
        };
        let without_leader = async {
            while !is_leaderless(context, &from.partition) {
                context.node.image_changed().await;
            }
            Err(Unavailable)
        };
        within(OPERATION_TIMEOUT, Box::pin(or(attempts, without_leader))).await?
    }

    fn keep(self: &Arc<Self>, context: &Context, chunk: Arc<Chunk>) -> Arc<Chunk> {
        let (budget, mut chunks) = (&context.shared.cache, lock(&self.chunks));
        let chunks = chunks.get_or_insert_with(|| {
            let this = self.clone();
            runtime::spawn(async move {
                runtime::sleep(LIFETIME).await;
                lock(&this.chunks).take();
            })
            .detach();
            Chunks::new()
        });
        while (chunks.len() >= CHUNKS_MAX || !budget.has_room(chunk.bytes)) && chunks.pop_back().is_some() {}
        chunks.push_front((chunk.clone(), budget.charge(chunk.bytes)));
        chunk
    }

    /// A subscriber had not read these records. Nobody knows any more which of them were for it.
    pub fn count_removed(&self, context: &Context, partition: TopicIdPartition, offsets: Range<Offset>) {
        let count = lock(&self.removed).insert(partition, offsets);
        context.count_dropped(DropReason::Retention, count);
    }

    /// After a truncation, other records have the same offsets.
    pub fn clear(&self) {
        lock(&self.chunks).iter_mut().for_each(Chunks::clear);
        *lock(&self.transactions) = Transactions::default();
    }
}
