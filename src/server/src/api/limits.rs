//! Decides what a request may cost (docs/reference/LIMITS.md). Every request is measured and charged to the
//! node's request budget before it is decoded. A handler charges more only where the node's state, not the request,
//! sets the size of the response. The charge ends with the request.

use super::reply::{Close, Reply, Response};
use super::table::{Api, ReplyFuture};
use super::{RequestContext, audit};
use bytes::Bytes;
use corelog_base::request_budget::OverLimit;
use corelog_protocol::messages::request_codec;
use corelog_protocol::{ApiKey, DecodeError, Decoder, Element, Encoder, Footprint};
use corelog_ring::runtime;
use corelog_ring::stats::step;
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use std::rc::Rc;
use std::time::Duration;

/// The memory for one array element: its decoded form, the handler's data, and its part of the response. A partition of
/// a fetch takes the most.
pub const ELEMENT_BYTES: usize = 768;
/// A string is copied into keys, error messages and the response.
const COPIES_PER_STRING: usize = 4;
/// The limits on a request's strings, for each element that `corelog.request.max.elements` allows.
const STRING_BYTES_PER_ELEMENT: usize = 64;
const REPEATED_BYTES_PER_ELEMENT: usize = 256;
/// A body up to this size is within all limits and is not measured: that would be a twentieth of its work.
const SMALL_BODY_BYTES_MAX: usize = 512;
/// What it is charged for each byte: the partitions of a fetch take 32 bytes each.
const COST_PER_SMALL_BODY_BYTE: usize = ELEMENT_BYTES / 32;
/// APIs whose elements take the longest get one such part of the element limit. That is more than the 10,000 changes that
/// the controller takes in a request, and more than a Kafka Streams topology has.
const SLOW_ELEMENTS_SHARE: usize = 10;
/// A request that is charged this much pauses between its steps, each of which takes milliseconds.
const LARGE_REQUEST_BYTES: usize = 16 << 20;
/// A yield would not do: another client's request needs several turns of the core.
const PAUSE: Duration = Duration::from_millis(1);
/// From this size on, a frame may be charged to its core's budget for receiving. Only produce requests free it quickly.
const COPIED_FRAME_BYTES_MIN: usize = 16 << 10;
/// Copying or encoding more than this runs off the core.
pub const OFF_CORE_BYTES_MIN: usize = 1 << 20;
/// How long a request waits for memory. Connections that hold memory without progress are closed in half of this time.
const WAIT_MAX: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Measures the body at the decoder's position, charges it and starts the handler.
pub(super) fn admit(api: &'static Api, ctx: Rc<RequestContext>, mut decoder: Decoder) -> ReplyFuture {
    let body = decoder.rest();
    let copied_bytes = if body.len() >= COPIED_FRAME_BYTES_MIN && api.key != ApiKey::Produce { body.len() } else { 0 };
    if body.len() <= SMALL_BODY_BYTES_MAX && ctx.try_charge(body.len() * COST_PER_SMALL_BODY_BYTE).is_ok() {
        return audit::handle(api, ctx, body);
    }
    let cost = match step(api.key.name(), || (request_codec(api.key).measure)(&mut decoder, ctx.api_version)) {
        Ok(footprint) => cost(api.key, footprint, ctx.shard.shared.config.network.request_elements_max),
        Err(DecodeError::TooMuchMemory) => Err(OverLimit::Elements),
        Err(error) => return Box::pin(std::future::ready(Reply::Close(Close::Malformed(error)))),
    };
    // Byte fields are copied once more when they are stored.
    let cost = cost.map(|bytes| bytes + 2 * copied_bytes);
    if copied_bytes == 0 && cost.is_ok_and(|bytes| ctx.try_charge(bytes).is_ok()) {
        return audit::handle(api, ctx, body);
    }
    Box::pin(async move {
        let charged = match cost {
            Ok(bytes) => ctx.charge_memory(bytes).await,
            Err(_) if ctx.is_exempt() => Ok(()),
            Err(over) => Err(over),
        };
        if let Err(over) = charged {
            return ctx.refuse(over);
        }
        let body = if copied_bytes > 0 { copy(&ctx, body).await } else { body };
        ctx.pause_before_handler().await;
        audit::handle(api, ctx, body).await
    })
}

fn cost(key: ApiKey, footprint: Footprint, elements_max: usize) -> Result<usize, OverLimit> {
    let Footprint { elements, string_bytes, repeated_bytes } = footprint;
    if has_slow_elements(key) && elements > elements_max / SLOW_ELEMENTS_SHARE
        || string_bytes > elements_max * STRING_BYTES_PER_ELEMENT
        || repeated_bytes > elements_max * REPEATED_BYTES_PER_ELEMENT
    {
        return Err(OverLimit::Elements);
    }
    Ok(elements * ELEMENT_BYTES + string_bytes * COPIES_PER_STRING + repeated_bytes)
}

/// The memory of one item's result beyond what the item was charged with its request.
pub fn extra_bytes<T: Element>(result: &T, version: i16) -> usize {
    Encoder::memory_bytes(result, version).saturating_sub(ELEMENT_BYTES)
}

