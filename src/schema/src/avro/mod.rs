//! Avro, as its Java library 1.12 parses, prints and compares it.

mod compare;
mod decimal;
mod decode;
mod defaults;
mod encode;
mod parse;
mod print;

pub(crate) use compare::Rules;

use crate::json::Json;
use corelog_base::varint;
use std::collections::HashMap;

/// An index of [`Avro::nodes`].
type Id = usize;

#[derive(Debug)]
pub(crate) struct Avro {
    /// The types of the schema and its references. A named type has one node, however often it is used.
    nodes: Vec<Node>,
    root: Id,
}

#[derive(Debug)]
struct Node {
    kind: Kind,
    named: Option<Box<Named>>,
    /// Members that Avro does not define, and those of logical types.
    attributes: Vec<(String, Json)>,
}

#[derive(Debug)]
enum Kind {
    Primitive(Primitive),
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Fixed(usize),
    Enum(Box<Enum>),
    Record(Box<Record>),
    /// A name that is used before its definition. None is left after parsing.
    Undefined,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

/// In the order of [`Primitive`].
const PRIMITIVES: [(&str, Primitive); 8] = [
    ("null", Primitive::Null),
    ("boolean", Primitive::Boolean),
    ("int", Primitive::Int),
    ("long", Primitive::Long),
    ("float", Primitive::Float),
    ("double", Primitive::Double),
    ("bytes", Primitive::Bytes),
    ("string", Primitive::String),
];

#[derive(Debug)]
struct Named {
    name: Name,
    doc: Option<String>,
    aliases: Vec<Name>,
}

/// A full name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Name(String);

#[derive(Debug)]
struct Enum {
    symbols: Vec<String>,
    positions: HashMap<String, usize>,
    default: Option<String>,
}

#[derive(Debug)]
struct Record {
    fields: Vec<Field>,
    positions: HashMap<String, usize>,
    is_error: bool,
}

#[derive(Debug)]
struct Field {
    name: String,
    node: Id,
    doc: Option<String>,
    default: Option<Json>,
    /// Unless it is ascending.
    order: Option<&'static str>,
    aliases: Vec<String>,
    attributes: Vec<(String, Json)>,
}

impl Primitive {
    fn from_name(name: &str) -> Option<Self> {
        PRIMITIVES.iter().find(|(known, _)| *known == name).map(|&(_, primitive)| primitive)
    }
}

impl Name {
    /// `namespace` applies unless the name has a dot.
    fn new(name: &str, namespace: &str) -> Self {
        match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", short) => Self(short.to_owned()),
            (namespace, short) => Self(format!("{namespace}.{short}")),
        }
    }

    fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |(namespace, _)| namespace)
    }

    fn short(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, short)| short)
    }
}

impl Node {
    fn type_name(&self) -> &'static str {
        match &self.kind {
            Kind::Primitive(primitive) => PRIMITIVES[*primitive as usize].0,
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Fixed(_) => "fixed",
            Kind::Enum(_) => "enum",
            Kind::Record(_) | Kind::Undefined => "record",
        }
    }

    /// What tells the branches of a union apart.
    fn full_name(&self) -> &str {
        self.named.as_ref().map_or(self.type_name(), |named| &named.name.0)
    }

    fn attribute(&self, name: &str) -> Option<&Json> {
        self.attributes.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    fn is_null(&self) -> bool {
        matches!(self.kind, Kind::Primitive(Primitive::Null))
    }

    fn is_floating_point(&self) -> bool {
        matches!(self.kind, Kind::Primitive(Primitive::Float | Primitive::Double))
    }
}

impl Avro {
    pub fn record_names(&self) -> Vec<String> {
        let root = [self.root];
        let branches = if let Kind::Union(branches) = &self.nodes[self.root].kind { &branches[..] } else { &root };
        branches.iter().map(|&id| self.nodes[id].full_name().to_owned()).collect()
    }

    pub fn record_name(&self, body: &[u8]) -> Option<String> {
        let id = match &self.nodes[self.root].kind {
            Kind::Union(branches) => *branches.get(usize::try_from(varint::read_i64(body).ok()?.0).ok()?)?,
            _ => self.root,
        };
        Some(self.nodes[id].full_name().to_owned())
    }

    /// A type in a message: its name, or the names of a union's first branches.
    fn describe(&self, id: Id) -> impl std::fmt::Display + '_ {
        struct Description<'a>(&'a Avro, Id);
        impl std::fmt::Display for Description<'_> {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                const BRANCHES_MAX: usize = 8;
                let nodes = &self.0.nodes;
                let Kind::Union(branches) = &nodes[self.1].kind else { return f.write_str(nodes[self.1].full_name()) };
                let names: Vec<&str> = branches.iter().take(BRANCHES_MAX).map(|&id| nodes[id].full_name()).collect();
                write!(f, "[{}{}]", names.join(", "), if branches.len() > BRANCHES_MAX { ", ..." } else { "" })
            }
        }
        Description(self, id)
    }
}
