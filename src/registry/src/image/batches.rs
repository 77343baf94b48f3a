//! Applies the batches of a fetch response.

use super::Image;
use bytes::Bytes;
use corelog_record::{FetchedBatches, UnreadableBatch};

const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;

impl Image {
    /// Applies the whole batches of `bytes`. It stops at one that cannot be read: skipping it could give an id twice.
    pub(crate) fn apply_batches(&mut self, bytes: Bytes) -> Result<(), UnreadableBatch> {
        for batch in FetchedBatches::new(bytes, self.next_offset, DECOMPRESSED_BYTES_MAX) {
            let batch = batch?;
            self.record_epoch = batch.header.leader_epoch();
            batch.for_each_record(&mut |offset, record| {
                if offset >= self.next_offset {
                    self.apply(offset, record.key, record.value);
                }
            })?;
            self.next_offset = self.next_offset.max(batch.header.next_offset());
            self.last_epoch = Some(batch.header.leader_epoch());
        }
        Ok(())
    }
}
