//! Finding the bytes for a fetch, a search by time or an upload.

pub mod aborted;
pub mod confirmed_end;
pub(crate) mod hints;
pub(crate) mod range;
pub mod read;
pub(crate) mod segment_time;
pub mod timestamp;
pub mod upload;
pub(crate) mod walk;
