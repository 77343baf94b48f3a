//! What both backends share on a core: operations in flight, receive buffers, timers and the doorbell.
//!
//! Sockets and files submit a [`Request`] and get an [`Outcome`]. The core's driver (`uring` or `epoll`) performs it.

mod buffers;
mod core;
mod mapping;
mod op;
mod request;
mod workers;

pub(crate) use self::core::Core;
pub(crate) use buffers::Lease;
#[cfg(all(test, feature = "loom"))]
pub(crate) use buffers::ReceiveBuffers;
pub(crate) use mapping::Mapping;
pub(crate) use op::{Completion, IOVECS_MAX, Keep, Op, Owner, SendParts};
pub(crate) use request::{FileCall, Outcome, Request, SocketCall};
