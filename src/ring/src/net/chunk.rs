//! Received bytes that have one owner.

use crate::buffer::Buffer;
use crate::reactor::Lease;
use bytes::Bytes;

/// The bytes of one receive. Unlike [`Bytes`] they may be changed where they lie, which rustls requires.
pub struct Chunk(pub(crate) ChunkMemory);

pub(crate) enum ChunkMemory {
    Owned(Vec<u8>),
    Leased(Lease),
    Pooled(Box<Buffer>),
    /// Was put back, or came from the simulation.
    Shared(Bytes),
}

impl Chunk {
    /// Length in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        self.as_ref().len()
    }

    /// True at the end of the stream.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The same bytes, without a copy.
    #[inline]
    pub fn freeze(self) -> Bytes {
        match self.0 {
            ChunkMemory::Owned(bytes) => bytes.into(),
            ChunkMemory::Leased(lease) => Bytes::from_owner(lease),
            ChunkMemory::Pooled(buffer) => buffer.freeze(),
            ChunkMemory::Shared(bytes) => bytes,
        }
    }
}

impl From<Vec<u8>> for Chunk {
    fn from(bytes: Vec<u8>) -> Self {
        Self(ChunkMemory::Owned(bytes))
    }
}

impl AsRef<[u8]> for Chunk {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        match &self.0 {
            ChunkMemory::Owned(bytes) => bytes,
            ChunkMemory::Leased(lease) => lease.as_ref(),
            ChunkMemory::Pooled(buffer) => Buffer::as_ref(buffer),
            ChunkMemory::Shared(bytes) => bytes,
        }
    }
}

impl AsMut<[u8]> for Chunk {
    #[inline]
    fn as_mut(&mut self) -> &mut [u8] {
        if let ChunkMemory::Shared(bytes) = &mut self.0 {
            self.0 = ChunkMemory::Owned(std::mem::take(bytes).into());
        }
        match &mut self.0 {
            ChunkMemory::Owned(bytes) => bytes,
            ChunkMemory::Leased(lease) => lease.as_mut(),
            ChunkMemory::Pooled(buffer) => Buffer::as_mut(buffer),
            ChunkMemory::Shared(_) => &mut [],
        }
    }
}
