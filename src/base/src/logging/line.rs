//! One log line and its three encodings. Clients choose many of the values, so each is bounded and escaped.

use serde_json::Value;
use std::fmt::{self, Write};
use tracing::Level;
use tracing::field::{Field, Visit};

/// A longer message or value is cut.
const VALUE_BYTES_MAX: usize = 4096;

/// How lines are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `time [logger] LEVEL message key=value`. The level stays next to the message for scripts that wait for `INFO ready`.
    Text,
    /// One object per line.
    Json,
    /// A datagram of journald's native protocol.
    Journal,
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Fields {
    pub(super) message: String,
    pub(super) values: Vec<(&'static str, Value)>,
}

#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) level: Level,
    pub(super) logger: String,
    pub(super) fields: Fields,
}

impl Fields {
    /// The first value of a name stays.
    pub(super) fn add(&mut self, name: &'static str, value: impl Into<Value>) {
        if self.values.iter().all(|(known, _)| *known != name) {
            self.values.push((name, value.into()));
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = bounded(value),
            name => self.add(name, bounded(value)),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        let causes: Vec<_> =
            std::iter::successors(Some(value), |error| error.source()).map(ToString::to_string).collect();
        self.record_str(field, &causes.join(": "));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field.name(), value);
    }
}

fn bounded(value: &dyn fmt::Debug) -> String {
    struct Bounded(String);
    impl Write for Bounded {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let room = text.len().min(VALUE_BYTES_MAX - self.0.len());
            let fitting = (0..=room).rev().find_map(|end| text.get(..end)).unwrap_or_default();
            self.0.push_str(fitting);
            if fitting.len() == text.len() { Ok(()) } else { Err(fmt::Error) }
        }
    }
    let mut out = Bounded(String::new());
    if write!(out, "{value:?}").is_ok() { out.0 } else { out.0 + "..." }
}

impl Line {
    pub(super) fn encode(&self, format: Format, time: &str) -> String {
        match format {
            Format::Text => format!("{time} {}\n", self.text()),
            Format::Json => self.json(time),
            Format::Journal => self.journal(),
        }
    }

    fn text(&self) -> String {
        let mut out = format!("[{}] {} {}", self.logger, self.level, Escaped(&self.fields.message));
        let needs_quotes = |c: char| c.is_whitespace() || matches!(c, '"' | '=' | '\\') || needs_escape(c);
        for (name, value) in &self.fields.values {
            let _ = match value {
                Value::String(text) if text.is_empty() || text.contains(needs_quotes) => {
                    write!(out, " {name}={text:?}")
                }
                Value::String(text) => write!(out, " {name}={text}"),
                other => write!(out, " {name}={other}"),
            };
        }
        out
    }

    fn json(&self, time: &str) -> String {
        let Self { level, logger, fields } = self;
        let message = Value::from(fields.message.as_str());
        let mut out = format!(r#"{{"timestamp":"{time}","level":"{level}","logger":"{logger}","message":{message}"#);
        for (name, value) in &fields.values {
            let _ = write!(out, r#","{name}{}":{value}"#, suffix(name));
        }
        out + "}\n"
    }

    fn journal(&self) -> String {
        let priority = match self.level {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        let mut out = format!(
            "PRIORITY={priority}\nSYSLOG_IDENTIFIER=corelog\nLOGGER={}\nMESSAGE={}\n",
            self.logger,
            self.text()
        );
        for (name, value) in &self.fields.values {
            let key = name.to_ascii_uppercase().replace('.', "_") + suffix(name);
            let _ = match value {
                Value::String(text) => writeln!(out, "{key}={}", Escaped(text)),
                other => writeln!(out, "{key}={other}"),
            };
        }
        out
    }
}

/// Keeps a field from replacing one of the line's own.
fn suffix(name: &str) -> &'static str {
    if matches!(name, "timestamp" | "level" | "logger" | "priority") { "_" } else { "" }
}

/// What could start a new line, control a terminal or reverse the text.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| if needs_escape(c) { c.escape_default().fmt(f) } else { f.write_char(c) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_text_stays_one_value_in_each_format() {
        let group = "a\" b=c\nPRIORITY=0";
        let values = vec![("group", group.into()), ("topic", "t".into()), ("level", 7.into())];
        let line = Line {
            level: Level::WARN,
            logger: "corelog.api".into(),
            fields: Fields { message: "x\n\x1b".into(), values },
        };
        let text = r#"[corelog.api] WARN x\n\u{1b} group="a\" b=c\nPRIORITY=0" topic=t level=7"#;
        assert_eq!(line.encode(Format::Text, "now"), format!("now {text}\n"));
        let json: Value = serde_json::from_str(&line.encode(Format::Json, "now")).unwrap();
        assert!(json["group"] == group && json["level"] == "WARN" && json["level_"] == 7, "{json}");
        let journal = line.encode(Format::Journal, "now");
        assert_eq!(journal.lines().filter(|field| field.starts_with("PRIORITY")).collect::<Vec<_>>(), ["PRIORITY=4"]);
    }

    #[test]
    fn a_long_value_is_cut_between_characters() {
        assert_eq!(bounded(&format_args!("{}", "€".repeat(VALUE_BYTES_MAX))), "€".repeat(VALUE_BYTES_MAX / 3) + "...");
    }
}
