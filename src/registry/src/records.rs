//! The records of `_schemas` (docs/internals/STORAGE_FORMAT.md). Compaction compares keys as bytes, so their spelling matters.

use crate::names::{self, DEFAULT_CONTEXT};
use crate::stored::{Extras, Guid, Reference, StoredSchema};
use corelog_schema::Format;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The number of spellings of a version's key that other registries are known to write. Spelling 0 is ours.
pub const COMMON_SPELLINGS: u8 = 8;

/// What a record is about. Subjects and scopes are qualified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Key {
    Schema(String, i32),
    Config(String),
    Mode(String),
    DeleteSubject(String),
    ClearSubject(String),
    Context(String),
    /// Other registries write it to find the end of the log, and ignore its value. Ours holds [`HighestIds`].
    Noop,
}

/// A key as it is read.
pub struct ParsedKey {
    /// `None` for a type that is only preserved.
    pub key: Option<Key>,
    /// Redpanda's: the offset at which the writer expected the record.
    pub seq: Option<i64>,
}

#[derive(Deserialize)]
struct KeyMembers<'a> {
    keytype: &'a str,
    subject: Option<String>,
    version: Option<i32>,
    context: Option<String>,
    seq: Option<i64>,
}

impl Key {
    pub(crate) fn parse(bytes: &[u8]) -> Result<ParsedKey, String> {
        let KeyMembers { keytype, subject, version, context, seq } =
            serde_json::from_slice(bytes).map_err(|error| format!("its key is malformed: {error}"))?;
        let scope = subject.unwrap_or_default();
        let scope = if scope.starts_with(':') { names::qualify(DEFAULT_CONTEXT, &scope) } else { scope };
        let key = match keytype {
            "SCHEMA" => Some(Self::Schema(scope, version.ok_or("its key has no version")?)),
            "CONFIG" => Some(Self::Config(scope)),
            "MODE" => Some(Self::Mode(scope)),
            "DELETE_SUBJECT" => Some(Self::DeleteSubject(scope)),
            "CLEAR_SUBJECT" => Some(Self::ClearSubject(scope)),
            "CONTEXT" => Some(Self::Context(context.ok_or("its key has no context")?)),
            "NOOP" => scope.is_empty().then_some(Self::Noop),
            "ASSOC" => None,
            _ => return Err("its key has an unknown keytype".into()),
        };
        Ok(ParsedKey { key, seq })
    }

    /// As current releases of Confluent's registry spell it.
    pub fn encode(&self) -> Vec<u8> {
        let of_scope = |keytype: &str, scope: &str| {
            format!(r#"{{"keytype":"{keytype}","subject":{},"magic":0}}"#, json!((!scope.is_empty()).then_some(scope)))
        };
        let text = match self {
            Self::Schema(subject, version) => return schema_key(subject, *version, 0),
            Self::Config(scope) => of_scope("CONFIG", scope),
            Self::Mode(scope) => of_scope("MODE", scope),
            Self::DeleteSubject(subject) => of_scope("DELETE_SUBJECT", subject),
            Self::ClearSubject(scope) => of_scope("CLEAR_SUBJECT", scope),
            Self::Context(name) => {
                format!(r#"{{"keytype":"CONTEXT","tenant":"default","context":{},"magic":0}}"#, json!(name))
            }
            Self::Noop => r#"{"keytype":"NOOP","magic":0}"#.to_owned(),
        };
        text.into_bytes()
    }

    pub fn with(&self, value: &impl Serialize) -> Record {
        Record { key: self.encode(), value: Some(to_json(value)) }
    }
}

/// The key of a version. The bits of `spelling` choose `magic` 0, `keytype` last, and spaces as Python prints them.
pub fn schema_key(subject: &str, version: i32, spelling: u8) -> Vec<u8> {
    let (magic, gap) = (u8::from(spelling & 1 == 0), if spelling & 4 == 0 { "" } else { " " });
    let subject = serde_json::to_string(subject).unwrap_or_default();
    let members = format!(r#""subject":{gap}{subject},{gap}"version":{gap}{version},{gap}"magic":{gap}{magic}"#);
    let text = match spelling & 2 {
        0 => format!(r#"{{"keytype":{gap}"SCHEMA",{gap}{members}}}"#),
        _ => format!(r#"{{{members},{gap}"keytype":{gap}"SCHEMA"}}"#),
    };
    text.into_bytes()
}

/// All that this crate serializes has strings as the keys of its maps, and so cannot fail.
pub fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// A record to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
}

/// The value of a SCHEMA record, as it is read.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaValue {
    pub id: i32,
    pub guid: Option<String>,
    pub schema_type: Option<String>,
    pub references: Option<Vec<Reference>>,
    pub metadata: Option<Value>,
    pub rule_set: Option<Value>,
    pub schema: String,
    pub deleted: Option<bool>,
}

/// A schema or a version, as the value of a SCHEMA record and in responses.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<Guid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<&'static str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub references: Cow<'a, [Reference]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a Value>,
    pub schema: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aliases: Option<&'a [&'a str]>,
}

impl<'a> SchemaView<'a> {
    pub fn of_schema(schema: &'a StoredSchema) -> Self {
        let Extras { references, metadata, rule_set } = schema.extras();
        Self {
            subject: None,
            version: None,
            id: None,
            guid: Some(schema.guid()),
            schema_type: (schema.format != Format::Avro).then(|| schema.schema_type()),
            references: references.into(),
            metadata: metadata.as_ref(),
            rule_set: rule_set.as_ref(),
            schema: schema.text(),
            deleted: None,
            max_id: None,
            aliases: None,
        }
    }

    pub fn of_version(subject: &'a str, version: i32, schema: &'a StoredSchema) -> Self {
        Self { subject: Some(subject), version: Some(version), id: Some(schema.id()), ..Self::of_schema(schema) }
    }

    pub fn with_text(self, schema: &'a str) -> Self {
        Self { schema, ..self }
    }
}

/// The record of a version. It names the guid only where a reader would compute another.
pub fn version_record(subject: &str, version: i32, schema: &StoredSchema, is_deleted: bool) -> Record {
    let guid = Some(schema.guid()).filter(|guid| *guid != schema.extras().guid(schema.text()));
    let value = SchemaView { guid, deleted: Some(is_deleted), ..SchemaView::of_version(subject, version, schema) };
    Key::Schema(subject.to_owned(), version).with(&value)
}

/// The highest id that each context has given. Compaction forgets those of permanently deleted schemas.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HighestIds {
    /// Of this format: 1. Later ones may add members.
    pub version: u32,
    pub highest_ids: BTreeMap<String, i32>,
    /// A deleted context whose place a new one takes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forgotten_context: Option<String>,
}
