//! How records are printed: Kafka's formatters, by the names of their classes.

use super::consumer_arguments::ConsumerArguments;
use super::deserializer::Deserializer;
use super::schema_decoder::{Part, SchemaDecoder};
use crate::client::consumer::ConsumedRecord;
use crate::commands::ToolError;
use crate::commands::connect::{Properties, refuse_if};
use crate::commands::print::text;
use crate::tools::dump::Decoder;
use bytes::Bytes;
use corelog_protocol::MessageKind;
use corelog_protocol::json::Json;
use corelog_schema::wire::SchemaId;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Write};

/// Confluent's formatters. Here each reads all three formats.
pub const SCHEMA_FORMATTERS: [&str; 3] = [
    "io.confluent.kafka.formatter.AvroMessageFormatter",
    "io.confluent.kafka.formatter.protobuf.ProtobufMessageFormatter",
    "io.confluent.kafka.formatter.json.JsonSchemaMessageFormatter",
];

/// A formatter.
#[derive(Debug)]
pub enum Formatter {
    /// `DefaultMessageFormatter`, `LoggingMessageFormatter`.
    Default(Box<Layout>),
    /// `NoOpMessageFormatter`.
    Nothing,
    /// Records of coordinators, of these types; all when none is named.
    Coordinator(Decoder, &'static [i16]),
    /// A line of JSON a record.
    Json,
    /// The same, with decoded keys and values.
    DecodedJson(Box<Layout>),
}

/// What of a record is printed.
#[derive(Debug)]
pub struct Layout {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key_deserializer: Deserializer,
    value_deserializer: Deserializer,
    headers_deserializer: Deserializer,
    schemas: Option<Schemas>,
}

/// How keys and values with a schema are printed.
#[derive(Debug)]
struct Schemas {
    decoder: SchemaDecoder,
    /// Those without a deserializer of Kafka's.
    parts: Vec<Part>,
    /// Between the JSON and its schema id, if ids are printed.
    id_separator: Option<String>,
}

/// Why a record cannot be printed; the output's own errors stand outside.
type Printed = io::Result<Result<(), String>>;

impl Formatter {
    /// What the command line asks for.
    ///
    /// # Errors
    /// A class that only a JVM can load.
    pub fn of(arguments: &ConsumerArguments) -> Result<Self, ToolError> {
        let is_confluent = arguments.formatter.as_deref().is_some_and(|class| SCHEMA_FORMATTERS.contains(&class));
        if is_confluent || arguments.schema_registry.is_some() && arguments.formatter.is_none() {
            let layout = Layout::with_schemas(arguments.formatting()?, arguments.properties()?);
            let layout = Box::new(layout.map_err(ToolError::Usage)?);
            return Ok(if arguments.connect.json() { Self::DecodedJson(layout) } else { Self::Default(layout) });
        }
        refuse_if(arguments.schema_registry.is_some(), "--schema-registry cannot be used with this --formatter")?;
        if arguments.connect.json() {
            return Ok(Self::Json);
        }
        let class = arguments.formatter.as_deref().unwrap_or("org.apache.kafka.tools.consumer.DefaultMessageFormatter");
        // Before Kafka 4 they stood elsewhere.
        let name = class.rsplit(['.', '$']).next().unwrap_or_default();
        let ours = class.starts_with("org.apache.kafka.") || class.starts_with("kafka.");
        Ok(match name {
            "DefaultMessageFormatter" | "LoggingMessageFormatter" if ours => {
                let layout = Layout::of(&arguments.formatting()?).map_err(ToolError::Usage)?;
                Self::Default(Box::new(layout))
            }
            "NoOpMessageFormatter" if ours => Self::Nothing,
            "OffsetsMessageFormatter" if ours => Self::Coordinator(Decoder::Offsets, &[0, 1]),
            "GroupMetadataMessageFormatter" if ours => Self::Coordinator(Decoder::Offsets, &[2]),
            "ShareGroupMessageFormatter" if ours => Self::Coordinator(Decoder::Offsets, &[10, 11, 12, 13, 14, 15]),
            "TransactionLogMessageFormatter" if ours => Self::Coordinator(Decoder::Transactions, &[]),
            "ShareGroupStateMessageFormatter" if ours => Self::Coordinator(Decoder::ShareGroups, &[]),
            _ => {
                let why =
                    format!("{class} cannot be loaded without a JVM; only Kafka's built-in formatters are supported");
                return Err(ToolError::Usage(why));
            }
        })
    }

