//! From a handler's response to its bytes. A large one is charged first, and encoded off the core.

use super::RequestContext;
use super::limits::OFF_CORE_BYTES_MIN;
use super::reply::{Close, Reply, Response};
use corelog_base::request_budget::OverLimit;
use corelog_protocol::Message;
use corelog_ring::runtime;

/// A frame's size is a signed 32-bit number, and covers the header too.
const RESPONSE_BYTES_MAX: usize = i32::MAX as usize - 16;

/// A response that is not encoded yet. Its type is erased, so that the code below exists once and not for each API.
pub struct LargeResponse {
    size: usize,
    encode: Box<dyn FnOnce() -> Reply + Send>,
}

/// The reply, unless the response is too large to be encoded at once.
pub fn encode<M: Message + Send + 'static>(mut response: M, ctx: &RequestContext) -> Result<Reply, LargeResponse> {
    ctx.count_errors(&response);
    ctx.throttle(&mut response);
    let version = ctx.api_version;
    let size = match response.size(version) {
        Ok(size) => size,
        Err(error) => return Ok(Reply::Close(Close::Unencodable(error))),
    };
    let encode = move || Response::of_size(&response, version, size).map_or_else(Reply::Close, Reply::Send);
    if size < OFF_CORE_BYTES_MIN { Ok(encode()) } else { Err(LargeResponse { size, encode: Box::new(encode) }) }
}

impl LargeResponse {
    /// Boxed, so that the futures of all handlers stay small.
    pub fn encode(self, ctx: &RequestContext) -> impl Future<Output = Reply> {
        Box::pin(async move {
            if self.size > RESPONSE_BYTES_MAX {
                return ctx.refuse(OverLimit::Memory);
            }
            // No waiting for memory: the response would be held meanwhile.
            match ctx.try_charge(self.size.saturating_sub(ctx.charged_bytes.get())) {
                Ok(()) => runtime::blocking_for_requests(self.encode).await,
                Err(over) => ctx.refuse(over),
            }
        })
    }
}
