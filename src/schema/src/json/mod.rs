//! JSON that keeps the order of members and the digits of numbers. Both are part of a schema's stored text, and
//! `serde_json` keeps them only with features that would change it for the whole program.

pub(crate) mod number;
mod parse;

use corelog_base::pattern::excerpt;
use std::fmt::Write;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    /// As it was written.
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Object),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Object {
    members: Box<[(String, Json)]>,
    /// Indexes of `members`, sorted by name.
    by_name: Box<[usize]>,
}

impl Object {
    /// A repeated name has its first position and its last value.
    fn new(mut members: Vec<(String, Json)>) -> Self {
        let mut by_name: Vec<usize> = (0..members.len()).collect();
        by_name.sort_by_key(|&index| &members[index].0);
        let mut repeated = Vec::new();
        for pair in by_name.windows(2).rev() {
            if members[pair[0]].0 == members[pair[1]].0 {
                members.swap(pair[0], pair[1]);
                repeated.push(pair[1]);
            }
        }
        if repeated.is_empty() {
            return Self { members: members.into(), by_name: by_name.into() };
        }
        repeated.sort_unstable();
        let kept = members.into_iter().enumerate().filter(|(index, _)| repeated.binary_search(index).is_err());
        Self::new(kept.map(|(_, member)| member).collect())
    }

    pub fn get(&self, name: &str) -> Option<&Json> {
        let found = self.by_name.binary_search_by(|&index| self.members[index].0.as_str().cmp(name)).ok()?;
        Some(&self.members[self.by_name[found]].1)
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    pub fn members(&self) -> &[(String, Json)] {
        &self.members
    }
}

/// How JSON is printed. It is always compact.
#[derive(Clone, Copy)]
pub(crate) struct Spelling {
    pub is_sorted: bool,
    pub write_number: fn(&str, &mut String),
}

impl Spelling {
    pub const AS_WRITTEN: Self = Self { is_sorted: false, write_number: |number, out| out.push_str(number) };
    /// Equal values have equal texts.
    pub const CANONICAL: Self = Self { is_sorted: true, write_number: number::write_canonical };
}

impl Json {
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_array(&self) -> Option<&[Json]> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    pub fn as_object(&self) -> Option<&Object> {
        match self {
            Self::Object(object) => Some(object),
            _ => None,
        }
    }

    /// A number that has no fraction or exponent, and fits the type.
    pub fn as_integer<T: std::str::FromStr>(&self) -> Option<T> {
        match self {
            Self::Number(number) => number.parse().ok(),
            _ => None,
        }
    }

    /// A short form for messages.
    pub fn describe(&self) -> String {
        match self {
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
            Self::String(text) => format!("{:?}", excerpt(text)),
            _ => self.to_text(Spelling::AS_WRITTEN),
        }
    }

    pub fn to_text(&self, spelling: Spelling) -> String {
        let mut out = String::new();
        self.write(spelling, &mut out);
        out
    }

    pub fn write(&self, spelling: Spelling, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(number) => (spelling.write_number)(number, out),
            Self::String(text) => write_string(text, out),
            Self::Array(items) => {
                out.push('[');
                for item in items {
                    write_separator(out);
                    item.write(spelling, out);
                }
                out.push(']');
            }
            Self::Object(Object { members, by_name }) => {
                out.push('{');
                for (position, &sorted) in by_name.iter().enumerate() {
                    let (name, value) = &members[if spelling.is_sorted { sorted } else { position }];
                    write_name(name, out);
                    value.write(spelling, out);
                }
                out.push('}');
            }
        }
    }
}

/// Writes a comma, unless an array or object has just been opened.
pub(crate) fn write_separator(out: &mut String) {
    if !out.ends_with(['[', '{']) {
        out.push(',');
    }
}

/// Starts a member of an object.
pub(crate) fn write_name(name: &str, out: &mut String) {
    write_separator(out);
    write_string(name, out);
    out.push(':');
}

/// Escapes what Jackson escapes, in its way.
pub(crate) fn write_string(mut text: &str, out: &mut String) {
    out.push('"');
    while let Some(at) = text.bytes().position(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
        out.push_str(&text[..at]);
        match text.as_bytes()[at] {
            b'"' => out.push_str("\\\""),
            b'\\' => out.push_str("\\\\"),
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            8 => out.push_str("\\b"),
            12 => out.push_str("\\f"),
            other => _ = write!(out, "\\u{other:04X}"),
        }
        text = &text[at + 1..];
    }
    out.push_str(text);
    out.push('"');
}
