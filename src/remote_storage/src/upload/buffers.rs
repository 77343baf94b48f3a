//! The buffers that segments are read into. Fresh ones would cost more in page faults than the read does.

use crate::executor::lock;
use std::sync::{Arc, Mutex};

/// A pool. It holds no more buffers than were in use at once, so the memory limit of uploads bounds it.
#[derive(Clone, Default)]
pub(super) struct Buffers(Arc<Mutex<Vec<Vec<u8>>>>);

/// Goes back to its [`Buffers`] when it is dropped.
pub(super) struct Buffer {
    pub bytes: Vec<u8>,
    home: Buffers,
}

impl Buffers {
    /// `len` bytes of any content.
    pub fn take(&self, len: usize) -> Buffer {
        let mut bytes = lock(&self.0).pop().unwrap_or_default();
        bytes.reserve_exact(len.saturating_sub(bytes.len()));
        bytes.resize(len, 0);
        Buffer { bytes, home: self.clone() }
    }

    pub fn free_unused(&self) {
        let unused = std::mem::take(&mut *lock(&self.0));
        drop(unused);
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        lock(&self.home.0).push(std::mem::take(&mut self.bytes));
    }
}