    /// Prints a record.
    ///
    /// # Errors
    /// Of the output; inside, why this record cannot be printed.
    pub fn print(&self, record: &ConsumedRecord, out: &mut dyn Write) -> Printed {
        match self {
            Self::Default(layout) => layout.print(record, out),
            Self::Nothing => Ok(Ok(())),
            Self::Coordinator(decoder, types) => match coordinator(*decoder, types, record) {
                Ok(Some(json)) => write!(out, "{json}").map(Ok),
                Ok(None) => Ok(Ok(())),
                Err(why) => Ok(Err(format!("Could not read record at offset {} due to: {why}", record.offset))),
            },
            Self::Json => writeln!(out, "{}", item(record)).map(Ok),
            Self::DecodedJson(layout) => match layout.decoded_item(record) {
                Ok(line) => writeln!(out, "{line}").map(Ok),
                Err(why) => Ok(Err(why)),
            },
        }
    }
}

impl Layout {
    fn of(properties: &BTreeMap<String, String>) -> Result<Self, String> {
        let flag = |key: &str, default: bool| {
            properties.get(key).map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
        };
        let text = |key: &str, default: &str| properties.get(key).map_or(default, String::as_str).to_owned();
        let class = |key: &str| match properties.get(key) {
            Some(class) => Deserializer::named(class),
            None => Ok(Deserializer::Raw),
        };
        Ok(Self {
            timestamp: flag("print.timestamp", false),
            partition: flag("print.partition", false),
            offset: flag("print.offset", false),
            delivery: flag("print.delivery", false),
            epoch: flag("print.epoch", false),
            headers: flag("print.headers", false),
            key: flag("print.key", false),
            value: flag("print.value", true),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            key_deserializer: class("key.deserializer")?,
            value_deserializer: class("value.deserializer")?,
            headers_deserializer: class("headers.deserializer")?,
            schemas: None,
        })
    }

    /// The registry's URL and credentials may also be among the consumer's properties.
    fn with_schemas(mut properties: Properties, mut of_consumer: Properties) -> Result<Self, String> {
        properties.retain(|key, class| {
            !(key.ends_with(".deserializer") && class.starts_with("io.confluent.kafka.serializers."))
        });
        let has_schema = |part: &Part| !properties.contains_key(&format!("{}.deserializer", part.name()));
        let prints_ids =
            properties.get("print.schema.ids").is_some_and(|flag| flag.trim().eq_ignore_ascii_case("true"));
        of_consumer.extend(properties.clone());
        let schemas = Schemas {
            decoder: SchemaDecoder::new(&of_consumer)?,
            parts: [Part::Key, Part::Value].into_iter().filter(has_schema).collect(),
            id_separator: prints_ids
                .then(|| properties.get("schema.id.separator").map_or("\t", String::as_str).to_owned()),
        };
        Ok(Self { schemas: Some(schemas), ..Self::of(&properties)? })
    }

    fn schemas_for(&self, part: Part) -> Option<&Schemas> {
        self.schemas.as_ref().filter(|schemas| schemas.parts.contains(&part))
    }

    /// The column of the key or the value.
    fn part<'a>(&'a self, record: &'a ConsumedRecord, part: Part) -> Result<Cow<'a, [u8]>, String> {
        let (deserializer, bytes) = match part {
            Part::Key => (self.key_deserializer, record.key.as_ref()),
            Part::Value => (self.value_deserializer, record.value.as_ref()),
        };
        let Some(schemas) = self.schemas_for(part) else {
            // Confluent's formatters do not pass the literal for null to a deserializer.
            return self
                .read(if self.schemas.is_some() && bytes.is_none() { Deserializer::Raw } else { deserializer }, bytes);
        };
        let (mut column, id) = match schemas.decoder.decode(record, part)? {
            Some((json, id)) => (json.into_bytes(), id.to_string()),
            None => (self.read(deserializer, bytes)?.into_owned(), self.null_literal.clone()),
        };
        if let Some(separator) = &schemas.id_separator {
            column.extend(separator.bytes().chain(id.bytes()));
        }
        Ok(Cow::Owned(column))
    }

