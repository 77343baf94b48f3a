//! Lines of JSON as keys and values in Confluent's wire format (`io.confluent.kafka.formatter.SchemaMessageReader`).

use crate::client::producer::NewRecord;
use crate::commands::ToolError;
use crate::commands::connect::Properties;
use crate::commands::records::schema_decoder::Part;
use crate::commands::records::settings::Settings;
use crate::registry_client::{Definition, RegistryClient, SchemaReference, encoded};
use corelog_schema::wire::SchemaId;
use corelog_schema::{Format, Schema, Strictness};
use serde_json::Value;
use std::path::Path;

/// Confluent's line readers.
pub const READERS: [(&str, Format); 3] = [
    ("io.confluent.kafka.formatter.AvroMessageReader", Format::Avro),
    ("io.confluent.kafka.formatter.protobuf.ProtobufMessageReader", Format::Protobuf),
    ("io.confluent.kafka.formatter.json.JsonSchemaMessageReader", Format::Json),
];

pub struct SchemaEncoder {
    registry: RegistryClient,
    key: KeyEncoding,
    value: PartEncoder,
}

enum KeyEncoding {
    Text,
    /// Big-endian, in so many bytes.
    Integer(usize),
    Schema(Box<PartEncoder>),
}

struct PartEncoder {
    part: Part,
    subject: String,
    definition: Definition,
    schema: Schema,
    /// A Protobuf message other than the first.
    message: Option<String>,
    /// `None` until the first valid record, so that a run with a mistake registers nothing.
    id: Option<SchemaId>,
    registers: bool,
    normalizes: bool,
    id_in_header: bool,
}

impl SchemaEncoder {
    /// `format` is that of Confluent's reader, if one was named.
    pub fn new(topic: &str, format: Option<Format>, properties: &Properties) -> Result<Self, ToolError> {
        let mut registry = RegistryClient::new(properties)?;
        let settings = Settings { properties };
        let has_key_schema = format.is_some() || properties.keys().any(|key| key.starts_with("key.schema"));
        let mut part = |part| PartEncoder::new(&PartSettings { part, properties }, topic, format, &mut registry);
        let key = match properties.get("key.serializer").map(|class| class.trim()) {
            _ if !settings.flag("parse.key", false)? => KeyEncoding::Text,
            Some(class) => match class.strip_prefix("org.apache.kafka.common.serialization.") {
                Some("StringSerializer") => KeyEncoding::Text,
                Some("ShortSerializer") => KeyEncoding::Integer(2),
                Some("IntegerSerializer") => KeyEncoding::Integer(4),
                Some("LongSerializer") => KeyEncoding::Integer(8),
                _ => {
                    return Err(ToolError::Usage(format!(
                        "key.serializer={class} cannot be loaded without a JVM; Kafka's String, Short, Integer and \
                         Long serializers can"
                    )));
                }
            },
            None if has_key_schema => KeyEncoding::Schema(Box::new(part(Part::Key)?)),
            None => KeyEncoding::Text,
        };
        let value = part(Part::Value)?;
        Ok(Self { registry, key, value })
    }

    /// Replaces the texts of a line's key and value.
    pub fn encode(&mut self, mut record: NewRecord) -> Result<NewRecord, String> {
        let text = |bytes: Option<Vec<u8>>| bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        if let Some(value) = text(record.value.take()) {
            record.value = Some(self.value.encode(&value, &mut record, &mut self.registry)?);
        }
        if let Some(key) = text(record.key.take()) {
            record.key = Some(match &mut self.key {
                KeyEncoding::Text => key.into_bytes(),
                KeyEncoding::Integer(len) => {
                    integer(&key, *len).ok_or(format!("the key is not an integer of {len} bytes"))?
                }
                KeyEncoding::Schema(encoder) => encoder.encode(&key, &mut record, &mut self.registry)?,
            });
        }
        Ok(record)
    }
}

fn integer(text: &str, len: usize) -> Option<Vec<u8>> {
    let number: i64 = text.trim().parse().ok()?;
    matches!(number >> (8 * len - 1), 0 | -1).then(|| number.to_be_bytes()[8 - len..].to_vec())
}

/// The properties that start with `key.` or `value.`.
struct PartSettings<'a> {
    part: Part,
    properties: &'a Properties,
}

impl PartSettings<'_> {
    fn text(&self, suffix: &str) -> Option<&str> {
        self.properties.get(&format!("{}.{suffix}", self.part.name())).map(|value| value.trim())
    }

    fn wrong(&self, suffix: &str, why: impl std::fmt::Display) -> ToolError {
        ToolError::Failed(format!("{}.{suffix}: {why}", self.part.name()))
    }

    fn json(&self, suffix: &str) -> Result<Value, ToolError> {
        self.text(suffix).map_or(Ok(Value::Null), serde_json::from_str).map_err(|error| self.wrong(suffix, error))
    }

    /// The schema that the properties give or name.
    fn definition(
        &self,
        format: Option<Format>,
        registry: &mut RegistryClient,
    ) -> Result<Option<Definition>, ToolError> {
        if let Some(id) = self.text("schema.id") {
            let id: i32 = id.parse().map_err(|_| self.wrong("schema.id", "it must be a number"))?;
            return Ok(Some(Definition::from_json(&registry.get(&format!("/schemas/ids/{id}"))?)?));
        }
        let text = match (self.text("schema"), self.text("schema.file")) {
            (Some(text), _) => text.to_owned(),
            (None, Some(file)) => Definition::read_file(Path::new(file))?,
            (None, None) => return Ok(None),
        };
        let format = format.or_else(|| Format::from_name(self.text("schema.type")?));
        let format = format.ok_or_else(|| self.wrong("schema.type", "set it to AVRO, PROTOBUF or JSON"))?;
        let references = SchemaReference::list(&self.json("refs")?)
            .ok_or_else(|| self.wrong("refs", "it must be an array of objects with name, subject and version"))?;
        Ok(Some(Definition {
            format,
            text,
            references,
            metadata: self.json("metadata")?,
            rule_set: self.json("rule.set")?,
        }))
    }

    fn subject(&self, topic: &str, record_name: Option<String>) -> Result<String, ToolError> {
        const KEY: &str = "subject.name.strategy";
        match (self.text(KEY).and_then(|class| class.rsplit('.').next()), record_name) {
            (None | Some("TopicNameStrategy"), _) => Ok(format!("{topic}-{}", self.part.name())),
            (Some("RecordNameStrategy"), Some(name)) => Ok(name),
            (Some("TopicRecordNameStrategy"), Some(name)) => Ok(format!("{topic}-{name}")),
            (Some("RecordNameStrategy" | "TopicRecordNameStrategy"), None) => {
                Err(self.wrong(KEY, "it needs a schema with a name or title"))
            }
            _ => Err(self.wrong(KEY, "it must be TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy")),
        }
    }

    /// The full name of the record or message that is written.
    fn record_name(&self, schema: &Schema) -> Option<String> {
        let wanted = self.text("schema.full.name");
        let is_wanted = |name: &String| wanted.is_none_or(|wanted| format!(".{name}").ends_with(&format!(".{wanted}")));
        schema.record_names().into_iter().find(is_wanted)
    }
}

