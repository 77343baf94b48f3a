//! Records in Protobuf's JSON mapping.

mod decoder;
mod encoder;

pub(super) use decoder::decode;
pub(super) use encoder::encode;

use super::pool::MessageType;
use std::ops::RangeInclusive;

const NULL_VALUE: &str = "google.protobuf.NullValue";
/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// Ten thousand years.
const DURATION_SECONDS: RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;

/// A message whose JSON is not an object of its fields.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WellKnown {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    Value,
    /// Its JSON is that of its only field.
    Wrapper,
}

impl WellKnown {
    fn of(message: &MessageType) -> Option<Self> {
        match message.full_name.strip_prefix("google.protobuf.")? {
            "Any" => Some(Self::Any),
            "Timestamp" => Some(Self::Timestamp),
            "Duration" => Some(Self::Duration),
            "FieldMask" => Some(Self::FieldMask),
            "Value" => Some(Self::Value),
            "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value"
            | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => {
                (message.fields.len() == 1).then_some(Self::Wrapper)
            }
            _ => None,
        }
    }
}

/// A path of a field mask, from its JSON.
fn snake_case(path: &str) -> String {
    path.chars()
        .flat_map(|c| c.is_ascii_uppercase().then_some('_').into_iter().chain([c.to_ascii_lowercase()]))
        .collect()
}