    /// Like [`item`], with JSON in place of what has a schema.
    fn decoded_item(&self, record: &ConsumedRecord) -> Result<String, String> {
        let Json::Object(mut members) = item(record) else { return Ok(String::new()) };
        let mut decoded = String::new();
        for (part, id_name) in [(Part::Key, "keySchemaId"), (Part::Value, "valueSchemaId")] {
            let Some(schemas) = self.schemas_for(part) else { continue };
            let Some((json, id)) = schemas.decoder.decode(record, part)? else { continue };
            members.retain(|(name, _)| *name != part.name());
            members.push((
                id_name,
                if let SchemaId::Id(id) = id { Json::Int(id.into()) } else { Json::Text(id.to_string()) },
            ));
            decoded += &format!(",\"{}\":{json}", part.name());
        }
        let mut line = Json::Object(members).to_string();
        line.insert_str(line.len() - 1, &decoded);
        Ok(line)
    }

    fn read<'a>(&'a self, deserializer: Deserializer, bytes: Option<&'a Bytes>) -> Result<Cow<'a, [u8]>, String> {
        // Kafka reads the literal for null by the same deserializer.
        deserializer.text(bytes.map_or(self.null_literal.as_bytes(), |bytes| bytes))
    }

    /// The columns, each as bytes.
    fn columns<'a>(&'a self, record: &'a ConsumedRecord) -> Result<Vec<Cow<'a, [u8]>>, String> {
        let text = |text: String| Cow::Owned(text.into_bytes());
        let mut columns: Vec<Cow<'_, [u8]>> = Vec::new();
        if self.timestamp {
            let kind = if record.log_append_time { "LogAppendTime" } else { "CreateTime" };
            columns.push(text(format!("{kind}:{}", record.timestamp)));
        }
        if self.partition {
            columns.push(text(format!("Partition:{}", record.partition)));
        }
        if self.offset {
            columns.push(text(format!("Offset:{}", record.offset)));
        }
        if self.delivery {
            let count = record.delivery_count.map_or("NOT_PRESENT".to_owned(), |count| count.to_string());
            columns.push(text(format!("Delivery:{count}")));
        }
        // Kafka's console consumers do not pass the epoch to their formatter.
        if self.epoch {
            columns.push(Cow::Borrowed(b"Epoch:NOT_PRESENT"));
        }
        if self.headers {
            columns.push(self.headers(record)?);
        }
        if self.key {
            columns.push(self.part(record, Part::Key)?);
        }
        if self.value {
            columns.push(self.part(record, Part::Value)?);
        }
        Ok(columns)
    }

    fn headers(&self, record: &ConsumedRecord) -> Result<Cow<'_, [u8]>, String> {
        if record.headers.is_empty() {
            return Ok(Cow::Borrowed(b"NO_HEADERS"));
        }
        let mut all = Vec::new();
        for (at, (name, value)) in record.headers.iter().enumerate() {
            if at > 0 {
                all.extend_from_slice(self.headers_separator.as_bytes());
            }
            all.extend_from_slice(name.as_bytes());
            all.push(b':');
            all.extend_from_slice(&self.read(self.headers_deserializer, value.as_ref())?);
        }
        Ok(Cow::Owned(all))
    }

    fn print(&self, record: &ConsumedRecord, out: &mut dyn Write) -> Printed {
        let columns = match self.columns(record) {
            Ok(columns) => columns,
            Err(why) => return Ok(Err(why)),
        };
        for (at, column) in columns.iter().enumerate() {
            if at > 0 {
                out.write_all(self.key_separator.as_bytes())?;
            }
            out.write_all(column)?;
        }
        if !columns.is_empty() {
            out.write_all(self.line_separator.as_bytes())?;
        }
        Ok(Ok(()))
    }
}

/// A coordinator's record as JSON; none for a type that is not asked for or not known.
fn coordinator(decoder: Decoder, types: &[i16], record: &ConsumedRecord) -> Result<Option<Json>, String> {
    let Some(key) = &record.key else { return Ok(None) };
    let prefixed = |bytes: &Bytes| match bytes.split_first_chunk::<2>() {
        Some((number, _)) => Ok((i16::from_be_bytes(*number), bytes.slice(2..))),
        None => Err("a record that is too short".to_owned()),
    };
    let (kind, data) = prefixed(key)?;
    if !types.is_empty() && !types.contains(&kind) {
        return Ok(None);
    }
    let Some(shape) = decoder.shape(MessageKind::CoordinatorKey, kind) else { return Ok(None) };
    let data = shape.read(data, 0).map_err(|e| e.to_string())?;
    let key = Json::Object(vec![("type", Json::Int(kind.into())), ("data", data)]);
    let value = match &record.value {
        None => Json::Null,
        Some(value) => {
            let (version, data) = prefixed(value)?;
            let Some(shape) = decoder.shape(MessageKind::CoordinatorValue, kind) else { return Ok(None) };
            let data = shape.read(data, version).map_err(|e| e.to_string())?;
            Json::Object(vec![("version", Json::Int(version.into())), ("data", data)])
        }
    };
    Ok(Some(Json::Object(vec![("key", key), ("value", value)])))
}

