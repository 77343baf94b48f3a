//! From the JSON of a schema to its nodes.

use super::print::{self, Form};
use super::{Avro, Enum, Field, Id, Kind, Name, Named, Node, Primitive, Record, defaults};
use crate::error::SchemaError;
use crate::format::{Reference, Strictness, Texts};
use crate::json::{Json, Object, Spelling, number};
use crate::limits::{Budget, EXPANDED_BYTES_MAX, NAME_BYTES_MAX, NODES_MAX};
use std::collections::{HashMap, HashSet};

const TYPE_MEMBERS: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_MEMBERS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];
/// Of one type or field.
const ATTRIBUTES_MAX: usize = 1000;

impl Avro {
    pub fn parse(
        text: &str,
        references: &[Reference<'_>],
        strictness: Strictness,
    ) -> Result<(Self, Texts), SchemaError> {
        let mut parser = Parser {
            nodes: Vec::new(),
            by_name: HashMap::new(),
            name_bytes: Budget::new(EXPANDED_BYTES_MAX),
            is_strict: false,
        };
        let mut referenced = Vec::new();
        for reference in references {
            referenced.push(parser.document(reference.text).map_err(|error| error.in_reference(reference.name))?);
        }
        let first_own = parser.nodes.len();
        parser.is_strict = strictness == Strictness::Strict;
        let root = parser.document(text)?;
        if let Some(node) = parser.nodes.iter().find(|node| matches!(node.kind, Kind::Undefined)) {
            let name = node.full_name();
            return Err(SchemaError::invalid(format_args!(
                "the type '{name}' is not defined, in the schema or in one of its references"
            )));
        }
        let avro = Self { nodes: parser.nodes, root };
        if strictness == Strictness::Strict {
            defaults::check(&avro, first_own)?;
        }
        let texts = Texts {
            stored: print::text(&avro, Form::Stored, &referenced)?,
            normalized: print::text(&avro, Form::Normalized, &referenced)?,
            identity: print::text(&avro, Form::Normalized, &[])?,
        };
        // A type is printed where it is first used, which can be deeper than where it was defined.
        Json::parse(&texts.stored)?;
        Ok((avro, texts))
    }

    /// The text with all references written out.
    pub fn resolved(&self) -> Option<String> {
        print::text(self, Form::Stored, &[]).ok()
    }
}

struct Parser {
    nodes: Vec<Node>,
    by_name: HashMap<Name, Id>,
    name_bytes: Budget,
    is_strict: bool,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<Id, SchemaError> {
        self.schema(&Json::parse_with_comments(text)?, "")
    }

    fn schema(&mut self, json: &Json, namespace: &str) -> Result<Id, SchemaError> {
        match json {
            Json::String(name) => self.by_type_name(name, namespace),
            Json::Array(branches) => self.union(branches, namespace),
            Json::Object(object) => self.object(object, namespace),
            other => Err(SchemaError::invalid(format_args!("{} is not a type", other.describe()))),
        }
    }

    fn object(&mut self, object: &Object, namespace: &str) -> Result<Id, SchemaError> {
        let kind = match required_text(object, "type")? {
            kind @ ("record" | "error" | "enum" | "fixed") => return self.definition(kind, object, namespace),
            "array" => Kind::Array(self.schema(required(object, "items")?, namespace)?),
            "map" => Kind::Map(self.schema(required(object, "values")?, namespace)?),
            name => match Primitive::from_name(name) {
                Some(primitive) => Kind::Primitive(primitive),
                None => return self.by_type_name(name, namespace),
            },
        };
        self.push(Node { kind, named: None, attributes: attributes(object, &TYPE_MEMBERS)? })
    }

