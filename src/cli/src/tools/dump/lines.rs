//! An entry of a file as a line: Kafka's `name: value` pairs, or a JSON object with the same names.

use corelog_protocol::json::Json;
use std::io::{self, Write};

pub type Field = (&'static str, Json);

pub fn int(name: &'static str, value: impl TryInto<i64>) -> Field {
    (name, value.try_into().map_or(Json::Null, Json::Int))
}

pub fn text(name: &'static str, value: &str) -> Field {
    (name, Json::Text(value.to_owned()))
}

pub struct Lines<'a> {
    pub out: &'a mut dyn Write,
    pub err: &'a mut dyn Write,
    pub as_json: bool,
}

impl Lines<'_> {
    /// Where titles and remarks go, which must stay out of JSON output.
    pub fn notes(&mut self) -> &mut dyn Write {
        if self.as_json { &mut *self.err } else { &mut *self.out }
    }

    /// Kafka prints `OptionalLong.toString`.
    pub fn optional(&self, name: &'static str, value: Option<i64>) -> Field {
        match value {
            _ if self.as_json => (name, value.map_or(Json::Null, Json::Int)),
            Some(value) => text(name, &format!("OptionalLong[{value}]")),
            None => text(name, "OptionalLong.empty"),
        }
    }

    pub fn entry(&mut self, kind: &str, fields: &[Field]) -> io::Result<()> {
        self.begin(kind, fields)?;
        self.end()
    }

    /// Starts a line to which the caller adds more.
    pub fn begin(&mut self, kind: &str, fields: &[Field]) -> io::Result<()> {
        if self.as_json {
            write!(self.out, "{{\"entry\":\"{kind}\"")?;
        }
        for (index, (name, value)) in fields.iter().enumerate() {
            let space = if index > 0 { " " } else { "" };
            match value {
                _ if self.as_json => write!(self.out, ",\"{name}\":{value}")?,
                Json::Text(text) => write!(self.out, "{space}{name}: {text}")?,
                _ => write!(self.out, "{space}{name}: {value}")?,
            }
        }
        Ok(())
    }

    pub fn end(&mut self) -> io::Result<()> {
        writeln!(self.out, "{}", if self.as_json { "}" } else { "" })
    }
}