/// Frees the frame: a request may wait for minutes, and the frames of others wait for that memory.
async fn copy(ctx: &RequestContext, body: Bytes) -> Bytes {
    if body.len() < OFF_CORE_BYTES_MIN {
        return Bytes::copy_from_slice(&body);
    }
    ctx.before_handler(runtime::blocking_for_requests(move || Bytes::copy_from_slice(&body))).await
}

impl RequestContext {
    /// Charges `bytes` that the handler is about to allocate, without waiting.
    #[inline]
    pub(super) fn try_charge(&self, bytes: usize) -> Result<(), OverLimit> {
        let (budget, total) = (&self.shard.shared.request_budget, self.charged_bytes.get().saturating_add(bytes));
        if total > budget.request_bytes_max() {
            return Err(OverLimit::Memory);
        }
        if !self.connection.memory.try_add(budget, bytes) {
            budget.report_shortage(self.shard.now().mono);
            return Err(OverLimit::BudgetFull);
        }
        self.charged_bytes.set(total);
        Ok(())
    }

    /// Charges `bytes` that the handler is about to allocate, and waits while other requests hold the budget.
    pub(super) async fn charge_memory(&self, bytes: usize) -> Result<(), OverLimit> {
        match self.try_charge(bytes) {
            Err(_) if self.is_exempt() => Ok(()),
            Err(OverLimit::BudgetFull) => Box::pin(self.before_handler(self.wait_for_memory(bytes))).await,
            outcome => outcome,
        }
    }

    /// Lets the core serve others between the steps that lead to the handler of a large request.
    pub(super) async fn pause_before_handler(&self) {
        if self.charged_bytes.get() >= LARGE_REQUEST_BYTES {
            Box::pin(self.before_handler(runtime::sleep(PAUSE))).await;
        }
    }

    /// Lets the core serve others between the steps that follow the handler of a large request.
    pub(super) async fn pause_after_handler(&self) {
        if self.charged_bytes.get() >= LARGE_REQUEST_BYTES {
            Box::pin(runtime::sleep(PAUSE)).await;
        }
    }

    /// Takes over the charge for `bytes` that another core has allocated for this request.
    pub(super) fn adopt_charge(&self, bytes: usize) {
        self.connection.memory.add(&self.shard.shared.request_budget, bytes);
        self.charged_bytes.set(self.charged_bytes.get() + bytes);
    }

    async fn wait_for_memory(&self, bytes: usize) -> Result<(), OverLimit> {
        let deadline = self.shard.now().mono.plus(WAIT_MAX);
        loop {
            runtime::sleep(RETRY_INTERVAL).await;
            match self.try_charge(bytes) {
                Err(OverLimit::BudgetFull) if self.shard.now().mono < deadline => {}
                outcome => return outcome,
            }
        }
    }

    /// Waits so that the request's ordered work can still follow: no later request of the connection starts meanwhile.
    async fn before_handler<T>(&self, wait: impl Future<Output = T>) -> T {
        self.connection.holds_up.set(true);
        wait.await
    }

    /// The cluster would not recover if a controller refused its brokers' largest requests, or made them wait for clients.
    fn is_exempt(&self) -> bool {
        super::table::is_between_nodes(&self.shard, self.api_key)
            && self.is_authorized(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// The reply to a request that is over a limit. Where the response has no error code for the whole request, an
    /// error for each item would be as large as the request, so the connection is closed.
    #[cold]
    pub(super) fn refuse(&self, over: OverLimit) -> Reply {
        let error = over.error_code(is_for_coordinator(self.api_key));
        self.report_refusal(over);
        self.shard.stats.apis.failed(self.api_key, error.code());
        let response = (request_codec(self.api_key).error_response)(error.code(), self.api_version);
        response.map_or(Reply::Close(Close::OverLimit(over)), |body| Reply::Send(Response::Memory(body)))
    }

    /// Counts and logs that the request, or a part of it, is refused.
    #[cold]
    pub(super) fn report_refusal(&self, over: OverLimit) {
        self.shard.shared.request_budget.count_refusal();
        let (peer, principal) = (self.connection.peer, self.connection.principal.borrow());
        tracing::warn!(api = %self.api_key, %peer, %principal, "request refused: {over}");
    }
}

impl Drop for RequestContext {
    fn drop(&mut self) {
        self.connection.memory.release(self.charged_bytes.get());
    }
}

const fn has_slow_elements(key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        AlterConfigs
            | IncrementalAlterConfigs
            | DeleteTopics
            | CreateAcls
            | DeleteAcls
            | AlterUserScramCredentials
            | StreamsGroupHeartbeat
    )
}

const fn is_for_coordinator(key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        JoinGroup
            | SyncGroup
            | LeaveGroup
            | ListGroups
            | OffsetFetch
            | OffsetDelete
            | ConsumerGroupHeartbeat
            | ShareGroupHeartbeat
            | StreamsGroupHeartbeat
            | AlterShareGroupOffsets
            | DeleteShareGroupOffsets
            | AddPartitionsToTxn
            | ListTransactions
    )
}
