//! The wait of a share fetch for its `min_bytes`. It holds no records meanwhile, so other members can have them.

use super::rounds::{has_moved, until_changed};
use crate::router::Share;
use crate::shard::Shard;
use crate::shard::fetch_watch::{FetchWatch, Report};
use crate::shard::share::{Measure, ShareAsk, ShareError, available_bytes};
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
    let mut watch = FetchWatch::new(shard, Report::Cores);
    let (mut measure, mut changed) = (Measure::All, Vec::new());
    let (mut by_slot, mut total) = (BTreeMap::new(), 0);
    while !shares.is_empty() && shard.now().mono < deadline {
        let mut is_enough = false;
        for share in shares.iter().filter(|share| measure == Measure::All || changed.contains(&share.owner.0)) {
            if has_moved(shard, share).await {
                return Ok(());
            }
            let (ask, items) = (ask.clone(), share.items.iter().map(|item| (item.slot, item.id)).collect());
            let id = watch.id_for(shard, share.owner);
            let call = shard.call(share.owner, move |owner| {
                let watch = id.on(&owner);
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
            (false, _) => match until_changed(shard, &mut watch, deadline).await {
                none if none.is_empty() => break,
                some => (measure, changed) = (Measure::Changed, some),
            },
        }
    }
    Ok(())
}