    fn by_type_name(&mut self, text: &str, namespace: &str) -> Result<Id, SchemaError> {
        if let Some(primitive) = Primitive::from_name(text) {
            return self.push(Node { kind: Kind::Primitive(primitive), named: None, attributes: Vec::new() });
        }
        let name = self.name(text, namespace)?;
        let defined = |name| self.by_name.get(name).filter(|&&id| !matches!(self.nodes[id].kind, Kind::Undefined));
        match defined(&name).or(defined(&Name::new(text, ""))) {
            Some(&id) => Ok(id),
            None => self.node_of(&name),
        }
    }

    /// The node of a name, which is created if the name is new.
    fn node_of(&mut self, name: &Name) -> Result<Id, SchemaError> {
        if let Some(&id) = self.by_name.get(name) {
            return Ok(id);
        }
        self.by_name.insert(name.clone(), self.nodes.len());
        let named = Named { name: name.clone(), doc: None, aliases: Vec::new() };
        self.push(Node { kind: Kind::Undefined, named: Some(Box::new(named)), attributes: Vec::new() })
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<Id, SchemaError> {
        let mut ids = Vec::new();
        for branch in branches {
            ids.push(self.schema(branch, namespace)?);
        }
        let mut names = HashSet::new();
        for node in ids.iter().map(|&id| &self.nodes[id]) {
            if matches!(node.kind, Kind::Union(_)) {
                return Err(SchemaError::invalid("a union cannot directly contain a union"));
            }
            if !names.insert(node.full_name()) {
                return Err(SchemaError::invalid(format_args!("a union has '{}' twice", node.full_name())));
            }
        }
        self.push(Node { kind: Kind::Union(ids), named: None, attributes: Vec::new() })
    }

    fn definition(&mut self, kind: &str, object: &Object, namespace: &str) -> Result<Id, SchemaError> {
        let name = self.name(required_text(object, "name")?, object.text("namespace").unwrap_or(namespace))?;
        name.0.split('.').try_for_each(|part| self.check_identifier(part))?;
        if Primitive::from_name(&name.0).is_some() {
            return Err(SchemaError::invalid(format_args!("a type cannot be named '{}'", name.0)));
        }
        let mut attributes = attributes(object, &TYPE_MEMBERS)?;
        let kind = match kind {
            "enum" => {
                attributes.retain(|(name, _)| name != "default");
                self.enumeration(object).map_err(|error| error.within(format_args!("enum '{}'", name.0)))?
            }
            "fixed" => fixed(object)?,
            _ => self.record(object, &name, kind == "error")?,
        };
        let named = self.named(object, name)?;
        let id = self.node_of(&named.name)?;
        self.define(id, Node { kind, named: Some(named), attributes })
    }

    fn named(&mut self, object: &Object, name: Name) -> Result<Box<Named>, SchemaError> {
        let mut aliases = Vec::new();
        for alias in aliases_of(object)? {
            let alias = self.name(&alias, name.namespace())?;
            self.check_identifier(alias.short())?;
            aliases.push(alias);
        }
        let mut seen = HashSet::new();
        aliases.retain(|alias| seen.insert(alias.clone()));
        Ok(Box::new(Named { name, doc: object.text("doc").map(str::to_owned), aliases }))
    }

    /// A name may be defined again in the same way, as happens when two references contain one type.
    fn define(&mut self, id: Id, node: Node) -> Result<Id, SchemaError> {
        if matches!(self.nodes[id].kind, Kind::Undefined) {
            self.nodes[id] = node;
        } else if !self.is_same(&self.nodes[id], &node) {
            return Err(SchemaError::invalid(format_args!("'{}' is defined twice, differently", node.full_name())));
        }
        Ok(id)
    }

    fn is_same(&self, a: &Node, b: &Node) -> bool {
        let is_same_id = |a: Id, b: Id| {
            let (left, right) = (&self.nodes[a], &self.nodes[b]);
            a == b || left.named.is_none() && right.named.is_none() && self.is_same(left, right)
        };
        let is_same_field = |(a, b): (&Field, &Field)| {
            let default = |field: &Field| field.default.as_ref().map(|value| value.to_text(Spelling::CANONICAL));
            (&a.name, a.order, default(a)) == (&b.name, b.order, default(b))
                && is_same_attributes(&a.attributes, &b.attributes)
                && is_same_id(a.node, b.node)
        };
        let is_same_kind = match (&a.kind, &b.kind) {
            (Kind::Primitive(a), Kind::Primitive(b)) => a == b,
            (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
            (Kind::Enum(a), Kind::Enum(b)) => a.symbols == b.symbols,
            (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => is_same_id(*a, *b),
            (Kind::Union(a), Kind::Union(b)) => a.len() == b.len() && a.iter().zip(b).all(|(&a, &b)| is_same_id(a, b)),
            (Kind::Record(a), Kind::Record(b)) => {
                a.fields.len() == b.fields.len() && a.fields.iter().zip(&b.fields).all(is_same_field)
            }
            _ => false,
        };
        is_same_kind && is_same_attributes(&a.attributes, &b.attributes)
    }

    fn enumeration(&self, object: &Object) -> Result<Kind, SchemaError> {
        let symbols = strings(required(object, "symbols")?, "symbols")?;
        symbols.iter().try_for_each(|symbol| self.check_identifier(symbol))?;
        let positions = positions(symbols.iter(), "symbol")?;
        let default = object.text("default").map(str::to_owned);
        if let Some(default) = default.as_ref().filter(|default| self.is_strict && !positions.contains_key(*default)) {
            return Err(SchemaError::invalid(format_args!("the default '{default}' is not one of the symbols")));
        }
        Ok(Kind::Enum(Box::new(Enum { symbols, positions, default })))
    }

    fn record(&mut self, object: &Object, name: &Name, is_error: bool) -> Result<Kind, SchemaError> {
        let refusal = |why: &str| SchemaError::invalid(format_args!("record '{}': {why}", name.0));
        let listed =
            object.get("fields").and_then(Json::as_array).ok_or_else(|| refusal("'fields' must be an array"))?;
        let mut fields = Vec::new();
        for field in listed {
            let field = field.as_object().ok_or_else(|| refusal("a field must be an object"))?;
            let field_name = field.text("name").ok_or_else(|| refusal("a field has no name"))?;
            let parsed = self.field(field_name, field, name.namespace());
            fields.push(parsed.map_err(|error| error.within(format_args!("field '{field_name}'")))?);
        }
        let positions = positions(fields.iter().map(|field| &field.name), "field")?;
        Ok(Kind::Record(Box::new(Record { fields, positions, is_error })))
    }

    fn field(&mut self, name: &str, object: &Object, namespace: &str) -> Result<Field, SchemaError> {
        self.check_identifier(name)?;
        let node = self.schema(required(object, "type")?, namespace)?;
        let default = match object.get("default") {
            Some(Json::String(text)) if self.nodes[node].is_floating_point() => Some(float_default(text)),
            other => other.cloned(),
        };
        Ok(Field {
            name: name.to_owned(),
            node,
            doc: object.text("doc").map(str::to_owned),
            default,
            order: order(object)?,
            aliases: aliases_of(object)?,
            attributes: attributes(object, &FIELD_MEMBERS)?,
        })
    }

    fn name(&mut self, text: &str, namespace: &str) -> Result<Name, SchemaError> {
        let name = Name::new(text, namespace);
        check_length(&name.0)?;
        if self.name_bytes.spend(name.0.len()) { Ok(name) } else { Err(SchemaError::expands_too_much()) }
    }

    fn check_identifier(&self, name: &str) -> Result<(), SchemaError> {
        check_length(name)?;
        let is_valid = name.starts_with(|c: char| !c.is_ascii_digit())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if is_valid || !self.is_strict {
            return Ok(());
        }
        Err(SchemaError::invalid(format_args!(
            "'{name}' is not a valid name: it must have only A-Z, a-z, 0-9 and _, and cannot start with a digit"
        )))
    }

    fn push(&mut self, node: Node) -> Result<Id, SchemaError> {
        if self.nodes.len() == NODES_MAX {
            return Err(SchemaError::too_many_types());
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }
}

fn check_length(name: &str) -> Result<(), SchemaError> {
    match name.len() {
        ..=NAME_BYTES_MAX => Ok(()),
        _ => Err(SchemaError::TooLarge(format!("a name is longer than {NAME_BYTES_MAX} bytes"))),
    }
}

fn required<'a>(object: &'a Object, member: &str) -> Result<&'a Json, SchemaError> {
    object.get(member).ok_or_else(|| SchemaError::invalid(format_args!("'{member}' is missing")))
}

fn required_text<'a>(object: &'a Object, member: &str) -> Result<&'a str, SchemaError> {
    required(object, member)?.as_str().ok_or_else(|| SchemaError::invalid(format_args!("'{member}' must be a string")))
}

fn strings(json: &Json, member: &str) -> Result<Vec<String>, SchemaError> {
    let strings = json.as_array().and_then(|items| items.iter().map(|item| item.as_str().map(str::to_owned)).collect());
    strings.ok_or_else(|| SchemaError::invalid(format_args!("'{member}' must be an array of strings")))
}

fn aliases_of(object: &Object) -> Result<Vec<String>, SchemaError> {
    let mut aliases = object.get("aliases").map_or(Ok(Vec::new()), |json| strings(json, "aliases"))?;
    let mut seen = HashSet::new();
    aliases.retain(|alias| seen.insert(alias.clone()));
    Ok(aliases)
}

fn fixed(object: &Object) -> Result<Kind, SchemaError> {
    let size = required(object, "size")?.as_integer::<i32>().and_then(|size| usize::try_from(size).ok());
    size.map(Kind::Fixed).ok_or_else(|| SchemaError::invalid("'size' must be an integer that is not negative"))
}

fn order(object: &Object) -> Result<Option<&'static str>, SchemaError> {
    let Some(order) = object.get("order") else { return Ok(None) };
    match order.as_str().map(str::to_ascii_lowercase).as_deref() {
        Some("ascending") => Ok(None),
        Some("descending") => Ok(Some("descending")),
        Some("ignore") => Ok(Some("ignore")),
        _ => Err(SchemaError::invalid("'order' must be ascending, descending or ignore")),
    }
}

