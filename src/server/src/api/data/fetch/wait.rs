//! The rounds of a fetch: read, and while there is too little, wait and read what changed.
//!
//! Each owner registers a partition with the watch before it reads, so no append falls between.

use super::plan::Plan;
use crate::api::RequestContext;
use crate::api::pace::Pace;
use crate::partition::{ConsumerAsk, Fetched, PREFETCHED_MAX, Partition, ReadAsk, Reader, Watch};
use crate::router::{self, Item, Share};
use crate::shard::fetch_watch::{FetchWatch, Report};
use crate::shard::maintenance::{files_are_scarce, repair_damaged_indexes};
use crate::shard::remote::{ReadLimits, read_remote};
use crate::shard::replication::current_leader;
use crate::shard::{CallFuture, Shard, prefetch_partitions};
use corelog_base::Instant;
use corelog_base::local::join_all;
use corelog_log::Access;
use corelog_ring::{clock, runtime};
use futures_lite::future;
use std::rc::Rc;

/// Limits of a whole fetch.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes to wait for.
    pub min_bytes: u64,
    /// Bytes to return at most, over all partitions (the first batch always fits).
    pub max_bytes: u32,
    /// When to answer with what there is.
    pub deadline: Instant,
}

/// One partition's part of a round.
pub struct PartitionRead {
    pub ask: ConsumerAsk,
    /// The slot under which to register it with the watch.
    pub watch_as: Option<usize>,
    /// This request has not read it before.
    pub is_first: bool,
}

/// Fills in the answers of `plan`. A session has its `watch` from the start, because it needs it after this request too.
pub async fn run(ctx: &RequestContext, plan: &mut Plan, mut watch: Option<&mut FetchWatch>, limits: Limits) {
    let shard = &ctx.shard;
    let at_once = clock::mono() >= limits.deadline || limits.min_bytes == 0;
    // Local reads cost no hop, so a fetch that will probably not wait reads before it registers a watch.
    if watch.is_none() && (at_once || is_local_with_records(shard, plan)) {
        read(ctx, plan, None, None, limits).await;
        if wait_until(ctx, plan, limits, at_once).is_none() {
            return;
        }
    }
    let mut own = None;
    let watch = watch.take().unwrap_or_else(|| own.insert(FetchWatch::new(shard, Report::Slots)));
    read(ctx, plan, None, Some(watch), limits).await;
    while let Some(deadline) = wait_until(ctx, plan, limits, at_once) {
        let now = clock::mono();
        if now >= deadline {
            return;
        }
        ctx.marks.begin_wait(now);
        let timeout = async {
            runtime::sleep_until(deadline).await;
            None
        };
        let changed = future::or(async { Some(watch.changed(shard).await) }, timeout).await;
        let Some(due) = changed.and_then(|slots| plan.take_changes(ctx, &slots)) else { return };
        read(ctx, plan, Some(due), Some(watch), limits).await;
    }
}

/// `None` where the fetch is answered now. One that has nothing to tell waits for the remote tier even if its own time is
/// shorter. Remote records do not wait for `min_bytes`, as in Kafka.
fn wait_until(ctx: &RequestContext, plan: &Plan, limits: Limits, at_once: bool) -> Option<Instant> {
    let answers = || plan.partitions.iter().map(|planned| &planned.answer);
    if ctx.shard.shared.config.remote_log.is_some() && answers().any(|it| it.remote.is_some()) {
        if answers().any(|it| it.remote.is_some() && !it.is_empty()) {
            return None;
        }
        if answers().all(|it| it.is_empty() && !it.is_urgent()) {
            return Some(limits.deadline.max(ctx.now.mono.plus(ctx.shard.live().remote_log.fetch_wait_max)));
        }
    }
    (!at_once && !is_satisfied(plan, limits)).then_some(limits.deadline)
}

fn is_local_with_records(shard: &Shard, plan: &Plan) -> bool {
    let mut has_records = false;
    for planned in &plan.partitions {
        let Some(partition) = planned.id.and_then(|id| shard.partition(&id)) else { return false };
        has_records |= partition.high_watermark() != planned.cached.fetch_offset;
    }
    has_records
}

fn is_satisfied(plan: &Plan, limits: Limits) -> bool {
    let answers = || plan.partitions.iter().map(|planned| &planned.answer);
    answers().map(|it| u64::from(it.len())).sum::<u64>() >= limits.min_bytes
        || answers().any(|it| it.is_urgent() || it.is_catching_up)
}

