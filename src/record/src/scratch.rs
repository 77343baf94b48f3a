//! Working memory for decompression that a thread keeps. Clearing a new buffer costs more than a small batch does.

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

/// The size of an lz4 block as Kafka's clients write it.
pub(super) const LZ4_BLOCK_BYTES: usize = 64 << 10;
/// One block, and the unread bytes of a field that began in the previous block.
pub(super) const SCRATCH_BYTES: usize = LZ4_BLOCK_BYTES + 64;
/// One for a record stream, and one for an lz4 reader with a small output buffer.
const KEPT_MAX: usize = 2;

thread_local! {
    static KEPT: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// A buffer that still holds what its last user left in it.
pub(super) struct Scratch(Vec<u8>);

impl Scratch {
    pub(super) fn take() -> Self {
        Self(KEPT.with_borrow_mut(Vec::pop).unwrap_or_else(|| vec![0; SCRATCH_BYTES]))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        KEPT.with_borrow_mut(|kept| {
            if kept.len() < KEPT_MAX {
                kept.push(std::mem::take(&mut self.0));
            }
        });
    }
}

impl Deref for Scratch {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl DerefMut for Scratch {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }
}
