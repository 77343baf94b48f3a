//! From fetched batches to a page of records, bounded in size and in work (pure).

use super::decoder::{Decoder, Part, Schemas};
use super::{DECOMPRESSED_BYTES_MAX, offset_of, timestamp_of};
use crate::admin::console::{Error, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_base::Offset;
use corelog_cluster::peer::leader::Fetched;
use corelog_record::control::EndTxnMarker;
use corelog_record::{BatchError, BatchHeader, BatchView, FetchedBatch, Record, Records, UnreadableBatch};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;

const PREVIEW_BYTES: usize = 4096;
/// A page ends once schemas have made this much JSON.
const DECODED_BYTES_MAX: usize = 16 << 20;
const HEADERS_MAX: usize = 64;
const HEADER_BYTES_MAX: usize = 512;

pub struct Page {
    /// By offset.
    pub records: Vec<(i64, Value)>,
    /// The offsets that have not been read yet.
    pub remaining: Range<i64>,
    /// `None` for all of them.
    wanted: Option<BTreeSet<i64>>,
    records_max: usize,
    decompressed_bytes: usize,
    decoded_bytes: usize,
}

impl Page {
    pub fn new(offsets: Range<i64>, records_max: usize) -> Self {
        Self {
            records: Vec::new(),
            remaining: offsets,
            wanted: None,
            records_max,
            decompressed_bytes: 0,
            decoded_bytes: 0,
        }
    }

    /// Of just these offsets.
    pub fn of(offsets: BTreeSet<i64>) -> Self {
        let range = offsets.first().zip(offsets.last()).map_or(0..0, |(first, last)| *first..last.saturating_add(1));
        Self { wanted: Some(offsets), ..Self::new(range, usize::MAX) }
    }

    pub fn is_complete(&self) -> bool {
        self.remaining.is_empty()
            || self.records.len() >= self.records_max
            || self.decompressed_bytes >= DECOMPRESSED_BYTES_MAX
            || self.decoded_bytes >= DECODED_BYTES_MAX
    }

    /// Takes the result of a fetch at the first remaining offset.
    pub fn add(&mut self, fetched: &Fetched, schemas: &Schemas) -> Result<()> {
        let from = self.remaining.start;
        let (mut decoder, mut batches) = (schemas.decoder(), fetched.batches(Offset(from), DECOMPRESSED_BYTES_MAX));
        if fetched.records.is_empty() {
            self.remaining.start = self.remaining.end;
        } else if let Err(why @ BatchError::Truncated { .. }) = BatchView::parse(&fetched.records) {
            return Err(Error::invalid(format!(
                "Cannot show the batch at offset {from}: {why}. Try corelog dump-log."
            )));
        }
        while !self.is_complete()
            && let Some(batch) = batches.next()
        {
            if batches.position().0 <= self.remaining.start {
                continue;
            }
            let added = batch.and_then(|batch| self.add_batch(&batch, fetched.last_stable_offset, &mut decoder));
            let next = added.unwrap_or_else(|UnreadableBatch { offset, cause }| {
                self.records.push((offset.0, unreadable(offset.0, &format!("Cannot show this batch: {cause}"))));
                // The attempt may have cost that much.
                self.decompressed_bytes = DECOMPRESSED_BYTES_MAX;
                batches.position().0
            });
            let next = self.wanted.as_ref().and_then(|wanted| wanted.range(next..).next().copied()).unwrap_or(next);
            self.remaining.start = next.clamp(self.remaining.start, self.remaining.end);
        }
        Ok(())
    }

    /// Returns the offset at which to go on.
    fn add_batch(
        &mut self,
        batch: &FetchedBatch,
        last_stable_offset: Offset,
        decoder: &mut Decoder<'_>,
    ) -> std::result::Result<i64, UnreadableBatch> {
        let (header, body) = (&batch.header, batch.body()?);
        let outcome = (header.is_transactional() && !header.is_control()).then(|| match batch.is_aborted {
            true => "aborted",
            false if header.base_offset() >= last_stable_offset => "pending",
            false => "committed",
        });
        self.decompressed_bytes += body.len();
        for record in Records::new(&body, header.count()) {
            let record = record.map_err(|error| batch.unreadable(error))?;
            let offset = offset_of(header, &record);
            if self.records.len() >= self.records_max || self.decoded_bytes >= DECODED_BYTES_MAX {
                return Ok(offset);
            }
            if self.remaining.contains(&offset) && self.wanted.as_ref().is_none_or(|it| it.contains(&offset)) {
                self.records.push((offset, describe(header, &record, outcome, decoder)));
                self.decoded_bytes += mem::take(&mut decoder.decoded_bytes);
            }
        }
        Ok(header.next_offset().0)
    }
}

/// What stands in a page for records that cannot be shown.
pub fn unreadable(offset: i64, why: &str) -> Value {
    json!({ "offset": offset.to_string(), "error": why })
}

/// The value or the key of the record at `offset`, which is in the first batch. It is decoded if `schemas` can.
pub fn whole_part(fetched: &Fetched, offset: i64, part: Part, schemas: &Schemas) -> Option<Vec<u8>> {
    let batch = fetched.batches(Offset(offset), DECOMPRESSED_BYTES_MAX).next()?.ok()?;
    let body = batch.body().ok()?;
    let mut records = Records::new(&body, batch.header.count()).map_while(std::result::Result::ok);
    let record = records.find(|record| offset_of(&batch.header, record) == offset)?;
    Some(match schemas.decoder().decode(&record, part) {
        Some(Ok(decoded)) => decoded.json.into_bytes(),
        _ => part.of(&record).unwrap_or_default().to_vec(),
    })
}

fn describe(header: &BatchHeader, record: &Record<'_>, outcome: Option<&str>, decoder: &mut Decoder<'_>) -> Value {
    let marker = header.is_control().then(|| match EndTxnMarker::of(record) {
        Some(marker) if marker.commit => "Transaction committed",
        Some(_) => "Transaction aborted",
        None => "Control record",
    });
    let headers = record.headers.iter().take(HEADERS_MAX);
    let headers =
        headers.map(|(key, value)| json!([preview(Some(key), HEADER_BYTES_MAX), preview(value, HEADER_BYTES_MAX)]));
    let [key, value] = [Part::Key, Part::Value].map(|part| {
        let mut view = preview(part.of(record), PREVIEW_BYTES)?;
        match marker.is_none().then(|| decoder.decode(record, part)).flatten() {
            Some(Ok(decoded)) => {
                view["decoded"] = preview(Some(decoded.json.as_bytes()), PREVIEW_BYTES)?;
                view["format"] = decoded.format.into();
                view["schema"] = decoded.schema.map(|schema| schema.id()).into();
            }
            Some(Err(why)) => view["problem"] = why.into(),
            None => {}
        }
        Some(view)
    });
    json!({
        "offset": offset_of(header, record).to_string(),
        "timestamp": timestamp_of(header, record).to_string(),
        "key": key,
        "value": value,
        "headers": Value::from_iter(headers),
        "header_count": record.headers.len(),
        "producer": header.has_producer().then(|| header.producer_id().0.to_string()),
        "transactional": header.is_transactional(),
        "outcome": outcome,
        "marker": marker,
    })
}

fn preview(bytes: Option<&[u8]>, bytes_max: usize) -> Option<Value> {
    bytes.map(|bytes| json!({ "size": bytes.len(), "base64": BASE64_STANDARD.encode(bytes.get(..bytes_max).unwrap_or(bytes)) }))
}