/// Bytes as text where they are that, else as base64 under another name.
fn plain(bytes: Option<&Bytes>) -> Json {
    match bytes.map(|bytes| std::str::from_utf8(bytes)) {
        None => Json::Null,
        Some(Ok(text)) => Json::Text(text.to_owned()),
        Some(Err(_)) => Json::Object(vec![("base64", bytes.map_or(Json::Null, |bytes| Json::Bytes(bytes.clone())))]),
    }
}

fn item(record: &ConsumedRecord) -> Json {
    let header = |(name, value): &(String, Option<Bytes>)| {
        Json::Object(vec![("key", text(Some(name))), ("value", plain(value.as_ref()))])
    };
    let kind = if record.log_append_time { "LogAppendTime" } else { "CreateTime" };
    let mut fields = vec![
        ("topic", Json::Text(record.topic.to_string())),
        ("partition", Json::Int(record.partition.into())),
        ("offset", Json::Int(record.offset)),
        ("timestamp", Json::Int(record.timestamp)),
        ("timestampType", Json::Text(kind.to_owned())),
        ("headers", Json::Array(record.headers.iter().map(header).collect())),
        ("key", plain(record.key.as_ref())),
        ("value", plain(record.value.as_ref())),
    ];
    fields.extend(record.delivery_count.map(|count| ("deliveryCount", Json::Int(count.into()))));
    Json::Object(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> ConsumedRecord {
        ConsumedRecord {
            topic: "t".into(),
            partition: 2,
            offset: 7,
            timestamp: 99,
            log_append_time: false,
            delivery_count: None,
            key: None,
            value: Some(Bytes::from_static(b"v")),
            headers: vec![("a".into(), Some(Bytes::from_static(b"1"))), ("b".into(), None)],
        }
    }

    fn printed(pairs: &[(&str, &str)], record: &ConsumedRecord) -> String {
        let properties = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let mut out = Vec::new();
        Layout::of(&properties).unwrap().print(record, &mut out).unwrap().unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn columns_stand_in_kafkas_order() {
        let all: Vec<(&str, &str)> =
            ["print.timestamp", "print.partition", "print.offset", "print.headers", "print.key"]
                .map(|key| (key, "true"))
                .into();
        assert_eq!(printed(&all, &record()), "CreateTime:99\tPartition:2\tOffset:7\ta:1,b:null\tnull\tv\n");
        assert_eq!(printed(&[], &record()), "v\n");
        assert_eq!(printed(&[("print.value", "false"), ("print.key", "TRUE")], &record()), "null\n");
        let none = ConsumedRecord { headers: Vec::new(), ..record() };
        assert_eq!(printed(&[("print.headers", "true"), ("key.separator", "|")], &none), "NO_HEADERS|v\n");
        assert_eq!(printed(&[("print.epoch", "true"), ("line.separator", ";")], &none), "Epoch:NOT_PRESENT\tv;");
    }

    #[test]
    fn a_coordinators_record_is_a_line_of_json() {
        // OffsetCommitKey version 1: group g, topic t, partition 3.
        let key = [0, 1, 0, 1, b'g', 0, 1, b't', 0, 0, 0, 3];
        let record = ConsumedRecord { key: Some(Bytes::copy_from_slice(&key)), value: None, ..record() };
        let json = coordinator(Decoder::Offsets, &[0, 1], &record).unwrap().unwrap();
        assert_eq!(
            json.to_string(),
            "{\"key\":{\"type\":1,\"data\":{\"group\":\"g\",\"topic\":\"t\",\"partition\":3}},\"value\":null}"
        );
        assert_eq!(coordinator(Decoder::Offsets, &[2], &record), Ok(None));
        let bad = ConsumedRecord { key: Some(Bytes::from_static(&[0])), ..record };
        assert!(coordinator(Decoder::Offsets, &[], &bad).is_err());
    }
}
