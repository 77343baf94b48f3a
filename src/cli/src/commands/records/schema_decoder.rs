//! Keys and values in Confluent's wire format, as JSON (`io.confluent.kafka.formatter.SchemaMessageFormatter`).

use crate::client::consumer::ConsumedRecord;
use crate::registry_client::{Definition, RegistryClient, encoded};
use corelog_schema::wire::{self, Framed, FramingError, SchemaId};
use corelog_schema::{JsonStyle, Schema, Strictness};
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

/// The cache starts again when it has this many schemas.
const CACHED_SCHEMAS_MAX: usize = 200;

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// As in properties and subjects.
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The header that may hold the schema id.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => wire::KEY_HEADER,
            Self::Value => wire::VALUE_HEADER,
        }
    }
}

/// Decodes all three formats, whichever a record has.
#[derive(Debug)]
pub struct SchemaDecoder {
    registry: RefCell<RegistryClient>,
    /// By subject too, since contexts count their ids separately.
    schemas: RefCell<HashMap<(String, SchemaId), Rc<Schema>>>,
    style: JsonStyle,
}

impl SchemaDecoder {
    pub fn new(properties: &BTreeMap<String, String>) -> Result<Self, String> {
        let style = match properties.get("json.style").map(|style| style.trim()) {
            None | Some("confluent") => JsonStyle::Confluent,
            Some("plain") => JsonStyle::Plain,
            Some(other) => return Err(format!("json.style must be confluent or plain, not {other}")),
        };
        let registry = RegistryClient::new(properties).map_err(|error| error.to_string())?;
        Ok(Self { registry: RefCell::new(registry), schemas: RefCell::default(), style })
    }

    /// The JSON and the schema's id. `None` for a null, and for a key that has no schema id.
    pub fn decode(&self, record: &ConsumedRecord, part: Part) -> Result<Option<(String, SchemaId)>, String> {
        let failure = |why: &dyn std::fmt::Display| {
            let ConsumedRecord { topic, partition, offset, .. } = record;
            let advice = if part == Part::Key { ". If keys have no schema, set key.deserializer" } else { "" };
            format!("Cannot decode the {} at offset {offset} of {topic}-{partition}: {why}{advice}", part.name())
        };
        let framed = match framed(record, part) {
            Some(Ok(framed)) => framed,
            Some(Err(error)) if part == Part::Value => return Err(failure(&error)),
            _ => return Ok(None),
        };
        let with_id = |why: &dyn std::fmt::Display| failure(&format_args!("schema {}: {why}", framed.id));
        let schema =
            self.schema(format!("{}-{}", record.topic, part.name()), framed.id).map_err(|error| with_id(&error))?;
        Ok(Some((schema.to_json(&framed, self.style).map_err(|error| with_id(&error))?, framed.id)))
    }

    fn schema(&self, subject: String, id: SchemaId) -> Result<Rc<Schema>, Box<dyn std::error::Error>> {
        let (key, mut schemas, mut registry) = ((subject, id), self.schemas.borrow_mut(), self.registry.borrow_mut());
        if let Some(schema) = schemas.get(&key) {
            return Ok(Rc::clone(schema));
        }
        let found = match id {
            SchemaId::Guid(_) => registry.get(&format!("/schemas/guids/{id}"))?,
            // The subject only selects a context, and records may be named by another strategy.
            SchemaId::Id(_) => match registry.find(&format!("/schemas/ids/{id}?subject={}", encoded(&key.0)))? {
                Some(found) => found,
                None => registry.get(&format!("/schemas/ids/{id}"))?,
            },
        };
        let owner = found["subject"].as_str().unwrap_or_default();
        let schema = Rc::new(registry.parse(owner, &Definition::from_json(&found)?, Strictness::Lenient)??);
        if schemas.len() == CACHED_SCHEMAS_MAX {
            schemas.clear();
        }
        schemas.insert(key, Rc::clone(&schema));
        Ok(schema)
    }
}

fn framed(record: &ConsumedRecord, part: Part) -> Option<Result<Framed<'_>, FramingError>> {
    let data = if part == Part::Key { record.key.as_ref() } else { record.value.as_ref() }?;
    let header = record.headers.iter().rfind(|(name, _)| name == part.header()).and_then(|(_, value)| value.as_deref());
    Some(wire::split(data, header))
}
