//! The wait of a share fetch for its `min_bytes`. It holds no records meanwhile, so other members can have them.

use super::rounds::{EndWait, has_moved, until_changed};
use crate::router::Share;
use crate::shard::share::{Measure, ShareAsk, ShareError, available_bytes};
use crate::shard::{Shard, ShardIndex};
use corelog_base::Instant;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Returns when the partitions have `min_bytes` together, when one has changed its core, or at `deadline`.
/// Fails with the slot of the first partition that has an error.
pub async fn wait(
    shard: &Rc<Shard>,
    ask: &ShareAsk,
    shares: &[Share<()>],
    min_bytes: u32,
    max_bytes: u32,
    deadline: Instant,
) -> Result<(), (usize, ShareError)> {
    let (home, (id, wait)) = (shard.index, shard.waits.begin());
    let owners: Vec<ShardIndex> = shares.iter().map(|share| share.owner).collect();
    let _ended = EndWait { shard, id, owners: &owners };
    let (mut measure, mut changed) = (Measure::All, wait.take_changed());
    let (mut by_slot, mut total) = (BTreeMap::new(), 0);
    while !shares.is_empty() && shard.now().mono < deadline {
        let mut is_enough = false;
        for share in shares.iter().filter(|share| measure == Measure::All || changed.contains(&share.owner)) {
            if has_moved(shard, share).await {
                return Ok(());
            }
            let (ask, items) = (ask.clone(), share.items.iter().map(|item| (item.slot, item.id)).collect());
            let call = shard.call(share.owner, move |owner| {
                let watch = owner.waits.watch_for(&owner, home, id);
                available_bytes(owner, ask, items, measure, max_bytes, watch)
            });
            for (slot, available) in call.await.unwrap_or_default() {
                let bytes = available.map_err(|error| (slot, error))?.map(u64::from);
                total -= by_slot.insert(slot, bytes).flatten().unwrap_or(0);
                total += bytes.unwrap_or(0);
                is_enough |= bytes.is_some() && total >= u64::from(min_bytes.min(max_bytes));
            }
            if is_enough {
                break;
            }
        }
        match (is_enough, measure) {
            (true, Measure::All) => break,
            // Acquisitions by other members fire no watch, so the older sizes may be too large.
            (true, Measure::Changed) => (measure, by_slot, total) = (Measure::All, BTreeMap::new(), 0),
            (false, _) => match until_changed(&wait, deadline).await {
                none if none.is_empty() => break,
                some => (measure, changed) = (Measure::Changed, some),
            },
        }
    }
    Ok(())
}