/// Reads the partitions at the indexes `due`, or all, on the cores that own them now.
async fn read(
    ctx: &RequestContext,
    plan: &mut Plan,
    mut due: Option<Vec<usize>>,
    mut watch: Option<&mut FetchWatch>,
    limits: Limits,
) {
    let shard = &ctx.shard;
    loop {
        let items = plan.reads(due.as_deref(), watch.as_deref_mut());
        shard.placement.locations.until_settled(items.iter().map(|item| item.id)).await;
        if items.iter().any(|item| item.ask.is_first) {
            plan.note_traffic(ctx, &items);
        }
        let mut moved = Vec::new();
        for (index, fetched) in round(shard, items, watch.as_deref_mut(), limits.max_bytes).await {
            if fetched.is_none() {
                moved.push(index);
            }
            plan.set_answer(index, fetched);
        }
        if moved.is_empty() {
            return;
        }
        due = Some(moved);
    }
}

/// Every owner reads its partitions, side by side.
async fn round(
    shard: &Rc<Shard>,
    items: Vec<Item<PartitionRead>>,
    mut watch: Option<&mut FetchWatch>,
    max_bytes: u32,
) -> Vec<(usize, Option<Fetched>)> {
    let (home, local) = (shard.index, watch.as_ref().map(|watch| watch.local().clone()));
    if items.iter().all(|item| shard.placement.owner_of(&item.id) == home) {
        return read_here(shard, items, local, max_bytes).await;
    }
    let call = |Share { owner, items }: Share<PartitionRead>| {
        let id = watch.as_mut().filter(|_| owner != home).map(|watch| watch.id_for(shard, owner));
        let local = local.clone().filter(|_| owner == home);
        match local {
            Some(local) => {
                let shard = shard.clone();
                CallFuture::Here(Box::pin(async move { read_here(&shard, items, Some(local), max_bytes).await }))
            }
            None => shard.call(owner, move |owner| {
                let watch = id.map(|id| id.on(&owner));
                async move { read_here(&owner, items, watch, max_bytes).await }
            }),
        }
    };
    let calls: Vec<_> = router::split(shard, items).into_iter().map(call).collect();
    join_all(calls).await.into_iter().flatten().flatten().collect()
}

/// On the owner: the partitions in order, each within what the ones before left. `None` for one that has moved to another core.
async fn read_here(
    shard: &Rc<Shard>,
    items: Vec<Item<PartitionRead>>,
    watch: Option<Rc<Watch>>,
    max_bytes: u32,
) -> Vec<(usize, Option<Fetched>)> {
    let (mut left, mut pending_bytes_left, mut nothing_yet) = (max_bytes, max_bytes, true);
    let mut answers = Vec::with_capacity(items.len());
    let mut pace = Pace::default();
    for (step, Item { slot: index, id, ask: read }) in items.iter().enumerate() {
        pace.yield_if_due_at_step(step).await;
        if step % PREFETCHED_MAX == 0 && items.len() > step + 1 {
            prefetch_partitions(shard, items[step..].iter().map(|item| (item.id, Access::Read)));
        }
        let Some(partition) = shard.partition(id) else {
            let absent = || {
                let error = shard.why_absent(id);
                Fetched { current_leader: current_leader(shard, id, error), ..Fetched::failed(error) }
            };
            answers.push((*index, (!shard.placement.has_moved_away(shard, id)).then(absent)));
            continue;
        };
        if let Some((watch, slot)) = watch.as_ref().zip(read.watch_as) {
            partition.watches.add(watch, slot);
        }
        let ConsumerAsk { read: ask, or_follower, same_rack } = &read.ask;
        let ask = ReadAsk { max_bytes: ask.max_bytes.min(left), ..*ask };
        let fetched = match same_rack.is_none().then(|| partition.try_read(&ask, *or_follower)).flatten() {
            Some(fetched) => fetched,
            None => {
                let ask = ConsumerAsk { read: ask, ..read.ask.clone() };
                // Boxed, so that the future of a fetch at the end of its logs stays small.
                Box::pin(read_from_any_tier(shard, &partition, ask, nothing_yet, &mut pending_bytes_left)).await
            }
        };
        shard.placement.meter.record(&partition, fetched.len() as usize);
        shard.maintenance.open_files.track(&shard.shared, &partition);
        repair_damaged_indexes(shard, &partition);
        if files_are_scarce(&shard.shared) {
            // Ranges hold their files until they are sent: what comes behind waits for the client's next fetch.
            left = 0;
        }
        nothing_yet &= fetched.is_empty();
        left = left.saturating_sub(fetched.len());
        answers.push((*index, Some(fetched)));
    }
    answers
}

async fn read_from_any_tier(
    shard: &Rc<Shard>,
    partition: &Rc<Partition>,
    ask: ConsumerAsk,
    at_least_one: bool,
    pending_bytes_left: &mut u32,
) -> Fetched {
    let (read, or_follower) = (ask.read.clone(), ask.or_follower);
    let fetched = partition.read_for_consumer(ask, at_least_one).await;
    if !fetched.is_moved() || matches!(read.reader, Reader::Replica { .. }) {
        return fetched;
    }
    let limits = ReadLimits { at_least_one, or_follower, pending_bytes_left };
    Box::pin(read_remote(shard, partition, read, fetched, limits)).await
}
