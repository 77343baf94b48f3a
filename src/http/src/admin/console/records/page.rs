//! From fetched batches to a page of records, bounded in size and in work (pure).

use super::decoder::{Decoded, Decoder, Part, Schemas};
use super::memory::{BatchMemory, explain};
use super::{Columns, DECOMPRESSED_BYTES_MAX, offset_of, timestamp_of};
use crate::admin::console::{Error, Result};
use crate::http_server::NoMemory;
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_base::Offset;
use corelog_base::state_budget::Budget;
use corelog_cluster::peer::leader::Fetched;
use corelog_record::control::EndTxnMarker;
use corelog_record::{BatchError, BatchHeader, BatchView, FetchedBatch, Record, Records, UnreadableBatch};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;

/// A page ends once schemas have made this much JSON.
const DECODED_BYTES_MAX: usize = 16 << 20;
/// Of a record that is saved or sent again.
const WHOLE_BYTES_MAX: usize = 16 << 20;
/// The memory of a header's view, beside its name and value.
const HEADER_VIEW_BYTES: usize = 2048;

/// How much of a record is shown.
struct Extent {
    part_bytes: usize,
    headers: usize,
    /// Of a header's name or value, or of a column.
    cell_bytes: usize,
}

const PREVIEW: Extent = Extent { part_bytes: 4096, headers: 64, cell_bytes: 512 };
const WHOLE: Extent = Extent { part_bytes: usize::MAX, headers: 4096, cell_bytes: usize::MAX };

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
    pub fn add(&mut self, fetched: &Fetched, schemas: &Schemas, columns: &Columns, share: &Budget) -> Result<()> {
        let (from, memory) = (self.remaining.start, BatchMemory::new(share, &fetched.records));
        let (mut decoder, mut batches) = (schemas.decoder(), fetched.batches(Offset(from), memory.bytes_max));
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
            let added = batch.and_then(|batch| {
                self.add_batch(&batch, &memory.body(&batch)?, fetched.last_stable_offset, &mut decoder, columns)
            });
            let next = added.unwrap_or_else(|UnreadableBatch { offset, cause }| {
                self.records
                    .push((offset.0, unreadable(offset.0, &format!("Cannot show this batch: {}", explain(&cause)))));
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
        body: &[u8],
        last_stable_offset: Offset,
        decoder: &mut Decoder<'_>,
        columns: &Columns,
    ) -> std::result::Result<i64, UnreadableBatch> {
        let header = &batch.header;
        let outcome = (header.is_transactional() && !header.is_control()).then(|| match batch.is_aborted {
            true => "aborted",
            false if header.base_offset() >= last_stable_offset => "pending",
            false => "committed",
        });
        self.decompressed_bytes += body.len();
        for record in Records::new(body, header.count()) {
            let record = record.map_err(|error| batch.unreadable(error))?;
            let offset = offset_of(header, &record);
            if self.records.len() >= self.records_max || self.decoded_bytes >= DECODED_BYTES_MAX {
                return Ok(offset);
            }
            if self.remaining.contains(&offset) && self.wanted.as_ref().is_none_or(|it| it.contains(&offset)) {
                let mut view = describe(header, &record, &decode(header, &record, decoder), columns, &PREVIEW);
                view["outcome"] = outcome.into();
                self.records.push((offset, view));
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

/// The value or the key, which is decoded if `schemas` can.
pub fn whole_part(record: &Record<'_>, part: Part, schemas: &Schemas) -> Vec<u8> {
    schemas.decoder().json(record, part).unwrap_or_else(|| part.of(record).unwrap_or_default().to_vec())
}

/// Returns the size of the key, the value and the headers.
pub fn check_whole_size(record: &Record<'_>) -> Result<usize> {
    let headers = record.headers.iter().flat_map(|(name, value)| [Some(name), value]);
    let bytes = headers.chain([record.key, record.value]).flatten().map(<[u8]>::len).sum();
    if bytes > WHOLE_BYTES_MAX || record.headers.len() > WHOLE.headers {
        let (mib, headers) = (WHOLE_BYTES_MAX >> 20, WHOLE.headers);
        return Err(Error::invalid(format!("The record has more than {mib} MiB or {headers} headers.")));
    }
    Ok(bytes)
}

/// As in a page, with nothing cut off and without the outcome of its transaction.
pub fn describe_whole(
    header: &BatchHeader,
    record: &Record<'_>,
    schemas: &Schemas,
    columns: &Columns,
    share: &Budget,
) -> Result<Vec<u8>> {
    let (stored_bytes, mut decoder) = (check_whole_size(record)?, schemas.decoder());
    let decoded = decode(header, record, &mut decoder);
    let cell_bytes: usize = columns.cells(value_json(record, &decoded)).flatten().map(|cell| cell.len()).sum();
    // Base64 adds a third, and exists both as a value and as text.
    let bytes = 3 * (stored_bytes + decoder.decoded_bytes + cell_bytes) + record.headers.len() * HEADER_VIEW_BYTES;
    let _charge = share.try_charge(bytes).ok_or(NoMemory)?;
    Ok(describe(header, record, &decoded, columns, &WHOLE).to_string().into_bytes())
}

/// By [`Part`].
type DecodedParts = [Option<std::result::Result<Decoded, String>>; 2];

fn decode(header: &BatchHeader, record: &Record<'_>, decoder: &mut Decoder<'_>) -> DecodedParts {
    [Part::Key, Part::Value].map(|part| if header.is_control() { None } else { decoder.decode(record, part) })
}

fn value_json<'a>(record: &Record<'a>, decoded: &'a DecodedParts) -> &'a [u8] {
    match &decoded[Part::Value as usize] {
        Some(Ok(decoded)) => decoded.json.as_bytes(),
        _ => record.value.unwrap_or_default(),
    }
}

fn describe(
    header: &BatchHeader,
    record: &Record<'_>,
    decoded: &DecodedParts,
    columns: &Columns,
    extent: &Extent,
) -> Value {
    let fields = columns.cells(value_json(record, decoded)).map(|cell| preview(cell.as_deref(), extent.cell_bytes));
    let marker = header.is_control().then(|| match EndTxnMarker::of(record) {
        Some(marker) if marker.commit => "Transaction committed",
        Some(_) => "Transaction aborted",
        None => "Control record",
    });
    let headers = record.headers.iter().take(extent.headers);
    let headers =
        headers.map(|(key, value)| json!([preview(Some(key), extent.cell_bytes), preview(value, extent.cell_bytes)]));
    let [key, value] = [Part::Key, Part::Value].map(|part| {
        let mut view = preview(part.of(record), extent.part_bytes)?;
        match &decoded[part as usize] {
            Some(Ok(decoded)) => {
                view["decoded"] = preview(Some(decoded.json.as_bytes()), extent.part_bytes)?;
                view["format"] = decoded.format.as_str().into();
                view["schema"] = decoded.schema.as_ref().map(|schema| schema.id()).into();
            }
            Some(Err(why)) => view["problem"] = why.as_str().into(),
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
        "fields": Value::from_iter(fields),
        "marker": marker,
    })
}

fn preview(bytes: Option<&[u8]>, bytes_max: usize) -> Option<Value> {
    bytes.map(|bytes| json!({ "size": bytes.len(), "base64": BASE64_STANDARD.encode(bytes.get(..bytes_max).unwrap_or(bytes)) }))
}
