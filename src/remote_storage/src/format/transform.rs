//! Compression and encryption of one chunk.

use super::Damage;
use super::encryption::DataKey;

/// How a segment's chunks are stored: as a zstd frame, then encrypted, each if set.
pub(crate) struct Transform {
    pub is_compressed: bool,
    pub key: Option<DataKey>,
}

impl Transform {
    pub fn is_identity(&self) -> bool {
        !self.is_compressed && self.key.is_none()
    }

    pub fn encode(&self, chunk: &[u8]) -> Result<Vec<u8>, Damage> {
        // The frame states its content size, which the plugin requires.
        let frame = self.is_compressed.then(|| zstd::bulk::compress(chunk, zstd::DEFAULT_COMPRESSION_LEVEL));
        let frame = frame.transpose().map_err(|error| format!("it cannot be compressed: {error}"))?;
        match &self.key {
            Some(key) => key.encrypt(frame.as_deref().unwrap_or(chunk)),
            None => {
                let mut stored = frame.unwrap_or_else(|| chunk.to_vec());
                stored.shrink_to_fit();
                Ok(stored)
            }
        }
    }

    /// Fills `chunk`, whose size the manifest gives. It overwrites `stored`.
    pub fn decode(&self, stored: &mut [u8], chunk: &mut [u8]) -> Result<(), Damage> {
        let plain = match &self.key {
            Some(key) => key.decrypt(stored)?,
            None => stored,
        };
        let len = if self.is_compressed {
            zstd::bulk::decompress_to_buffer(plain, chunk).map_err(|error| format!("invalid zstd frame: {error}"))?
        } else {
            if plain.len() == chunk.len() {
                chunk.copy_from_slice(plain);
            }
            plain.len()
        };
        if len == chunk.len() { Ok(()) } else { Err(format!("a chunk has {len} bytes instead of {}", chunk.len())) }
    }
}
