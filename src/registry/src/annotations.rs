//! Metadata and rule sets: stored and returned as given, and part of a schema's identity. Clients execute the rules.

use crate::error::{Error, Result, code};
use serde_json::Value;

/// The memory of one config, metadata or rule set.
const BYTES_MAX: usize = 1 << 20;
/// The memory of a parsed request beside its strings: enough for metadata, a rule set and all references.
const REQUEST_BYTES_MAX: usize = 4 * BYTES_MAX;
const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
/// In the order in which they enter the guid.
const RULE_MEMBERS: [(&str, Shape); 11] = [
    ("name", Shape::Text),
    ("doc", Shape::Text),
    ("kind", Shape::OneOf(&["TRANSFORM", "CONDITION"])),
    ("mode", Shape::OneOf(&["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"])),
    ("type", Shape::Text),
    ("tags", Shape::Set),
    ("params", Shape::MapOf(&Shape::Text)),
    ("expr", Shape::Text),
    ("onSuccess", Shape::Text),
    ("onFailure", Shape::Text),
    ("disabled", Shape::Flag),
];
const METADATA_MEMBERS: [(&str, Shape); 3] =
    [("tags", Shape::MapOf(&Shape::Set)), ("properties", Shape::MapOf(&Shape::Text)), ("sensitive", Shape::Set)];

/// What Confluent's registry can read in a member. Anything else would make it skip the record.
#[derive(Clone, Copy)]
enum Shape {
    Text,
    OneOf(&'static [&'static str]),
    Flag,
    Set,
    MapOf(&'static Shape),
}

impl Shape {
    fn admits(self, value: &Value) -> bool {
        match self {
            Self::Text => value.is_string(),
            Self::OneOf(names) => value.as_str().is_some_and(|name| names.contains(&name)),
            Self::Flag => value.is_boolean(),
            Self::Set => value.as_array().is_some_and(|items| items.iter().all(Value::is_string)),
            Self::MapOf(shape) => value.as_object().is_some_and(|map| map.values().all(|it| shape.admits(it))),
        }
    }
}

fn check_members(value: &Value, members: &[(&str, Shape)]) -> Result<(), String> {
    let object = value.as_object().ok_or("it must be an object")?;
    let wrong = members.iter().find(|(name, shape)| object.get(*name).is_some_and(|it| !shape.admits(it)));
    wrong.map_or(Ok(()), |(name, _)| Err(format!("the value of \"{name}\" is not valid")))
}

/// An estimate of the memory of parsed JSON. The smallest node of an object's tree has room for eleven members.
pub(crate) fn value_bytes(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => 16 + text.len(),
            Value::Array(items) => items.iter().map(value_bytes).sum(),
            Value::Object(members) => {
                640 + members.iter().map(|(name, it)| 64 + name.len() + value_bytes(it)).sum::<usize>()
            }
            _ => 0,
        }
}

/// An estimate of the memory that `json` would take as a [`Value`], beside its strings. It allocates nothing.
pub(crate) fn tree_bytes(json: &[u8]) -> usize {
    let (mut total, mut in_string, mut bytes) = (0, false, json.iter());
    while let Some(byte) = bytes.next() {
        match (byte, in_string) {
            (b'"', _) => in_string = !in_string,
            (b'\\', true) => _ = bytes.next(),
            (b'{', false) => total += 640 + size_of::<Value>(),
            (b'[', false) => total += 4 * size_of::<Value>(),
            (b':', false) => total += 64,
            (b',', false) => total += size_of::<Value>(),
            _ => {}
        }
    }
    total
}

/// Refuses the body of a request before it is parsed, which can take a hundred times its size.
pub fn check_body(json: &[u8]) -> Result<()> {
    if tree_bytes(json) > REQUEST_BYTES_MAX {
        let message =
            format!("The request has too many JSON values: they may take {REQUEST_BYTES_MAX} bytes of memory.");
        return Err(Error::new(code::TOO_LARGE, message));
    }
    Ok(())
}

/// Refuses a part of a request that would take too much memory.
pub fn check_size(value: &Value) -> Result<()> {
    if value_bytes(value) > BYTES_MAX {
        let message = format!("A config, metadata or a rule set may take {BYTES_MAX} bytes of memory.");
        return Err(Error::new(code::TOO_LARGE, message));
    }
    Ok(())
}

