//! The timeouts that decide how soon a silent node is replaced, and the waits that must not shrink with them.

use std::time::Duration;

const SESSION_MS: u64 = 2700;
const HEARTBEAT_MS: u64 = 250;
const QUORUM_FETCH_MS: u64 = 1500;
const QUORUM_REQUEST_MS: u64 = 1000;

// A broker finds the next controller within its session, even if a voter sends it back to the lost one once.
const _: () = assert!(HEARTBEAT_MS + 2 * QUORUM_REQUEST_MS < SESSION_MS);
// A controller that is cut off resigns before it would fence the brokers that it no longer hears.
const _: () = assert!(HEARTBEAT_MS + QUORUM_FETCH_MS * 3 / 2 < SESSION_MS);

/// What `cluster-setup` writes and `doctor` suggests. The election timeout stays, because a vote waits for a disk.
pub const SHORT_TIMEOUTS: [(&str, u64); 4] = [
    ("broker.heartbeat.interval.ms", HEARTBEAT_MS),
    ("controller.quorum.fetch.timeout.ms", QUORUM_FETCH_MS),
    ("controller.quorum.request.timeout.ms", QUORUM_REQUEST_MS),
    ("broker.session.timeout.ms", SESSION_MS),
];

/// The default session. A shorter one does not make a shutdown, a restart or a recovery any faster.
pub const SESSION_WAIT_MIN: Duration = Duration::from_secs(9);
/// The default of the other three keys, for waits that depend on a disk.
pub const METADATA_WAIT_MIN: Duration = Duration::from_secs(2);
