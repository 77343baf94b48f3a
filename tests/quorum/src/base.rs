//! The part of corelog's `base` that the replica uses.

#[path = "../../../src/base/error_code.rs"]
mod error_code;
#[path = "../../../src/base/ids.rs"]
mod ids;
#[path = "../../../src/base/time.rs"]
mod time;
#[path = "../../../src/base/uuid.rs"]
mod uuid;

pub use error_code::ErrorCode;
pub use ids::{BrokerId, LeaderEpoch, Offset};
pub use time::{Instant, TimestampMs};
pub use uuid::Uuid;
