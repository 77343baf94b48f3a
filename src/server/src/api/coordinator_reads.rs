//! Reading from coordinators where their state, not the request, sets the size of the response. A small request can
//! name a large group many times. So each key is read by itself on its coordinator's core and charged before the next,
//! and the core serves others in between.

use super::RequestContext;
use super::limits::extra_bytes;
use super::pace::Pace;
use crate::router::{self, Item};
use crate::shard::{Hosted, Shard};
use corelog_base::TopicIdPartition;
use corelog_base::local::join_all;
use corelog_base::request_budget::{MemoryAccount, OverLimit};
use corelog_protocol::{Element, Encoder, Str};
use std::rc::Rc;

/// What one core may collect for a request beyond its first key, for each element that `corelog.request.max.elements`
/// allows. Authorization walks the whole response in one go.
const BYTES_PER_ELEMENT: usize = 1 << 10;

/// How to read one key of type `K` from coordinators of kind `M`.
pub struct Read<M: Hosted, K, T> {
    /// The coordinator's request for a key, given the version of the client's request.
    pub request: fn(K, i16) -> M::Request,
    /// The result in the coordinator's answer; `None` for an answer of another kind.
    pub result: fn(M::Answer) -> Option<T>,
    /// The memory of a result, given the version of the client's request.
    pub bytes: fn(&T, i16) -> usize,
}

impl<M: Hosted, K, T> Clone for Read<M, K, T> {
    fn clone(&self) -> Self {
        Self { request: self.request, result: self.result, bytes: self.bytes }
    }
}

/// What one core has read.
struct Collected<T> {
    results: Vec<(usize, T)>,
    memory: MemoryAccount,
    over: Option<OverLimit>,
}

impl<M: Hosted, K: Clone + Send + 'static, T: Send + 'static> Read<M, K, T> {
    /// One result for each key, in their order; `None` where the coordinator went away. Once the budget is used up, the
    /// remaining keys get an error.
    pub async fn each(self, ctx: &RequestContext, keys: Vec<(TopicIdPartition, K)>) -> Vec<Option<T>> {
        let mut results: Vec<Option<T>> = std::iter::repeat_with(|| None).take(keys.len()).collect();
        let items = keys.into_iter().enumerate().map(|(slot, (id, ask))| Item { slot, id, ask });
        let (version, charged) = (ctx.api_version, ctx.charged_bytes.get());
        let read = move |owner, items| self.clone().collect(owner, items, version, charged);
        let calls = router::scatter(&ctx.shard, router::split(&ctx.shard, items), read);
        let mut refused = None;
        for collected in join_all(calls).await.into_iter().flatten() {
            ctx.adopt_charge(collected.memory.held());
            refused = refused.or(collected.over);
            for (slot, result) in collected.results {
                results[slot] = Some(result);
            }
        }
        if let Some(over) = refused {
            ctx.report_refusal(over);
        }
        results
    }

    /// On the coordinators' core. `charged` is what the request holds already.
    async fn collect(self, shard: Rc<Shard>, items: Vec<Item<K>>, version: i16, charged: usize) -> Collected<T> {
        let mut collected =
            Collected { results: Vec::with_capacity(items.len()), memory: Default::default(), over: None };
        let mut pace = Pace::default();
        for Item { slot, id, ask: key } in items {
            pace.yield_if_due().await;
            if collected.over.is_none() {
                let answer =
                    shard.coordinators.ask::<M>(&shard, &id, (self.request)(key.clone(), version), shard.now()).await;
                let Some(result) = answer.ok().and_then(self.result) else { continue };
                collected.over = charge(&shard, &collected.memory, (self.bytes)(&result, version), charged).err();
                if collected.over.is_none() {
                    collected.results.push((slot, result));
                }
            }
            if let Some(over) = collected.over {
                let refusal = M::refuse(&(self.request)(key, version), over.error_code(true));
                collected.results.extend((self.result)(refusal).map(|result| (slot, result)));
            }
        }
        collected
    }
}

fn charge(shard: &Shard, account: &MemoryAccount, bytes: usize, charged: usize) -> Result<(), OverLimit> {
    let (budget, total) = (&shard.shared.request_budget, account.held() + bytes);
    if charged + total > budget.request_bytes_max() {
        return Err(OverLimit::Memory);
    }
    if account.held() > shard.shared.config.network.request_elements_max * BYTES_PER_ELEMENT {
        return Err(OverLimit::Elements);
    }
    if !account.try_add(budget, bytes) {
        budget.report_shortage(shard.now().mono);
        return Err(OverLimit::BudgetFull);
    }
    Ok(())
}

/// The memory of a coordinator's list.
pub fn list_bytes<T: Element, E>(list: &Result<Vec<T>, E>, version: i16) -> usize {
    list.iter().flatten().map(|item| Encoder::memory_bytes(item, version)).sum()
}

/// Describes each of the keys that [`super::coordinate::by_partition`] has sorted, in that order.
pub async fn describe<M: Hosted, T: Element + Send + 'static>(
    ctx: &RequestContext,
    keys: Vec<(TopicIdPartition, Vec<Str>)>,
    request: fn(Str, i16) -> M::Request,
    result: fn(M::Answer) -> Option<T>,
) -> impl Iterator<Item = T> {
    let keys = keys.into_iter().flat_map(|(id, keys)| keys.into_iter().map(move |key| (id, key))).collect();
    Read::<M, Str, T> { request, result, bytes: extra_bytes }.each(ctx, keys).await.into_iter().flatten()
}

/// The only result in a group coordinator's answer to a request for one group.
pub fn single<A, T>(answer: A) -> Option<T>
where
    Vec<T>: TryFrom<A>,
{
    Vec::try_from(answer).ok()?.pop()
}
