//! Keys and values as JSON: by their registered schema, or by the format of an internal topic. Decoding is pure, and
//! belongs on the blocking pool.

use super::text::Needle;
use bytes::Bytes;
use corelog_base::services::BUDGET_KEY;
use corelog_base::state_budget::Budget;
use corelog_base::topic::REMOTE_LOG_METADATA_TOPIC;
use corelog_base::varint;
use corelog_protocol::MessageKind;
use corelog_protocol::coordinator_log::CoordinatorLog;
use corelog_protocol::shape::Shape;
use corelog_record::Record;
use corelog_registry::access::may_read_schema;
use corelog_registry::{Guid, Image, StoredSchema, names};
use corelog_schema::limits::JSON_BYTES_MAX;
use corelog_schema::wire::{self, Framed, SchemaId};
use corelog_schema::{JsonStyle, Schema};
use corelog_server::local::Permissions;
use std::collections::HashMap;
use std::sync::Arc;

/// The parsed schemas that one decoder holds.
const SCHEMAS_MAX: usize = 16;
/// As JSON, a record of an internal topic can take a hundred times its size.
const INTERNAL_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub fn of<'a>(self, record: &Record<'a>) -> Option<&'a [u8]> {
        match self {
            Self::Key => record.key,
            Self::Value => record.value,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The header that can name its schema.
    pub fn schema_header(self) -> &'static str {
        match self {
            Self::Key => wire::KEY_HEADER,
            Self::Value => wire::VALUE_HEADER,
        }
    }
}

/// What is known about the format of a topic's records.
#[derive(Clone, Default)]
pub enum Schemas {
    #[default]
    None,
    Coordinator(CoordinatorLog),
    RemoteLog,
    Registry {
        image: Arc<Image>,
        topic: Arc<str>,
        /// A producer can name any id, and a decoded record shows the names in its schema.
        permissions: Permissions,
        /// For a record while it is decoded.
        memory: Budget,
    },
}

pub struct Decoded {
    pub json: String,
    /// The type of the schema, or the name of an internal record.
    pub format: String,
    pub schema: Option<Arc<StoredSchema>>,
}

/// For the records of one job.
pub struct Decoder<'a> {
    schemas: &'a Schemas,
    known: HashMap<(SchemaId, bool), Known>,
    /// The JSON that schemas have made, which can be a million times the size of its records.
    pub(super) decoded_bytes: usize,
    /// Why a search could not look into the latest record that it failed on.
    pub(super) problem: Option<String>,
}

struct Known {
    stored: Arc<StoredSchema>,
    parsed: Result<Arc<Schema>, String>,
    /// Whether the topic's own subject has it.
    is_of_topic: bool,
    /// The answers of [`Decoder::may_add`], for the few texts of one filter.
    may_add: Vec<(String, bool)>,
}

impl Schemas {
    /// `None` for the topics of applications.
    pub fn of_internal_topic(name: &str) -> Option<Self> {
        CoordinatorLog::of_topic(name)
            .map(Self::Coordinator)
            .or((name == REMOTE_LOG_METADATA_TOPIC).then_some(Self::RemoteLog))
    }

    pub fn decoder(&self) -> Decoder<'_> {
        Decoder { schemas: self, known: HashMap::new(), decoded_bytes: 0, problem: None }
    }
}