impl PartEncoder {
    fn new(
        own: &PartSettings<'_>,
        topic: &str,
        format: Option<Format>,
        registry: &mut RegistryClient,
    ) -> Result<Self, ToolError> {
        let settings = Settings { properties: own.properties };
        let registers = settings.flag("auto.register", settings.flag("auto.register.schemas", true)?)?;
        let parse = |registry: &mut RegistryClient, subject: &str, definition: &Definition| {
            registry.parse(subject, definition, Strictness::Lenient)?.map_err(|error| own.wrong("schema", error))
        };
        let given = match own.definition(format, registry)? {
            Some(definition) => Some((parse(registry, "", &definition)?, definition)),
            None => None,
        };
        let subject = own.subject(topic, given.as_ref().and_then(|(schema, _)| own.record_name(schema)))?;
        let uses_latest = !registers && settings.flag("use.latest.version", false)?;
        let (schema, definition, latest) = match given.filter(|_| !uses_latest) {
            Some((schema, definition)) => (schema, definition, None),
            None => {
                let latest =
                    registry.find(&format!("/subjects/{}/versions/latest", encoded(&subject)))?.ok_or_else(|| {
                        let part = own.part.name();
                        ToolError::Failed(format!(
                            "The subject {subject} has no schema. Give one in {part}.schema, {part}.schema.file or \
                         {part}.schema.id{}",
                            if own.part == Part::Key { ", or set key.serializer" } else { "" }
                        ))
                    })?;
                let definition = Definition::from_json(&latest)?;
                (parse(registry, &subject, &definition)?, definition, Some(latest))
            }
        };
        let mut encoder = Self {
            part: own.part,
            subject,
            definition,
            schema,
            message: own.text("schema.full.name").map(str::to_owned),
            id: None,
            registers,
            normalizes: settings.flag("normalize.schemas", false)?,
            id_in_header: own
                .text("schema.id.serializer")
                .is_some_and(|class| class.ends_with("HeaderSchemaIdSerializer")),
        };
        encoder.id = latest.map(|latest| encoder.id_of(&latest)).transpose().map_err(ToolError::Failed)?;
        Ok(encoder)
    }

    /// Adds the header to `record`, if the id goes there.
    fn encode(&mut self, json: &str, record: &mut NewRecord, registry: &mut RegistryClient) -> Result<Vec<u8>, String> {
        let payload = self.schema.encode(json, self.message.as_deref());
        let payload = payload.map_err(|error| format!("the {} does not fit its schema: {error}", self.part.name()))?;
        let id = match self.id {
            Some(id) => id,
            None => *self.id.insert(self.resolve(registry)?),
        };
        if !self.id_in_header {
            return Ok(payload.with_prefix(id));
        }
        let (header, data) = payload.with_header(id);
        record.headers.push((self.part.header().to_owned(), Some(header)));
        Ok(data)
    }

    fn resolve(&self, registry: &mut RegistryClient) -> Result<SchemaId, String> {
        let call = if self.registers { RegistryClient::register } else { RegistryClient::look_up };
        let found = call(registry, &self.subject, &self.definition, self.normalizes);
        self.id_of(&found.map_err(|error| format!("subject {}: {error}", self.subject))?)
    }

    fn id_of(&self, version: &Value) -> Result<SchemaId, String> {
        // Without the rules, a field that should be encrypted would be written in the clear.
        let mut rules = ["domainRules", "encodingRules"].into_iter().flat_map(|kind| {
            [&version["ruleSet"], &self.definition.rule_set]
                .into_iter()
                .filter_map(move |set| set[kind].as_array())
                .flatten()
        });
        if let Some(rule) = rules.find(|rule| rule["disabled"] != true && rule["mode"] != "READ") {
            return Err(format!(
                "the schema of {} has the rule {}, which this tool cannot execute",
                self.subject, rule["name"]
            ));
        }
        let guid = || u128::from_str_radix(&version["guid"].as_str()?.replace('-', ""), 16).ok();
        match self.id_in_header {
            true => guid().map(|guid| SchemaId::Guid(guid.to_be_bytes())),
            false => version["id"].as_i64().and_then(|id| id.try_into().ok()).map(SchemaId::Id),
        }
        .ok_or_else(|| format!("the registry's answer has no {}", if self.id_in_header { "guid" } else { "id" }))
    }
}
