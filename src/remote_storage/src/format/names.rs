//! The keys of objects, and the CustomMetadata that can record them.

use crate::config::CustomField;
use crate::error::{Result, StorageError};
use crate::segment::RemoteSegment;
use bytes::Bytes;
use corelog_base::{Offset, TopicIdPartition, Uuid, varint};

pub(crate) const LOG: &str = "log";
pub(crate) const INDEXES: &str = "indexes";
pub(crate) const MANIFEST: &str = "rsm-manifest";
/// The characters of an id in base64url.
const ID_LEN: usize = 22;

/// What the keys of a segment's objects have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentKey {
    prefix: String,
    name: String,
}

impl SegmentKey {
    /// The segment's CustomMetadata overrides the configured `prefix`.
    pub fn new(prefix: &str, segment: &RemoteSegment) -> Result<Self> {
        let directory = partition_directory(&segment.topic, segment.partition);
        let name = format!("{directory}/{:020}-{}", segment.start_offset.0, segment.id);
        let mut key = Self { prefix: prefix.to_owned(), name };
        if let Some(custom) = segment.custom_metadata.as_deref().filter(|custom| !custom.is_empty()) {
            key.apply(custom).ok_or_else(|| StorageError::corrupt(format!("Invalid CustomMetadata of {segment}")))?;
        }
        Ok(key)
    }

    pub fn object(&self, suffix: &str) -> String {
        format!("{}{}.{suffix}", self.prefix, self.name)
    }

    fn apply(&mut self, mut custom: &[u8]) -> Option<()> {
        for _ in 0..take_varint(&mut custom)? {
            let (tag, len) = (take_varint(&mut custom)?, take_varint(&mut custom)?);
            let value = custom.split_off(..len)?;
            if tag == CustomField::ObjectPrefix as usize {
                self.prefix = compact_string(value)?;
            } else if tag == CustomField::ObjectKey as usize {
                self.name = compact_string(value)?;
            }
        }
        Some(())
    }

    /// A section of tagged fields, or `None` without fields.
    pub fn custom_metadata(&self, fields: &[CustomField], stored_bytes: u64) -> Option<Bytes> {
        let mut out = Vec::new();
        varint::put_u32(&mut out, fields.len() as u32);
        for field in fields {
            let mut value = Vec::new();
            match field {
                CustomField::RemoteSize => varint::put_i64(&mut value, stored_bytes as i64),
                CustomField::ObjectPrefix => put_compact_string(&mut value, &self.prefix),
                CustomField::ObjectKey => put_compact_string(&mut value, &self.name),
            }
            varint::put_u32(&mut out, *field as u32);
            varint::put_u32(&mut out, value.len() as u32);
            out.extend(value);
        }
        (!fields.is_empty()).then(|| out.into())
    }
}

fn take_varint(bytes: &mut &[u8]) -> Option<usize> {
    let (value, len) = varint::read_u32(bytes).ok()?;
    *bytes = &bytes[len..];
    Some(value as usize)
}

fn compact_string(mut bytes: &[u8]) -> Option<String> {
    let len = take_varint(&mut bytes)?.checked_sub(1)?;
    String::from_utf8(bytes.get(..len)?.to_vec()).ok()
}

fn put_compact_string(out: &mut Vec<u8>, text: &str) {
    varint::put_u32(out, text.len() as u32 + 1);
    out.extend(text.as_bytes());
}

pub(crate) fn partition_directory(topic: &str, partition: TopicIdPartition) -> String {
    format!("{topic}-{}/{}", partition.topic_id, partition.partition)
}

/// The name and id in `{topic}-{topic id}`. Both may contain dashes.
pub(crate) fn parse_topic_directory(name: &str) -> Option<(&str, Uuid)> {
    let (topic, id) = name.split_at_checked(name.len().checked_sub(ID_LEN)?)?;
    let topic = topic.strip_suffix('-').filter(|topic| corelog_base::topic::validate_topic_name(topic).is_ok())?;
    Some((topic, Uuid::parse(id)?))
}

/// The start offset and segment id in the last part of an object's key.
pub(crate) fn parse_object_name(name: &str) -> Option<(Offset, Uuid)> {
    let (offset, rest) = name.split_once('-').filter(|(offset, _)| offset.len() == 20)?;
    let (id, _) = rest.split_once('.').filter(|(_, suffix)| [LOG, INDEXES, MANIFEST].contains(suffix))?;
    Some((Offset(offset.parse().ok()?), Uuid::parse(id)?))
}
