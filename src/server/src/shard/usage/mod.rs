//! Who uses this broker: requests and bytes by connection, user, client id and topic (docs/operate/TEAMS.md).
//!
//! A request only adds to its connection's [`Meter`]. The sums by user and by client id are brought up to date when somebody
//! asks, and when a connection ends. A rate is the difference between two samples.
//!
//! Invariant: each byte of a logged-in client reaches the [`Ledger`] exactly once, also if its connection changes its core.

mod ledger;
mod meter;
mod report;
mod sample;

pub use ledger::{Account, Ledger};
pub use meter::{Counts, Meter, MeterState, Meters, Names};
pub use sample::{Sampler, report};
