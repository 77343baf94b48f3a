//! Why a round of cleaning ended early.

use corelog_base::Offset;
use std::io;

/// See the module.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// A segment holds what cannot be cleaned: the partition is left alone until somebody looks at it.
    #[error("segment {segment}: {why}")]
    Uncleanable {
        /// The segment.
        segment: Offset,
        /// What was found.
        why: String,
    },
    /// A segment or index could not be read.
    #[error("cannot read a segment: {0}")]
    Read(#[source] io::Error),
    /// The new segment could not be written, synced or renamed.
    #[error("cannot write the compacted segment: {0}")]
    Write(#[source] io::Error),
}

impl CleanError {
    /// Something in `segment` that is not as it must be.
    pub fn uncleanable(segment: Offset, why: impl ToString) -> Self {
        Self::Uncleanable { segment, why: why.to_string() }
    }
}

impl From<CleanError> for io::Error {
    fn from(error: CleanError) -> Self {
        match error {
            CleanError::Read(error) | CleanError::Write(error) => error,
            CleanError::Uncleanable { .. } => Self::new(io::ErrorKind::InvalidData, error),
        }
    }
}
