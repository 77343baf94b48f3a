//! A registered schema, as it is kept: unparsed.

use crate::annotations::{self, value_bytes};
use corelog_schema::Format;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;
use std::fmt;
use std::sync::atomic::AtomicU32;

/// A version of another subject that a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// An Avro full name, a Protobuf import or a JSON `$ref`.
    pub name: String,
    /// Unless it is qualified, it is in the context of the schema.
    pub subject: String,
    /// In a request, -1 is the latest.
    pub version: i32,
}

/// The MD5 of a schema's content, which is the same in every registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// Reads the form of a UUID.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.replace('-', "");
        let is_hex = digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        u128::from_str_radix(&digits, 16).ok().filter(|_| is_hex).map(|number| Self(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

impl Serialize for Guid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// What most schemas do not have.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Extras {
    pub references: Vec<Reference>,
    pub metadata: Option<Value>,
    pub rule_set: Option<Value>,
}

impl Extras {
    pub fn has_annotations_of(&self, other: &Self) -> bool {
        annotations::are_equal(self.metadata.as_ref(), other.metadata.as_ref())
            && annotations::are_equal(self.rule_set.as_ref(), other.rule_set.as_ref())
    }

    /// The guid of a schema with this text.
    pub fn guid(&self, text: &str) -> Guid {
        let mut md5 = Md5::new();
        let update = &mut |bytes: &[u8]| md5.update(bytes);
        update(text.as_bytes());
        for Reference { name, subject, version } in &self.references {
            [name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()].into_iter().for_each(&mut *update);
        }
        if let Some(metadata) = &self.metadata {
            update(&[1]);
            annotations::hash_metadata(metadata, update);
        }
        if let Some(rule_set) = &self.rule_set {
            update(&[1]);
            annotations::hash_rule_set(rule_set, update);
        }
        Guid(md5.finalize().into())
    }
}

/// An id within its context, which the image has numbered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SchemaKey {
    pub context: u32,
    pub id: i32,
}

/// The content of one id. Versions of several subjects may share it.
#[derive(Debug)]
pub struct StoredSchema {
    pub(crate) key: SchemaKey,
    pub(crate) format: Format,
    /// A hash of the parsed schema's identity, or 0 before it was first needed.
    pub(crate) fingerprint: AtomicU32,
    guid: Guid,
    text: Box<str>,
    extras: Option<Box<Extras>>,
}

impl StoredSchema {
    /// `guid` is that of the record, if it has one.
    pub(crate) fn new(key: SchemaKey, format: Format, text: String, extras: Extras, guid: Option<Guid>) -> Self {
        let guid = guid.unwrap_or_else(|| extras.guid(&text));
        let extras = (extras != Extras::default()).then(|| Box::new(extras));
        Self { key, format, fingerprint: AtomicU32::new(0), guid, text: text.into(), extras }
    }

    /// Its id in its context.
    pub fn id(&self) -> i32 {
        self.key.id
    }

    /// Its guid.
    pub fn guid(&self) -> Guid {
        self.guid
    }

    /// `AVRO`, `PROTOBUF` or `JSON`.
    pub fn schema_type(&self) -> &'static str {
        self.format.name()
    }

    /// The text, exactly as in `_schemas`.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The direct references.
    pub fn references(&self) -> &[Reference] {
        &self.extras().references
    }

    /// `tags`, `properties` and `sensitive`.
    pub fn metadata(&self) -> Option<&Value> {
        self.extras().metadata.as_ref()
    }

    /// The rules for clients.
    pub fn rule_set(&self) -> Option<&Value> {
        self.extras().rule_set.as_ref()
    }

    pub(crate) fn extras(&self) -> &Extras {
        static NONE: Extras = Extras { references: Vec::new(), metadata: None, rule_set: None };
        self.extras.as_deref().unwrap_or(&NONE)
    }

    /// An estimate of its memory, with its entries in the image's indexes.
    pub(crate) fn bytes(&self) -> usize {
        let references = self.references().iter().map(|it| 160 + it.name.len() + 2 * it.subject.len());
        let annotations = self.metadata().into_iter().chain(self.rule_set()).map(value_bytes);
        160 + self.text.len() + references.chain(annotations).sum::<usize>()
    }
}
