//! The epoll backend, for machines without io_uring. It makes no io_uring system call, so it cannot use glommio either.
//!
//! Socket calls are made without blocking on the core, when epoll reports readiness. File calls run on threads.

mod calls;
mod driver;
pub(super) mod executor;
mod poller;

pub(super) use driver::Driver;
