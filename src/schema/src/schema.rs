//! A parsed schema of any format.

use crate::avro::Avro;
use crate::error::{RecordError, SchemaError};
use crate::format::{Format, JsonStyle, Reference, Strictness, Texts};
use crate::json::{Json, Spelling};
use crate::json_schema::JsonSchema;
use crate::limits::{BYTES_PER_STEP, JSON_BYTES_MAX, REFERENCES_MAX, TEXT_BYTES_MAX};
use crate::protobuf::{ImportCache, Protobuf};
use crate::wire::{Framed, Payload};
use std::collections::HashSet;

/// The index of a Protobuf record and the keys of its maps take at most so many times its size.
const PROTO_DECODING_FACTOR: usize = 8;

/// Takes many times the memory of its text.
#[derive(Debug)]
pub struct Schema {
    pub(crate) model: Model,
    texts: Texts,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a schema is shared, not moved")]
pub(crate) enum Model {
    Avro(Avro),
    Json(JsonSchema),
    Protobuf(Protobuf),
}

/// How two schemas differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The bytes from the first difference to the last.
    pub distance: usize,
    pub description: String,
}

impl Schema {
    /// `references` holds the indirect ones too, each before its users. Of equal names the first counts.
    /// Protobuf may be a `.proto` text or a FileDescriptorProto in base64.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[Reference<'_>],
        strictness: Strictness,
    ) -> Result<Self, SchemaError> {
        Self::parse_counted(format, text, references, strictness, &ImportCache::default(), &mut 0)
    }

    /// As [`Self::parse`], and adds its steps to `work`: about one for each byte that is not in `imports` already.
    pub fn parse_counted(
        format: Format,
        text: &str,
        references: &[Reference<'_>],
        strictness: Strictness,
        imports: &ImportCache,
        work: &mut usize,
    ) -> Result<Self, SchemaError> {
        let mut names = HashSet::new();
        let distinct = references.iter().filter(|reference| names.insert(reference.name));
        let references: Vec<_> = distinct.map(|&it| Reference { text: without_bom(it.text), ..it }).collect();
        check_size(text, &references)?;
        let referenced: usize = references.iter().map(|it| it.name.len() + it.text.len()).sum();
        *work +=
            text.len() + references.len() + referenced / if format == Format::Protobuf { BYTES_PER_STEP } else { 1 };
        let text = without_bom(text);
        if text.trim().is_empty() {
            return Err(SchemaError::invalid("the schema is empty"));
        }
        let (model, texts) = match format {
            Format::Avro => Avro::parse(text, &references, strictness).map(|(it, texts)| (Model::Avro(it), texts)),
            Format::Json => {
                JsonSchema::parse(text, &references, strictness).map(|(it, texts)| (Model::Json(it), texts))
            }
            Format::Protobuf => Protobuf::parse(text, &references, strictness, imports, work)
                .map(|(it, texts)| (Model::Protobuf(it), texts)),
        }?;
        // Qualified names can make it much longer than its text.
        *work += texts.identity.len() / 8;
        if strictness == Strictness::Strict {
            // What is stored must be readable again.
            check_size(&texts.stored, &references)?;
            check_size(&texts.normalized, &references)?;
        }
        Ok(Self { model, texts })
    }

    pub fn format(&self) -> Format {
        match self.model {
            Model::Avro(_) => Format::Avro,
            Model::Json(_) => Format::Json,
            Model::Protobuf(_) => Format::Protobuf,
        }
    }

    /// What Confluent's registry stores.
    pub fn text(&self) -> &str {
        &self.texts.stored
    }

    /// What it stores with `normalize=true`.
    pub fn normalized(&self) -> &str {
        &self.texts.normalized
    }

    /// A text that is equal for schemas that differ only in spelling. It includes the references of Avro, but not those
    /// of the other formats.
    pub fn identity(&self) -> &str {
        &self.texts.identity
    }

    /// The text for the parameter `format`, or `None` if the stored text is to be served.
    pub fn formatted(&self, format: &str) -> Option<String> {
        match &self.model {
            Model::Avro(avro) if format.eq_ignore_ascii_case("resolved") => avro.resolved(),
            Model::Protobuf(protobuf) if format.eq_ignore_ascii_case("serialized") => Some(protobuf.serialized()),
            _ => None,
        }
    }

    /// The names that the record name strategies can give to records of this schema.
    pub fn record_names(&self) -> Vec<String> {
        match &self.model {
            Model::Avro(avro) => avro.record_names(),
            Model::Json(schema) => schema.title.iter().cloned().collect(),
            Model::Protobuf(protobuf) => protobuf.message_names(),
        }
    }

    /// The name that the record name strategies give to one record.
    pub fn record_name(&self, framed: &Framed<'_>) -> Option<String> {
        match &self.model {
            Model::Avro(avro) => avro.record_name(framed.body()),
            Model::Json(schema) => schema.title.clone(),
            Model::Protobuf(protobuf) => protobuf.message_name(&framed.indexes_and_body().ok()?.0),
        }
    }

    /// The fields or properties of the top-level record, object or messages.
    pub fn field_names(&self) -> Vec<String> {
        if let Model::Protobuf(protobuf) = &self.model {
            return protobuf.field_names();
        }
        let Ok(Json::Object(root)) = Json::parse(self.text()) else { return Vec::new() };
        match root.get(if self.format() == Format::Avro { "fields" } else { "properties" }) {
            Some(Json::Array(fields)) => {
                fields.iter().filter_map(|it| Some(it.as_object()?.text("name")?.to_owned())).collect()
            }
            Some(Json::Object(properties)) => properties.members().iter().map(|(name, _)| name.clone()).collect(),
            _ => Vec::new(),
        }
    }

    /// Where the identities differ, to explain why a look-up found nothing.
    pub fn difference(&self, registered: &Self) -> Option<Difference> {
        let (ours, theirs) = (self.identity(), registered.identity());
        if ours == theirs {
            return None;
        }
        let start = ours.bytes().zip(theirs.bytes()).take_while(|(a, b)| a == b).count();
        let from_end = ours.bytes().skip(start).rev().zip(theirs.bytes().skip(start).rev());
        let distance = ours.len().max(theirs.len()) - start - from_end.take_while(|(a, b)| a == b).count();
        let (ours, theirs) = (surroundings(ours, start), surroundings(theirs, start));
        Some(Difference { distance, description: format!("the given schema has `{ours}` where that has `{theirs}`") })
    }

    /// An estimate of the memory that [`Self::to_json`] takes beside its result.
    pub fn decoding_bytes(&self, framed: &Framed<'_>) -> usize {
        match &self.model {
            // It is printed as it is read.
            Model::Avro(_) => 0,
            // One string at a time.
            Model::Json(_) => 2 * framed.body().len(),
            Model::Protobuf(_) => PROTO_DECODING_FACTOR * framed.body().len(),
        }
    }

    /// One record as compact JSON.
    pub fn to_json(&self, framed: &Framed<'_>, style: JsonStyle) -> Result<String, RecordError> {
        match &self.model {
            Model::Avro(avro) => avro.decode(framed.body(), style),
            Model::Json(_) => {
                let text = str::from_utf8(framed.body()).map_err(|_| RecordError::new("the record is not UTF-8"))?;
                Json::compact(record_text(text)?).map_err(RecordError::new)
            }
            Model::Protobuf(protobuf) => {
                let (indexes, body) = framed.indexes_and_body()?;
                protobuf.decode(&indexes, body, style)
            }
        }
    }

    /// Checks and encodes one record, which may be in either [`JsonStyle`]. `message` names a Protobuf message other
    /// than the first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Payload, RecordError> {
        let value = Json::parse(record_text(json)?).map_err(RecordError::new)?;
        match &self.model {
            Model::Avro(avro) => avro.encode(&value).map(Payload::new),
            Model::Json(schema) => {
                schema.validate(&value)?;
                Ok(Payload::new(value.to_text(Spelling::AS_WRITTEN).into_bytes()))
            }
            Model::Protobuf(protobuf) => protobuf.encode(&value, message),
        }
    }
}

fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

fn check_size(text: &str, references: &[Reference<'_>]) -> Result<(), SchemaError> {
    let bytes = text.len() + references.iter().map(|it| it.name.len() + it.text.len()).sum::<usize>();
    if references.len() > REFERENCES_MAX {
        Err(SchemaError::TooLarge(format!("the schema has more than {REFERENCES_MAX} references")))
    } else if bytes > TEXT_BYTES_MAX {
        Err(SchemaError::TooLarge(format!("the schema and its references have more than {} MiB", TEXT_BYTES_MAX >> 20)))
    } else {
        Ok(())
    }
}

fn record_text(text: &str) -> Result<&str, RecordError> {
    if text.len() > JSON_BYTES_MAX {
        return Err(RecordError::too_large());
    }
    Ok(without_bom(text))
}

/// The text around byte `at`, on one line.
fn surroundings(text: &str, at: usize) -> String {
    let range = at.saturating_sub(40)..at + 60;
    let near: String = text.char_indices().filter(|(index, _)| range.contains(index)).map(|(_, c)| c).collect();
    near.split_whitespace().collect::<Vec<_>>().join(" ")
}
