//! Charges fetched and decompressed batches to the console's share of the memory.

use super::DECOMPRESSED_BYTES_MAX;
use bytes::Bytes;
use corelog_base::services::BUDGET_KEY;
use corelog_base::state_budget::{Budget, Charge};
use corelog_record::compression::DecompressError;
use corelog_record::fetched::Damage;
use corelog_record::{FetchedBatch, UnreadableBatch};
use std::ops::Range;

/// A batch of this size is read even if the share is used up.
const DECOMPRESSED_BYTES_MIN: usize = 64 << 10;

/// For one job, which holds one fetch response and decompresses one batch at a time.
pub struct BatchMemory {
    share: Budget,
    /// What one batch may decompress to: the room that the share had when the job began.
    pub bytes_max: usize,
    fetched_addresses: Range<usize>,
    _fetched: Charge,
}

impl BatchMemory {
    pub fn new(share: &Budget, fetched: &[u8]) -> Self {
        let _fetched = share.charge(fetched.len());
        let bytes_max =
            share.limit().saturating_sub(share.used()).clamp(DECOMPRESSED_BYTES_MIN, DECOMPRESSED_BYTES_MAX);
        let start = fetched.as_ptr().addr();
        Self { share: share.clone(), bytes_max, fetched_addresses: start..start + fetched.len(), _fetched }
    }

    /// The records. If they were decompressed, or converted from format 0 or 1, they are charged until they are dropped.
    pub fn body(&self, batch: &FetchedBatch) -> Result<Bytes, UnreadableBatch> {
        match batch.body() {
            Ok(body) if !self.fetched_addresses.contains(&body.as_ptr().addr()) => {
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

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{Offset, TimestampMs};
    use corelog_record::{BatchBuilder, Compression, FetchedBatches, test_support};

    #[test]
    fn the_records_of_any_format_are_charged_once() {
        let (value, mut builder) = ("v".repeat(50_000), BatchBuilder::new(Offset::ZERO));
        builder.append(TimestampMs(1), None, Some(value.as_bytes()), &[]);
        let plain = builder.build();
        let compressed = test_support::packed(&plain, Compression::Gzip).into();
        let legacy = test_support::wrapper(1, 0, 1, Compression::Gzip, &[(None, Some(&value))]).into();
        for fetched in [plain, compressed, legacy] {
            let share = Budget::default().part("console", 1 << 20);
            let memory = BatchMemory::new(&share, &fetched);
            let batch = FetchedBatches::new(fetched, Offset::ZERO, memory.bytes_max).next().unwrap().unwrap();
            let _body = memory.body(&batch).unwrap();
            assert!((50_000..51_000).contains(&share.used()), "{}", share.used());
        }
    }
}
