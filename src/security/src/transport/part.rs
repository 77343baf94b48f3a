//! What a connection sends.

use bytes::Bytes;
use corelog_ring::file::File;

/// A piece of a response.
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes of a segment, sent without passing through user space where possible.
    File {
        /// The segment; the handle keeps it readable also after a delete.
        file: File,
        /// Where the range begins in the file.
        position: u64,
        /// Its length in bytes.
        len: u32,
    },
}

impl Part {
    /// Length in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File { len, .. } => *len as usize,
        }
    }

    /// True for a part of no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