impl Decoder<'_> {
    pub fn is_active(&self) -> bool {
        !matches!(self.schemas, Schemas::None)
    }

    /// False if there is certainly nothing to decode. It is asked for every record of a search.
    pub fn applies(&self, record: &Record<'_>) -> bool {
        match self.schemas {
            Schemas::None => false,
            Schemas::Coordinator(_) | Schemas::RemoteLog => true,
            Schemas::Registry { .. } => framed(record, Part::Value).is_some() || framed(record, Part::Key).is_some(),
        }
    }

    /// `None` for null, and for bytes that claim no format.
    pub(super) fn decode(&mut self, record: &Record<'_>, part: Part) -> Option<Result<Decoded, String>> {
        let bytes = part.of(record)?;
        let internal = |(name, json): (&str, String)| Decoded { json, format: name.into(), schema: None };
        match self.schemas {
            Schemas::None => None,
            Schemas::Registry { memory, .. } => self.decode_by_schema(record, part, memory),
            _ if bytes.len() > INTERNAL_BYTES_MAX => Some(Err("it is larger than 1 MiB".into())),
            Schemas::RemoteLog => remote_log_record(bytes).filter(|_| part == Part::Value).map(internal).map(Ok),
            Schemas::Coordinator(log) => {
                let key = log.key(record.key.filter(|key| key.len() <= INTERNAL_BYTES_MAX)?);
                let decoded = if part == Part::Key { key } else { key.and_then(|key| log.value(key.number, bytes)) };
                Some(decoded.map(|it| internal((it.name, it.fields.to_string()))).map_err(|why| why.to_string()))
            }
        }
    }

    /// For a search. A failure is kept as the `problem`.
    pub(super) fn json(&mut self, record: &Record<'_>, part: Part) -> Option<Vec<u8>> {
        Some(self.decode(record, part)?.map_err(|why| self.problem = Some(why)).ok()?.json.into_bytes())
    }

    /// Whether the JSON can contain `word` although the bytes do not. Avro and Protobuf store strings as they are, so a
    /// word that can only be part of a string needs no decoding.
    pub(super) fn may_add(&mut self, record: &Record<'_>, part: Part, word: &Needle) -> bool {
        if !matches!(self.schemas, Schemas::Registry { .. }) {
            return self.is_active();
        }
        let Some(framed) = framed(record, part) else { return false };
        // The attempt to decode reports an unknown schema.
        let Some(known) = self.find(framed.id, part) else { return true };
        if let Some((_, answer)) = known.may_add.iter().find(|(asked, _)| asked == word.text()) {
            return *answer;
        }
        let answer = !known.stored.references().is_empty() || may_generate(known.stored.text(), word);
        known.may_add.push((word.text().into(), answer));
        answer
    }

    fn decode_by_schema(
        &mut self,
        record: &Record<'_>,
        part: Part,
        memory: &Budget,
    ) -> Option<Result<Decoded, String>> {
        let framed = framed(record, part)?;
        // A 64-bit number usually begins with a zero byte too, and its next four bytes can be any schema's id.
        let may_be_number = part.of(record)?.len() == size_of::<i64>() && matches!(framed.id, SchemaId::Id(_));
        let Some(known) = self.find(framed.id, part).filter(|known| known.is_of_topic || !may_be_number) else {
            let why = || Err(format!("schema {} is not registered under a subject that you may read", framed.id));
            return (!may_be_number).then(why);
        };
        let stored = known.stored.clone();
        let decode = |schema: &Arc<Schema>| {
            let _charge = memory.try_charge(schema.decoding_bytes(&framed))?;
            Some(schema.to_json(&framed, JsonStyle::Plain))
        };
        let (json, bytes) = match known.parsed.as_ref().map(decode) {
            Ok(None) => (Err(format!("decoding it takes more memory than the console has; raise {BUDGET_KEY}")), 0),
            Ok(Some(Ok(json))) => {
                let bytes = json.len();
                (Ok(json), bytes)
            }
            Ok(Some(Err(why))) => (Err(why.to_string()), if why.is_limit() { JSON_BYTES_MAX } else { 0 }),
            Err(why) => (Err(why.clone()), 0),
        };
        self.decoded_bytes += bytes;
        let decoded = json.map(|json| Decoded { json, format: stored.schema_type().into(), schema: Some(stored) });
        (decoded.is_ok() || !may_be_number).then_some(decoded)
    }

    fn find(&mut self, id: SchemaId, part: Part) -> Option<&mut Known> {
        let Schemas::Registry { image, topic, permissions, .. } = self.schemas else { return None };
        let key = (id, part == Part::Key);
        if !self.known.contains_key(&key) {
            let subject = || format!("{topic}-{}", part.name());
            let stored = match id {
                SchemaId::Id(id) => {
                    image.find_schema(id, None)?;
                    image.find_schema(id, Some(&subject()))?
                }
                SchemaId::Guid(guid) => image.schema_by_guid(&Guid(guid))?,
            };
            if !may_read_schema(permissions, image, stored) {
                return None;
            }
            if self.known.len() >= SCHEMAS_MAX {
                self.known.clear();
            }
            let (parsed, subject) = (image.parse(stored).map_err(|why| why.to_string()), subject());
            let is_of_topic = image.users(stored).any(|(user, _)| names::split(&user.name).1 == subject);
            self.known.insert(key, Known { stored: stored.clone(), parsed, is_of_topic, may_add: Vec::new() });
        }
        self.known.get_mut(&key)
    }
}

fn framed<'a>(record: &Record<'a>, part: Part) -> Option<Framed<'a>> {
    let bytes = part.of(record)?;
    let name = part.schema_header();
    let header = record.headers.iter().filter(|(key, _)| *key == name.as_bytes()).last();
    wire::split(bytes, header.and_then(|(_, value)| value)).ok()
}

/// Whether decoding by `schema` can write `word` other than by copying it from a string.
pub(super) fn may_generate(schema: &str, word: &Needle) -> bool {
    let is_syntax = |c: char| c.is_control() || "\"\\{}[],:\u{fffd}".contains(c);
    let is_in_number_time_or_uuid = |c: char| c.is_ascii_hexdigit() || "+-.TtZzs ".contains(c);
    word.text().contains(is_syntax)
        || word.text().chars().all(is_in_number_time_or_uuid)
        || word.occurs_in(b"true false null NaN -Infinity")
        || word.may_occur_in(schema.as_bytes())
        // Binary fields are printed in another encoding. The others bring names or text that the schema spells differently.
        || ["bytes", "fixed", "import", "group ", "extend ", "default =", "default="].iter().any(|it| schema.contains(it))
        // A descriptor in base64 hides its names.
        || !schema.contains(['{', '"'])
}

/// The frame has its own version, the record's type and the record's version.
fn remote_log_record(mut bytes: &[u8]) -> Option<(&'static str, String)> {
    let mut number = || {
        let (number, len) = varint::read_u32(bytes).ok()?;
        bytes = bytes.get(len..)?;
        i16::try_from(number).ok()
    };
    let (1, record_type, version) = (number()?, number()?, number()?) else { return None };
    let shape = Shape::of_key(MessageKind::RemoteLog, record_type)?;
    Some((shape.name, shape.read(Bytes::copy_from_slice(bytes), version).ok()?.to_string()))
}
