//! Received TLS bytes that rustls has not used up (pure).

use crate::tls::cipher::HEADER_BYTES;
use corelog_ring::net::Chunk;

/// Shows rustls one record at a time, where it was received. rustls needs a record in one piece, so one that arrives in
/// several chunks is copied together.
#[derive(Default)]
pub struct Incoming {
    /// What rustls has seen and left: the records of an incomplete handshake message, then an incomplete record.
    held: Vec<u8>,
    /// Where that incomplete record begins.
    record_start: usize,
    chunk: Option<Chunk>,
    /// What rustls has not seen of the chunk begins here.
    position: usize,
}

impl Incoming {
    /// Takes the next bytes, once [`Self::has_unseen`] is false.
    pub fn push(&mut self, chunk: Chunk) {
        (self.chunk, self.position) = (Some(chunk), 0);
    }

    pub fn has_unseen(&self) -> bool {
        self.chunk.is_some()
    }

    pub fn unseen_bytes(&self) -> usize {
        self.chunk.as_ref().map_or(0, |chunk| chunk.len() - self.position)
    }

    /// What every call into rustls must begin with: it keeps positions in these bytes.
    pub fn held(&mut self) -> &mut [u8] {
        &mut self.held
    }

    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// The least that the peer still has to send for the next record.
    pub fn missing_bytes(&self) -> usize {
        let begun = &self.held[self.record_start..];
        record_bytes(begun).unwrap_or(HEADER_BYTES) - begun.len()
    }

    /// Calls `process` with what is held and at most one further record. It says how many bytes it is done with.
    pub fn feed(&mut self, process: impl FnOnce(&mut [u8]) -> usize) {
        let missing = self.missing_bytes();
        let Some(chunk) = &mut self.chunk else { return };
        let unseen = &mut chunk.as_mut()[self.position..];
        let unseen_bytes = unseen.len();
        let seen = if let Some(len) = record_bytes(unseen).filter(|len| self.held.is_empty() && *len <= unseen_bytes) {
            let used = process(&mut unseen[..len]);
            self.held.extend_from_slice(&unseen[used..len]);
            self.record_start = self.held.len();
            len
        } else {
            let len = missing.min(unseen_bytes);
            self.held.reserve(missing);
            self.held.extend_from_slice(&unseen[..len]);
            self.feed_held(process);
            len
        };
        self.position += seen;
        if seen == unseen_bytes {
            self.chunk = None;
        }
    }

    fn feed_held(&mut self, process: impl FnOnce(&mut [u8]) -> usize) {
        if self.missing_bytes() == 0 {
            self.record_start = self.held.len();
        }
        let used = process(&mut self.held).min(self.record_start);
        self.held.drain(..used);
        self.record_start -= used;
        if self.held.is_empty() {
            self.held = Vec::new();
        }
    }

    /// Copies the unseen bytes, so that their buffer goes back to the ring.
    pub fn release_buffer(&mut self) {
        if let Some(chunk) = self.chunk.take() {
            self.push(chunk.as_ref()[self.position..].to_vec().into());
        }
    }
}

/// The length of the record that `bytes` begin with, as its header claims. rustls checks the header.
fn record_bytes(bytes: &[u8]) -> Option<usize> {
    let [.., high, low] = *bytes.first_chunk::<HEADER_BYTES>()?;
    Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])))
}
