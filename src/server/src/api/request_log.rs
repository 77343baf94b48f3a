//! Debug lines that follow one request: the logger `corelog.request`. Bodies are never logged; they hold records and secrets.

use super::table::ReplyFuture;
use super::{Reply, RequestContext};
use crate::partition::AppendOutcome;
use corelog_base::logging::REQUEST;
use corelog_protocol::messages::produce_response::TopicProduceResponse;
use corelog_ring::clock;
use tracing::{Instrument, Level, Span};

/// One relaxed load while no logger is at DEBUG.
#[inline]
pub(super) fn is_enabled() -> bool {
    tracing::enabled!(target: REQUEST, Level::DEBUG)
}

/// Logs the arrival. The span's fields identify the request.
#[cold]
pub(super) fn received(ctx: &RequestContext, correlation_id: i32, bytes: usize) -> Span {
    let (connection, client_id) = (&ctx.connection, ctx.client_id.as_deref());
    let span = tracing::debug_span!(target: REQUEST, "request", api = %ctx.api_key, client_id, peer = %connection.peer, correlation_id);
    tracing::debug!(
        target: REQUEST,
        parent: &span,
        version = ctx.api_version,
        bytes,
        listener = &*connection.listener,
        principal = %connection.principal.borrow(),
        "request received"
    );
    span
}

/// Adds the span's fields to each line that the handler logs on this core, and logs its end.
#[cold]
pub(super) fn follow(span: Span, handler: ReplyFuture) -> ReplyFuture {
    let began = clock::mono();
    let followed = async move {
        let reply = handler.await;
        let elapsed_us = clock::mono().since(began).as_micros() as u64;
        match &reply {
            Reply::Send(_) => tracing::debug!(target: REQUEST, elapsed_us, "request handled"),
            Reply::Silent => tracing::debug!(target: REQUEST, elapsed_us, "request handled; it has no response"),
            Reply::Close(error) => {
                tracing::debug!(target: REQUEST, elapsed_us, %error, "request failed; closing the connection")
            }
        }
        reply
    };
    Box::pin(followed.instrument(span))
}

/// Logs the result of each partition of a produce request.
#[cold]
pub(super) fn appended(ctx: &RequestContext, topics: &[TopicProduceResponse], acks: i16, outcomes: &[AppendOutcome]) {
    let (image, mut outcomes) = (ctx.shard.image(), outcomes.iter());
    for topic in topics {
        let name = image.topic_by_id(&topic.topic_id).map_or(&*topic.name, |known| &*known.name);
        for (partition, outcome) in topic.partition_responses.iter().zip(&mut outcomes) {
            tracing::debug!(
                target: REQUEST,
                partition = format_args!("{name}-{}", partition.index),
                acks,
                offset = outcome.base_offset,
                error = outcome.error.name(),
                "produce result"
            );
        }
    }
}
