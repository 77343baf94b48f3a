//! Applies the batches of a fetch response.

use super::Image;
use corelog_base::Offset;
use corelog_record::header::LOG_OVERHEAD;
use corelog_record::legacy::{LegacyEntry, is_legacy};
use corelog_record::{BatchView, Compression, Records};

const UNPACKED_BYTES_MAX: usize = 128 << 20;

impl Image {
    /// Applies the whole batches of `bytes`. It stops at one that cannot be read: skipping it could give an id twice.
    pub(crate) fn apply_batches(&mut self, mut bytes: &[u8]) -> Result<(), String> {
        while let Some(batch) = take_batch(&mut bytes) {
            let applied = if is_legacy(batch) { self.apply_legacy(batch) } else { self.apply_batch(batch) };
            applied.map_err(|reason| format!("the batch at offset {} cannot be read: {reason}", self.next_offset.0))?;
        }
        Ok(())
    }

    fn apply_batch(&mut self, bytes: &[u8]) -> Result<(), String> {
        let batch = BatchView::parse_checked(bytes).map_err(|error| error.to_string())?;
        let header = batch.header();
        if !header.is_control() {
            let body = batch.unpacked(UNPACKED_BYTES_MAX).map_err(|error| error.to_string())?;
            for record in Records::new(&body, header.count()) {
                let record = record.map_err(|error| error.to_string())?;
                self.apply_if_new(header.base_offset().plus(record.offset_delta.into()), record.key, record.value);
            }
        }
        self.next_offset = self.next_offset.max(header.next_offset());
        self.last_epoch = Some(header.leader_epoch());
        Ok(())
    }

    /// A compacted topic that is older than Kafka 0.11 still has such messages. No registry compressed them.
    fn apply_legacy(&mut self, bytes: &[u8]) -> Result<(), String> {
        let entry = LegacyEntry::parse_checked(bytes).ok().filter(|it| it.compression() == Some(Compression::None));
        let fields = entry.and_then(|entry| {
            let mut rest = bytes.get(LOG_OVERHEAD + if entry.magic == 0 { 6 } else { 14 }..)?;
            Some((entry.offset, take_field(&mut rest)?, take_field(&mut rest)?))
        });
        let (offset, key, value) = fields.ok_or("it has the message format 0 or 1, and is compressed or damaged")?;
        self.apply_if_new(offset, Some(key), Some(value));
        Ok(())
    }

    fn apply_if_new(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) {
        if offset >= self.next_offset {
            self.apply(offset, key, value);
        }
    }
}

/// `None` at the end, where a batch may be cut short.
fn take_batch<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(*bytes.get(LOG_OVERHEAD - 4..)?.first_chunk()?);
    bytes.split_off(..LOG_OVERHEAD + length as usize)
}

/// Empty for null.
fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = i32::from_be_bytes(*bytes.split_off(..4)?.first_chunk()?);
    bytes.split_off(..usize::try_from(length).unwrap_or(0))
}