/// The default of a float or double may be a number in quotes.
fn float_default(text: &str) -> Json {
    match text.trim().parse::<f64>() {
        Ok(value) if value.is_finite() => {
            let mut digits = String::new();
            number::write_float(value, &mut digits);
            Json::Number(digits)
        }
        _ => Json::String(text.to_owned()),
    }
}

fn positions<'a>(names: impl Iterator<Item = &'a String>, what: &str) -> Result<HashMap<String, usize>, SchemaError> {
    let mut positions = HashMap::new();
    for (position, name) in names.enumerate() {
        if positions.insert(name.clone(), position).is_some() {
            return Err(SchemaError::invalid(format_args!("the {what} '{name}' occurs twice")));
        }
    }
    Ok(positions)
}

fn attributes(object: &Object, defined: &[&str]) -> Result<Vec<(String, Json)>, SchemaError> {
    if object.members().len() > ATTRIBUTES_MAX {
        return Err(SchemaError::TooLarge(format!("a type or field has more than {ATTRIBUTES_MAX} attributes")));
    }
    Ok(object.members().iter().filter(|(name, _)| !defined.contains(&name.as_str())).cloned().collect())
}

fn is_same_attributes(a: &[(String, Json)], b: &[(String, Json)]) -> bool {
    fn by_name(attributes: &[(String, Json)]) -> HashMap<&str, String> {
        attributes.iter().map(|(name, value)| (name.as_str(), value.to_text(Spelling::CANONICAL))).collect()
    }
    by_name(a) == by_name(b)
}