/// `metadata` of a request, without null members.
pub fn checked_metadata(given: &Value) -> Result<Value> {
    let metadata = without(given, &Value::is_null);
    check_members(&metadata, &METADATA_MEMBERS).map_err(|why| Error::invalid_schema(format!("metadata: {why}")))?;
    Ok(metadata)
}

/// `ruleSet` of a request, without null members.
pub fn checked_rule_set(given: &Value) -> Result<Value> {
    let rule_set = without(given, &Value::is_null);
    let invalid = |why: String| Error::new(code::INVALID_RULE_SET, format!("Invalid rule set: {why}"));
    check_members(&rule_set, &[]).map_err(invalid)?;
    for (name, list) in RULE_LISTS.iter().filter_map(|name| Some((name, rule_set.get(name)?))) {
        let rules = list.as_array().ok_or_else(|| invalid(format!("{name} must be an array")))?;
        for (index, rule) in rules.iter().enumerate() {
            check_members(rule, &RULE_MEMBERS).map_err(|why| invalid(format!("{name}[{index}]: {why}")))?;
        }
    }
    Ok(rule_set)
}

fn without(value: &Value, is_dropped: &impl Fn(&Value) -> bool) -> Value {
    match value {
        Value::Array(items) => items.iter().map(|item| without(item, is_dropped)).collect(),
        Value::Object(members) => {
            let members = members.iter().map(|(name, value)| (name.clone(), without(value, is_dropped)));
            Value::Object(members.filter(|(_, value)| !is_dropped(value)).collect())
        }
        other => other.clone(),
    }
}

fn is_default(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    }
}

/// Equality that does not depend on whether a client spells out empty members.
pub fn are_equal(a: Option<&Value>, b: Option<&Value>) -> bool {
    let essence = |it: Option<&Value>| it.map(|it| without(it, &is_default)).filter(|it| !is_default(it));
    a == b || essence(a) == essence(b)
}

/// Default, own and overriding metadata or rules as one; `None` if that is empty.
pub fn merge(layers: [Option<&Value>; 3]) -> Option<Value> {
    let mut layers = layers.into_iter().flatten();
    let mut merged = layers.next()?.clone();
    layers.for_each(|layer| overlay(&mut merged, layer));
    (!are_equal(Some(&merged), None)).then_some(merged)
}

/// Members replace those of their name, and so do rules.
fn overlay(base: &mut Value, layer: &Value) {
    match (base, layer) {
        (Value::Object(base), Value::Object(layer)) => {
            layer.iter().for_each(|(name, value)| overlay(base.entry(name).or_insert(Value::Null), value));
        }
        (Value::Array(base), Value::Array(layer)) => {
            let name = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced: std::collections::BTreeSet<_> = layer.iter().map(name).collect();
            base.retain(|item| !replaced.contains(&name(item)));
            base.extend_from_slice(layer);
        }
        (base, layer) => *base = layer.clone(),
    }
}

/// Passes the strings of metadata to a hash, in Confluent's order.
pub fn hash_metadata(metadata: &Value, update: &mut impl FnMut(&[u8])) {
    METADATA_MEMBERS.iter().for_each(|(name, _)| hash(&metadata[name], update));
}

/// The same for a rule set.
pub fn hash_rule_set(rule_set: &Value, update: &mut impl FnMut(&[u8])) {
    for rule in RULE_LISTS.iter().filter_map(|name| rule_set[name].as_array()).flatten() {
        RULE_MEMBERS.iter().for_each(|(name, _)| hash(&rule[name], update));
    }
}

fn hash(value: &Value, update: &mut impl FnMut(&[u8])) {
    match value {
        Value::String(text) => update(text.as_bytes()),
        Value::Bool(true) => update(&[1]),
        Value::Array(items) => {
            let sorted: std::collections::BTreeSet<_> = items.iter().filter_map(Value::as_str).collect();
            sorted.into_iter().for_each(|text| update(text.as_bytes()));
        }
        Value::Object(members) => {
            let sorted: std::collections::BTreeMap<_, _> = members.iter().collect();
            for (name, value) in sorted {
                update(name.as_bytes());
                hash(value, update);
            }
        }
        _ => {}
    }
}
