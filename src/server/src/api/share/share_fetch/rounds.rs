//! The rounds of a share fetch: the owners are asked one after the other, each for what the ones before left of the
//! limits; while nobody has anything the fetch waits for new records, or for old ones that come free.

use crate::router::Share;
use crate::shard::Shard;
use crate::shard::fetch_watch::{FetchWatch, Report};
use crate::shard::share::{ShareAsk, ShareBudget, ShareFetched, share_fetch};
use corelog_base::Instant;
use corelog_base::local::oneshot;
use corelog_ring::runtime;
use futures_lite::future;
use std::rc::Rc;

/// What the partitions of `shares` give under `budget`, by slot; at `deadline` nothing.
pub async fn run(
    shard: &Rc<Shard>,
    ask: &ShareAsk,
    shares: &[Share<()>],
    budget: ShareBudget,
    deadline: Instant,
) -> Vec<(usize, ShareFetched)> {
    if shares.is_empty() || budget.records <= 0 {
        return Vec::new();
    }
    if shard.now().mono >= deadline {
        return round(shard, ask, shares, budget, None).await.answers;
    }
    let mut watch = FetchWatch::new(shard, Report::Cores);
    loop {
        let Round { answers, is_whole } = round(shard, ask, shares, budget, Some(&mut watch)).await;
        if !answers.is_empty() || !is_whole {
            return answers;
        }
        let changed = until_changed(shard, &mut watch, deadline).await;
        // Changes may arrive without end; the time is over all the same.
        if changed.is_empty() || shard.now().mono >= deadline {
            return Vec::new();
        }
    }
}

/// The cores on which partitions have changed; none at `deadline`.
pub async fn until_changed(shard: &Shard, watch: &mut FetchWatch, deadline: Instant) -> Vec<usize> {
    let timeout = async {
        runtime::sleep_until(deadline).await;
        Vec::new()
    };
    future::or(watch.changed(shard), timeout).await
}

/// Whether one of these partitions has left its core since the fetch was split.
pub async fn has_moved(shard: &Shard, share: &Share<()>) -> bool {
    shard.placement.locations.until_settled(share.items.iter().map(|item| item.id)).await;
    share.items.iter().any(|item| shard.placement.owner_of(&item.id) != share.owner)
}

/// What the owners gave.
struct Round {
    answers: Vec<(usize, ShareFetched)>,
    /// False where a partition changed its core meanwhile, and was not asked: the client asks again.
    is_whole: bool,
}

async fn round(
    shard: &Rc<Shard>,
    ask: &ShareAsk,
    shares: &[Share<()>],
    mut budget: ShareBudget,
    mut watch: Option<&mut FetchWatch>,
) -> Round {
    let mut answers = Vec::new();
    for share in shares {
        if budget.records <= 0 || budget.bytes == 0 {
            break;
        }
        // While the owners before were asked a partition may have moved.
        if has_moved(shard, share).await {
            return Round { answers, is_whole: false };
        }
        let items = share.items.iter().map(|item| (item.slot, item.id)).collect();
        let (ask, id) = (ask.clone(), watch.as_mut().map(|it| it.id_for(shard, share.owner)));
        let call = shard.call(share.owner, move |owner| {
            // Made when the call arrives, not when its task runs: the end of a given-up fetch comes after it.
            let watch = id.map(|id| id.on(&owner));
            share_fetch(owner, ask, items, budget, watch)
        });
        // A task of its own here too: it has the turn to read of each queue, which others wait for, and a handler behind
        // another that waits is not looked after.
        let (tell, told) = oneshot();
        runtime::spawn(async move { tell.send(call.await) }).detach();
        if let Ok(Ok((found, left))) = told.await {
            answers.extend(found);
            budget = left;
        }
    }
    Round { answers, is_whole: true }
}
