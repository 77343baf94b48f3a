//! The body of a POST request: the fields of a form, as a JSON object of strings (pure).

use super::{Error, Result};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::str::FromStr;

pub struct Form(BTreeMap<String, String>);

impl Form {
    pub fn parse(body: &[u8]) -> Result<Self> {
        serde_json::from_slice(body).map(Self).map_err(|_| Error::invalid("The body must be a JSON object of strings."))
    }

    /// Also an empty one.
    pub fn text(&self, field: &str) -> Option<&str> {
        self.0.get(field).map(String::as_str)
    }

    pub fn get<T: FromStr>(&self, field: &str) -> Result<T> {
        self.text(field).and_then(|value| value.parse().ok()).ok_or_else(|| invalid(field))
    }

    /// `None` for an empty field.
    pub fn optional<T: FromStr>(&self, field: &str) -> Result<Option<T>> {
        self.text(field).filter(|value| !value.is_empty()).map(|_| self.get(field)).transpose()
    }

    /// A field that holds JSON.
    pub fn json<T: DeserializeOwned>(&self, field: &str) -> Result<T> {
        self.text(field).and_then(|value| serde_json::from_str(value).ok()).ok_or_else(|| invalid(field))
    }

    /// The one of `choices` whose name the field holds.
    pub fn choice<T: Copy>(&self, field: &str, choices: &[T], name: fn(T) -> &'static str) -> Result<T> {
        choices.iter().copied().find(|it| self.text(field) == Some(name(*it))).ok_or_else(|| invalid(field))
    }
}

fn invalid(field: &str) -> Error {
    Error::invalid(format!("The field \"{field}\" is missing or not valid."))
}
