//! The only module with `unsafe` and with syscalls: files, sockets, clocks, timers, threads, messages between cores.
//!
//! Everything above awaits futures of this module and names none of what is behind them. Sockets and files submit
//! requests to their core's `reactor`, and one of two backends performs them: `uring`, or `epoll` where io_uring is not
//! available. Each backend has a driver and an executor.
//!
//! A third body, [`sim`], serves tests: virtual time, sockets and disks. A thread uses it while it is inside
//! [`sim::run`]. Tasks, files, sockets and listeners have a variant for each body, and free functions ask `sim` first.
//! A new function that a running broker calls must do the same.

mod activity;
mod ahead;
pub mod allocator;
pub mod append;
mod backend;
pub mod buffer;
mod buffer_pool;
pub mod bulk;
mod catch_up;
pub mod clock;
mod cold;
mod cold_chunks;
pub mod copy;
mod descriptor;
mod doorbell;
mod epoll;
pub mod errno;
#[cfg(any(test, feature = "test-support"))]
pub mod fault;
pub mod file;
pub mod file_identity;
pub mod fs;
pub mod gssapi;
pub mod isolation;
pub mod mailbox;
pub mod net;
pub mod ownership;
mod packing;
pub mod parallel;
mod passing;
pub mod plain;
mod pool;
pub mod prefetch;
pub mod probe;
pub mod process;
mod reactor;
mod read_failures;
mod residency;
pub mod retry;
pub mod rotating_file;
pub mod runtime;
pub mod selftest;
pub mod sim;
pub mod stats;
pub mod terminal;
mod timer;
mod turns;
mod uring;
mod warm;
pub mod watchdog;

pub use append::AppendPath;
pub use backend::Backend;
pub use residency::Residency;
