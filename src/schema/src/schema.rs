//! A parsed schema of any format.

use crate::avro::Avro;
use crate::error::{RecordError, SchemaError};
use crate::format::{Format, JsonStyle, Reference, Strictness, Texts};
use crate::json::{Json, Spelling};
use crate::json_schema::JsonSchema;
use crate::limits::{JSON_BYTES_MAX, JSON_VALUES_MAX, REFERENCES_MAX, TEXT_BYTES_MAX};
use crate::protobuf::Protobuf;
use crate::wire::{Framed, Payload};
use std::collections::HashSet;

/// A parsed JSON value, with the spare capacity of its array or object.
const JSON_VALUE_BYTES: usize = 96;

/// Takes many times the memory of its text.
#[derive(Debug)]
pub struct Schema {
    pub(crate) model: Model,
    texts: Texts,
}

#[derive(Debug)]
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
        let mut names = HashSet::new();
        let distinct = references.iter().filter(|reference| names.insert(reference.name));
        let references: Vec<_> = distinct.map(|&it| Reference { text: without_bom(it.text), ..it }).collect();
        check_size(text, &references)?;
        let text = without_bom(text);
        if text.trim().is_empty() {
            return Err(SchemaError::invalid("the schema is empty"));
        }
        let (model, texts) = match format {
            Format::Avro => Avro::parse(text, &references, strictness).map(|(it, texts)| (Model::Avro(it), texts)),
            Format::Json => {
                JsonSchema::parse(text, &references, strictness).map(|(it, texts)| (Model::Json(it), texts))
            }
            Format::Protobuf => {
                Protobuf::parse(text, &references, strictness).map(|(it, texts)| (Model::Protobuf(it), texts))
            }
        }?;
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

    /// The name that they give to one record.
    pub fn record_name(&self, framed: &Framed<'_>) -> Option<String> {
        match &self.model {
            Model::Avro(avro) => avro.record_name(framed.body()),
            Model::Json(schema) => schema.title.clone(),
            Model::Protobuf(protobuf) => protobuf.message_name(&framed.indexes_and_body().ok()?.0),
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
            Model::Json(_) => {
                let values = framed.body().iter().filter(|byte| matches!(byte, b',' | b':' | b'[' | b'{')).count();
                framed.body().len() + values.min(JSON_VALUES_MAX) * JSON_VALUE_BYTES
            }
            Model::Protobuf(protobuf) => {
                framed.indexes_and_body().ok().and_then(|(at, body)| protobuf.decoding_bytes(&at, body)).unwrap_or(0)
            }
        }
    }

    /// One record as compact JSON.
    pub fn to_json(&self, framed: &Framed<'_>, style: JsonStyle) -> Result<String, RecordError> {
        match &self.model {
            Model::Avro(avro) => avro.decode(framed.body(), style),
            Model::Json(_) => {
                let text = str::from_utf8(framed.body()).map_err(|_| RecordError::new("the record is not UTF-8"))?;
                Ok(parse_record(text)?.to_text(Spelling::AS_WRITTEN))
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
        let value = parse_record(json)?;
        match &self.model {
            Model::Avro(avro) => avro.encode(&value).map(Payload::new),
            Model::Json(schema) => {
                schema.validate(&value)?;
                Ok(Payload::new(value.to_text(Spelling::AS_WRITTEN).into_bytes()))
            }
            Model::Protobuf(protobuf) => protobuf.encode(without_bom(json), message),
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

fn parse_record(text: &str) -> Result<Json, RecordError> {
    if text.len() > JSON_BYTES_MAX {
        return Err(RecordError::too_large());
    }
    Json::parse(without_bom(text)).map_err(RecordError::new)
}

/// The text around byte `at`, on one line.
fn surroundings(text: &str, at: usize) -> String {
    let range = at.saturating_sub(40)..at + 60;
    let near: String = text.char_indices().filter(|(index, _)| range.contains(index)).map(|(_, c)| c).collect();
    near.split_whitespace().collect::<Vec<_>>().join(" ")
}
