//! Bounds the memory of large bodies, from the request's head until the response is sent.

use bytes::Bytes;
use corelog_registry::{Error, code};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const BYTES_MAX: usize = 128 << 20;
/// Smaller bodies are bounded by the number of connections.
const FREE_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub struct Memory(Arc<AtomicUsize>);

/// Given back on drop.
pub struct Charge {
    used: Arc<AtomicUsize>,
    bytes: usize,
}

struct ChargedBody {
    body: Vec<u8>,
    _charge: Charge,
}

impl Memory {
    pub fn charge(&self, bytes: usize) -> Result<Option<Charge>, Error> {
        if bytes <= FREE_BYTES_MAX {
            return Ok(None);
        }
        let charge = Charge { used: self.0.clone(), bytes };
        if self.0.fetch_add(bytes, Ordering::Relaxed) + bytes > BYTES_MAX {
            return Err(Error::new(code::BUSY, "Too many large requests and responses are in progress. Try again."));
        }
        Ok(Some(charge))
    }

    /// A response's body that stays charged until it is sent.
    pub fn hold(&self, body: Vec<u8>) -> Result<Bytes, Error> {
        Ok(match self.charge(body.len())? {
            Some(charge) => Bytes::from_owner(ChargedBody { body, _charge: charge }),
            None => body.into(),
        })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_are_refused_until_others_are_dropped_and_small_ones_never() {
        let memory = Memory::default();
        let (_request, response) = (memory.charge(BYTES_MAX - (1 << 20)), memory.hold(vec![0; 1 << 20]));
        assert!(response.is_ok() && memory.charge(1 << 20).is_err() && memory.charge(FREE_BYTES_MAX).is_ok());
        drop(response);
        assert!(memory.charge(1 << 20).is_ok());
    }
}
