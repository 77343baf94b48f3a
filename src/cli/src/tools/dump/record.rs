//! One record as a line.

use super::lines::{Field, Lines, int, text};
use super::{Decoder, DumpError, DumpRequest};
use crate::tools::FileError;
use bytes::Bytes;
use corelog_base::java_text;
use corelog_protocol::json::Json;
use corelog_protocol::shape::Shape;
use corelog_record::control::EndTxnMarker;
use corelog_record::header::sequence_plus;
use corelog_record::{BatchHeader, ControlType, Record};
use std::path::Path;

/// Whose clock a batch's timestamps are.
pub fn timestamp_type(header: &BatchHeader) -> &'static str {
    if header.is_log_append_time() { "LogAppendTime" } else { "CreateTime" }
}

/// Prints a record.
pub fn line(
    path: &Path,
    header: &BatchHeader,
    record: &Record<'_>,
    request: &DumpRequest,
    out: &mut Lines<'_>,
) -> Result<(), DumpError> {
    let mut prefix = "| ";
    if request.skip_record_metadata {
        out.begin("record", &[])?;
    } else {
        metadata(path, header, record, out)?;
        prefix = " ";
    }
    if request.print_records && !header.is_control() {
        let offset = header.base_offset().0 + i64::from(record.offset_delta);
        let (key, value) = request.decoder.texts(offset, record).map_err(|why| FileError::new(path, why))?;
        for (name, text) in [("key", key), ("payload", value)] {
            let Some(text) = text else { continue };
            let text = String::from_utf8_lossy(&text);
            // The other decoders give JSON, except for their remarks.
            let is_json =
                || request.decoder != Decoder::Text && serde_json::from_str::<serde_json::Value>(&text).is_ok();
            match out.as_json {
                true if is_json() => write!(out.out, ",\"{name}\":{text}")?,
                true => write!(out.out, ",\"{name}\":{}", Json::Text(text.into_owned()))?,
                false => write!(out.out, "{prefix}{name}: {text}")?,
            }
            prefix = " ";
        }
    }
    Ok(out.end()?)
}

fn metadata(path: &Path, header: &BatchHeader, record: &Record<'_>, out: &mut Lines<'_>) -> Result<(), DumpError> {
    let timestamp = match header.is_log_append_time() {
        true => header.max_timestamp().0,
        false => header.base_timestamp().0.wrapping_add(record.timestamp_delta),
    };
    let sequence = match header.base_sequence() {
        ..0 => -1,
        base => sequence_plus(base, record.offset_delta),
    };
    let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
    let names: Vec<_> = record.headers.iter().map(|(name, _)| java_text::decode(name)).collect();
    let mut fields = vec![
        int("offset", header.base_offset().0 + i64::from(record.offset_delta)),
        int(timestamp_type(header), timestamp),
        int("keySize", size(record.key)),
        int("valueSize", size(record.value)),
        int("sequence", sequence),
    ];
    let control = header.is_control().then(|| control(record)).transpose().map_err(|why| FileError::new(path, why))?;
    let (control_text, control_fields) = control.unwrap_or_default();
    if out.as_json {
        fields.push(("headerKeys", Json::Array(names.into_iter().map(Json::Text).collect())));
        return Ok(out.begin("record", &[fields, control_fields].concat())?);
    }
    write!(out.out, "| ")?;
    out.begin("record", &fields)?;
    Ok(write!(out.out, " headerKeys: [{}]{control_text}", names.join(","))?)
}

/// The content of a control record, as text and as JSON fields.
fn control(record: &Record<'_>) -> Result<(String, Vec<Field>), String> {
    let key = record.key.unwrap_or_default();
    let Some(kind) = ControlType::of_key(key) else {
        let id = key.get(2..4).and_then(|b| b.try_into().ok()).map_or(-1, i16::from_be_bytes);
        return Ok((format!(" controlType: UNKNOWN({id})"), vec![int("controlType", id)]));
    };
    let (name, shape) = match kind {
        ControlType::Abort | ControlType::Commit => {
            let marker = EndTxnMarker::of(record).ok_or("malformed transaction marker")?;
            let kind = if marker.commit { "COMMIT" } else { "ABORT" };
            let fields = vec![text("endTxnMarker", kind), int("coordinatorEpoch", marker.coordinator_epoch)];
            return Ok((format!(" endTxnMarker: {kind} coordinatorEpoch: {}", marker.coordinator_epoch), fields));
        }
        ControlType::LeaderChange => ("LeaderChange:", "LeaderChangeMessage"),
        ControlType::SnapshotHeader => ("SnapshotHeader", "SnapshotHeaderRecord"),
        ControlType::SnapshotFooter => ("SnapshotFooter", "SnapshotFooterRecord"),
        ControlType::KRaftVersion => ("KRaftVersion", "KRaftVersionRecord"),
        ControlType::KRaftVoters => ("KRaftVoters", "VotersRecord"),
    };
    let json = versioned(shape, record.value.unwrap_or_default())?;
    Ok((format!(" {name} {json}"), vec![(name.trim_end_matches(':'), json)]))
}

/// Records that carry their version as their first field.
fn versioned(name: &'static str, value: &[u8]) -> Result<Json, String> {
    let version = value.get(..2).and_then(|b| b.try_into().ok()).map(i16::from_be_bytes);
    let version = version.ok_or_else(|| format!("truncated {name}"))?;
    let shape = Shape::named(name).ok_or_else(|| format!("unknown record type {name}"))?;
    shape.read(Bytes::copy_from_slice(value), version).map_err(|e| format!("{name}: {e}"))
}
