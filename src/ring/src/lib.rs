//! The only module with `unsafe` and with syscalls: files, sockets, clocks, timers, threads, messages between cores.
//!
//! Everything above awaits futures of this module and names none of what is behind them. Sockets and files submit
//! requests to their core's `reactor`, and one of two backends performs them: `uring`, or `epoll` where io_uring is not
//! available. Each backend has a driver and an executor.
//!
//! A third body, [`sim`], serves tests: virtual time, sockets and disks. A thread uses it while it is inside
//! [`sim::run`]. Tasks, files, sockets and listeners have a variant for each body, and free functions ask `sim` first.
//! A new function that a running broker calls must do the same.

mod backend;
pub mod clock;
mod cold;
mod cross_core;
mod epoll;
pub mod errno;
pub mod file;
pub mod fs;
pub mod gssapi;
pub mod isolation;
mod machine;
mod memory;
pub mod net;
pub mod process;
mod reactor;
pub mod retry;
pub mod runtime;
pub mod sim;
mod uring;

pub use backend::Backend;
pub use cold::residency::Residency;
pub use cross_core::mailbox;
#[cfg(any(test, feature = "test-support"))]
pub use file::fault;
pub use file::{append, watchdog};
pub use fs::{bulk, copy, file_identity, ownership, rotating_file};
pub use machine::{probe, selftest};
pub use memory::{allocator, buffer, prefetch};
pub use net::plain;
pub use process::terminal;
pub use runtime::{parallel, stats};
