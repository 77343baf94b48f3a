//! From fetched batches to a page of records, bounded in size and in work (pure).

use super::{Error, Result, exact};
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_record::control::EndTxnMarker;
use corelog_record::{BatchHeader, BatchView, Record, Records, batches};
use serde_json::{Value, json};
use std::ops::Range;

/// Of one batch. A page also ends once its batches add up to this.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
const PREVIEW_BYTES: usize = 4096;
const HEADERS_MAX: usize = 64;
const HEADER_BYTES_MAX: usize = 512;

pub struct Page {
    pub records: Vec<Value>,
    /// The offsets that have not been read yet.
    pub remaining: Range<i64>,
    records_max: usize,
    decompressed_bytes: usize,
}

impl Page {
    pub fn new(offsets: Range<i64>, records_max: usize) -> Self {
        Self { records: Vec::new(), remaining: offsets, records_max, decompressed_bytes: 0 }
    }

    pub fn is_complete(&self) -> bool {
        self.remaining.is_empty()
            || self.records.len() >= self.records_max
            || self.decompressed_bytes >= DECOMPRESSED_BYTES_MAX
    }

    /// Takes the result of a fetch at the first remaining offset. Its last batch may be cut off.
    pub fn add(&mut self, fetched: &[u8]) -> Result<()> {
        if fetched.is_empty() {
            self.remaining.start = self.remaining.end;
        } else if let Err(why) = BatchView::parse(fetched) {
            let offset = self.remaining.start;
            return Err(Error::invalid(format!(
                "Cannot show the batch at offset {offset}: {why}. Try corelog dump-log."
            )));
        }
        for batch in batches(fetched).map_while(std::result::Result::ok) {
            if self.is_complete() {
                break;
            }
            let next = self.add_batch(&batch).unwrap_or_else(|why| {
                let offset = batch.header().base_offset().0.to_string();
                self.records.push(json!({ "offset": offset, "error": format!("Cannot show this batch: {why}") }));
                // The attempt may have cost that much.
                self.decompressed_bytes = DECOMPRESSED_BYTES_MAX;
                batch.header().next_offset().0
            });
            self.remaining.start = next.clamp(self.remaining.start, self.remaining.end);
        }
        Ok(())
    }

    /// Returns the offset at which to go on.
    fn add_batch(&mut self, batch: &BatchView<'_>) -> std::result::Result<i64, Box<dyn std::error::Error>> {
        batch.check_crc()?;
        let (header, body) = (batch.header(), batch.unpacked(DECOMPRESSED_BYTES_MAX)?);
        self.decompressed_bytes += body.len();
        for record in Records::new(&body, header.count()) {
            let record = record?;
            let offset = offset_of(header, &record);
            if self.records.len() >= self.records_max {
                return Ok(offset);
            }
            if self.remaining.contains(&offset) {
                self.records.push(describe(header, &record));
            }
        }
        Ok(header.next_offset().0)
    }
}

/// The value or the key of the record at `offset`, which is in the first batch.
pub fn field(fetched: &[u8], offset: i64, wants_key: bool) -> Option<Vec<u8>> {
    let batch = BatchView::parse_checked(fetched).ok()?;
    let body = batch.unpacked(DECOMPRESSED_BYTES_MAX).ok()?;
    let mut records = Records::new(&body, batch.header().count()).map_while(std::result::Result::ok);
    let record = records.find(|record| offset_of(batch.header(), record) == offset)?;
    Some(if wants_key { record.key } else { record.value }.unwrap_or_default().to_vec())
}

fn offset_of(header: &BatchHeader, record: &Record<'_>) -> i64 {
    header.base_offset().0.saturating_add(record.offset_delta.into())
}

fn describe(header: &BatchHeader, record: &Record<'_>) -> Value {
    let timestamp = match header.is_log_append_time() {
        true => header.max_timestamp().0,
        false => header.base_timestamp().0.wrapping_add(record.timestamp_delta),
    };
    let marker = header.is_control().then(|| match EndTxnMarker::of(record) {
        Some(marker) if marker.commit => "Transaction committed",
        Some(_) => "Transaction aborted",
        None => "Control record",
    });
    let headers = record.headers.iter().take(HEADERS_MAX);
    let headers =
        headers.map(|(key, value)| json!([preview(Some(key), HEADER_BYTES_MAX), preview(value, HEADER_BYTES_MAX)]));
    json!({
        "offset": offset_of(header, record).to_string(),
        "timestamp": timestamp.to_string(),
        "key": preview(record.key, PREVIEW_BYTES),
        "value": preview(record.value, PREVIEW_BYTES),
        "headers": Value::from_iter(headers),
        "header_count": record.headers.len(),
        "producer": exact(header.has_producer().then_some(header.producer_id().0)),
        "transactional": header.is_transactional(),
        "marker": marker,
    })
}

fn preview(bytes: Option<&[u8]>, bytes_max: usize) -> Option<Value> {
    bytes.map(|bytes| json!({ "size": bytes.len(), "base64": BASE64_STANDARD.encode(bytes.get(..bytes_max).unwrap_or(bytes)) }))
}
