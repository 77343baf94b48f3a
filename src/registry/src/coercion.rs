//! Confluent's registry takes a number or boolean in quotes, and one without them for a string.

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

pub(crate) fn to_text(value: &Value) -> Option<Value> {
    match value {
        Value::String(_) => Some(value.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string().into()),
        _ => None,
    }
}

pub(crate) fn to_flag(value: &Value) -> Option<Value> {
    value.as_bool().or_else(|| value.as_str()?.trim().to_ascii_lowercase().parse().ok()).map(Value::Bool)
}

/// For `deserialize_with`.
pub(crate) fn unquoted<'de, D: Deserializer<'de>, T: DeserializeOwned>(deserializer: D) -> Result<T, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let number = value.as_str().and_then(|text| text.trim().parse::<i64>().ok());
    serde_json::from_value(number.map(Value::from).or_else(|| to_flag(&value)).unwrap_or(value))
        .map_err(D::Error::custom)
}
