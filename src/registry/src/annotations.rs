//! Metadata and rule sets: stored and returned as given, and part of a schema's identity. Clients execute the rules.

use crate::coercion;
use crate::error::{Error, Result, code};
use serde_json::Value;
use std::collections::BTreeSet;

/// The memory of one config, metadata or rule set.
const BYTES_MAX: usize = 1 << 20;
/// The memory of a parsed request beside its strings: enough for metadata, a rule set and all references.
const REQUEST_BYTES_MAX: usize = 4 * BYTES_MAX;
const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
const RULE_NAME_CHARS_MAX: usize = 256;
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
    fn coerce(self, value: &Value) -> Option<Value> {
        match self {
            Self::Text => coercion::to_text(value),
            Self::OneOf(names) => names.contains(&value.as_str()?).then(|| value.clone()),
            Self::Flag => coercion::to_flag(value),
            Self::Set => value.as_array()?.iter().map(coercion::to_text).collect(),
            Self::MapOf(shape) => value.as_object()?.iter().map(|(name, it)| Some((name, shape.coerce(it)?))).collect(),
        }
    }
}

fn coerce_members(value: &mut Value, members: &[(&str, Shape)]) -> Result<(), String> {
    let object = value.as_object_mut().ok_or("it must be an object")?;
    for (name, shape) in members {
        if let Some(value) = object.get_mut(*name) {
            *value = shape.coerce(value).ok_or_else(|| format!("the value of \"{name}\" is not valid"))?;
        }
    }
    Ok(())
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
    let mut metadata = without_nulls(given);
    coerce_members(&mut metadata, &METADATA_MEMBERS)
        .map_err(|why| Error::invalid_schema(format!("metadata: {why}")))?;
    Ok(metadata)
}

/// `ruleSet` of a request, without null members.
pub fn checked_rule_set(given: &Value) -> Result<Value> {
    let mut rule_set = without_nulls(given);
    coerce_members(&mut rule_set, &[]).map_err(invalid_rules)?;
    for name in RULE_LISTS {
        let Some(list) = rule_set.get_mut(name) else { continue };
        let rules = list.as_array_mut().ok_or_else(|| invalid_rules(format!("{name} must be an array")))?;
        for (index, rule) in rules.iter_mut().enumerate() {
            coerce_members(rule, &RULE_MEMBERS).map_err(|why| invalid_rules(format!("{name}[{index}]: {why}")))?;
        }
    }
    Ok(rule_set)
}

/// Refuses new rules that a client would skip, or fail on.
pub fn validate_rules(rule_set: &Value) -> Result<()> {
    let mut names = BTreeSet::new();
    for (list, rule) in rules(rule_set) {
        let (name, mode) = (rule["name"].as_str().unwrap_or_default(), rule["mode"].as_str().unwrap_or("WRITEREAD"));
        let actions_max = if matches!(mode, "WRITEREAD" | "UPDOWN") { 2 } else { 1 };
        let mut actions = ["onSuccess", "onFailure"].into_iter().filter_map(|it| rule[it].as_str());
        let fault = if !is_rule_name(name) {
            "needs a name of up to 256 letters, digits, '_' and '-' that starts with a letter or '_'"
        } else if !names.insert(name) {
            "has the name of another"
        } else if !rule["type"].is_string() {
            "needs a type"
        } else if MIGRATION_MODES.contains(&mode) != (list == "migrationRules") {
            "has a wrong mode: migration rules, and only those, have UPGRADE, DOWNGRADE or UPDOWN"
        } else if actions.any(|it| it.split(',').count() > actions_max) {
            "has more actions than its mode has directions"
        } else {
            continue;
        };
        return Err(invalid_rules(format!("the rule '{name:.64}' of {list} {fault}")));
    }
    Ok(())
}

/// Each with the name of its list.
pub fn rules(rule_set: &Value) -> impl Iterator<Item = (&'static str, &Value)> {
    RULE_LISTS.into_iter().flat_map(|list| rule_set[list].as_array().into_iter().flatten().map(move |it| (list, it)))
}

fn is_rule_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().count() <= RULE_NAME_CHARS_MAX
        && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-'))
}

fn invalid_rules(why: String) -> Error {
    Error::new(code::INVALID_RULE_SET, format!("Invalid rule set: {why}"))
}

pub fn without_nulls(value: &Value) -> Value {
    without(value, &Value::is_null)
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
            let replaced: BTreeSet<_> = layer.iter().map(name).collect();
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
    for (_, rule) in rules(rule_set) {
        RULE_MEMBERS.iter().for_each(|(name, _)| hash(&rule[name], update));
    }
}

fn hash(value: &Value, update: &mut impl FnMut(&[u8])) {
    match value {
        Value::String(text) => update(text.as_bytes()),
        Value::Bool(true) => update(&[1]),
        Value::Array(items) => {
            let sorted: BTreeSet<_> = items.iter().filter_map(Value::as_str).collect();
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
