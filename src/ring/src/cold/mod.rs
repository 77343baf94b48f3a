//! Reads of data that is not in the page cache. They must not block a core, or evict what other readers need.
//!
//! [`residency`] finds out what is cached, unless it was [`just_written`], and [`chunks`] remembers what was not. A cold range is then either loaded into
//! the cache ([`warm`], bounded by [`catch_up`]) or read into a buffer ([`uncached`], with [`ahead`] for sequential readers).
//! Compaction uses the blocking calls of [`passing`]. [`isolated`] keeps a core off a disk that may hang.

pub(crate) mod ahead;
mod catch_up;
pub(crate) mod chunks;
mod isolated;
mod just_written;
mod passing;
pub(crate) mod residency;
mod uncached;
mod warm;
