//! Charges fetched and decompressed batches to the console's share of the memory.

use super::DECOMPRESSED_BYTES_MAX;
use bytes::Bytes;
use corelog_base::services::BUDGET_KEY;
use corelog_base::state_budget::{Budget, Charge};
use corelog_record::compression::DecompressError;
use corelog_record::fetched::Damage;
use corelog_record::{Compression, FetchedBatch, UnreadableBatch};

/// A batch of this size is read even if the share is used up.
const DECOMPRESSED_BYTES_MIN: usize = 64 << 10;

/// For one job, which holds one fetch response and decompresses one batch at a time.
pub struct BatchMemory {
    share: Budget,
    /// What one batch may decompress to: the room that the share had when the job began.
    pub bytes_max: usize,
    _fetched: Charge,
}

impl BatchMemory {
    pub fn new(share: &Budget, fetched: &[u8]) -> Self {
        let _fetched = share.charge(fetched.len());
        let bytes_max =
            share.limit().saturating_sub(share.used()).clamp(DECOMPRESSED_BYTES_MIN, DECOMPRESSED_BYTES_MAX);
        Self { share: share.clone(), bytes_max, _fetched }
    }

    /// The decompressed records, which are charged until they are dropped.
    pub fn body(&self, batch: &FetchedBatch) -> Result<Bytes, UnreadableBatch> {
        match batch.body() {
            Ok(body) if batch.header.compression() != Some(Compression::None) => {
                Ok(self.share.charge(body.len()).attach(body))
            }
            Err(error) if lacks_memory(&error.cause) => {
                self.share.add_refusal();
                Err(error)
            }
            other => other,
        }
    }
}

/// Whether the batch might be readable with more room in the share.
pub fn lacks_memory(cause: &Damage) -> bool {
    matches!(cause, Damage::Compression(DecompressError::TooLarge { bytes_max }) if *bytes_max < DECOMPRESSED_BYTES_MAX)
}

pub fn explain(cause: &Damage) -> String {
    match lacks_memory(cause) {
        true => format!("the console has no memory to decompress it; try again, or raise {BUDGET_KEY}"),
        false => cause.to_string(),
    }
}
