//! The syntax tree of a `.proto` file.

pub(super) use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

const SCALARS: [(&str, Type); 15] = [
    ("string", Type::String),
    ("int32", Type::Int32),
    ("int64", Type::Int64),
    ("bool", Type::Bool),
    ("double", Type::Double),
    ("float", Type::Float),
    ("bytes", Type::Bytes),
    ("uint32", Type::Uint32),
    ("uint64", Type::Uint64),
    ("sint32", Type::Sint32),
    ("sint64", Type::Sint64),
    ("fixed32", Type::Fixed32),
    ("fixed64", Type::Fixed64),
    ("sfixed32", Type::Sfixed32),
    ("sfixed64", Type::Sfixed64),
];

#[derive(Debug, Default)]
pub(super) struct File {
    pub syntax: Option<String>,
    pub package: String,
    pub imports: Vec<Import>,
    pub options: Vec<Setting>,
    pub scope: Scope,
    pub services: Vec<Service>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Import {
    pub is_public: bool,
    pub name: String,
}

/// What both a file and a message can declare.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// In the order of their message indexes, with groups and map entries.
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extensions: Vec<Field>,
}

#[derive(Debug, Default)]
pub(super) struct Message {
    pub name: String,
    pub fields: Vec<Field>,
    pub oneofs: Vec<Oneof>,
    pub scope: Scope,
    pub reserved: Reserved,
    pub extension_ranges: Vec<(Range, Vec<Setting>)>,
    pub options: Vec<Setting>,
    /// It is the entry of a field that was written as `map<K, V>`.
    pub is_generated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Field {
    pub name: String,
    pub number: i32,
    /// As written, except that a map is repeated.
    pub label: Option<Label>,
    /// Linking replaces the name of a message or enum by a dot and its full name.
    pub type_name: String,
    pub is_group: bool,
    /// An index of [`Message::oneofs`].
    pub oneof: Option<usize>,
    /// Empty unless it is an extension.
    pub extendee: String,
    pub default: Option<Value>,
    pub json_name: Option<String>,
    pub options: Vec<Setting>,
}

#[derive(Debug)]
pub(super) struct Oneof {
    pub name: String,
    pub options: Vec<Setting>,
}

/// The first and the last number.
pub(super) type Range = (i32, i32);

#[derive(Debug, Default)]
pub(super) struct Reserved {
    pub ranges: Vec<Range>,
    pub names: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct Enum {
    pub name: String,
    pub values: Vec<EnumValue>,
    pub reserved: Reserved,
    pub options: Vec<Setting>,
}

#[derive(Debug)]
pub(super) struct EnumValue {
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

#[derive(Debug, Default)]
pub(super) struct Service {
    pub name: String,
    pub methods: Vec<Method>,
    pub options: Vec<Setting>,
}

#[derive(Debug)]
pub(super) struct Method {
    pub name: String,
    pub input: Argument,
    pub output: Argument,
    pub options: Vec<Setting>,
}

#[derive(Debug)]
pub(super) struct Argument {
    pub is_stream: bool,
    pub type_name: String,
}

/// One option with its value.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    /// Not empty. The name of an extension is in parentheses.
    pub path: Vec<String>,
    pub value: Value,
}

/// A value in Protobuf's text format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    /// An identifier or a decimal number, with its sign.
    Word(String),
    Bytes(Vec<u8>),
    List(Vec<Value>),
    /// The name of an extension is in square brackets.
    Message(Vec<(String, Value)>),
}

impl File {
    pub fn is_proto3(&self) -> bool {
        self.syntax.as_deref() == Some("proto3")
    }
}

impl Message {
    /// Whether it says that it is a map entry, and has the fields of one.
    pub fn is_map_entry(&self) -> bool {
        let [key, value] = &self.fields[..] else { return false };
        flag(&self.options, "map_entry") == Some(true)
            && (key.number, value.number) == (1, 2)
            && self.fields.iter().all(|field| field.label != Some(Label::Repeated) && !field.is_group)
            && scalar(&key.type_name).is_some_and(|it| !matches!(it, Type::Float | Type::Double | Type::Bytes))
    }
}

impl Setting {
    pub fn flag(name: &str, value: bool) -> Self {
        Self { path: vec![name.to_owned()], value: Value::Word(value.to_string()) }
    }
}

impl Value {
    /// The items of a list, or else the value itself.
    pub fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { std::slice::from_ref(self) }
    }
}

/// The value of a standard boolean option.
pub(super) fn flag(options: &[Setting], name: &str) -> Option<bool> {
    let option = options.iter().rfind(|option| option.path == [name])?;
    Some(matches!(&option.value, Value::Word(word) if word == "true"))
}

pub(super) fn scalar(name: &str) -> Option<Type> {
    SCALARS.iter().find(|(known, _)| *known == name).map(|(_, scalar)| *scalar)
}

/// Empty for a type that is not a scalar.
pub(super) fn scalar_name(scalar: Type) -> &'static str {
    SCALARS.iter().find(|(_, known)| *known == scalar).map_or("", |(name, _)| name)
}

pub(super) fn label_name(label: Label) -> &'static str {
    match label {
        Label::Optional => "optional",
        Label::Required => "required",
        Label::Repeated => "repeated",
    }
}

/// A field's default `json_name`.
pub(super) fn camel_case(name: &str) -> String {
    let (mut out, mut starts_word) = (String::with_capacity(name.len()), false);
    for c in name.chars() {
        if c != '_' {
            out.push(if starts_word { c.to_ascii_uppercase() } else { c });
        }
        starts_word = c == '_';
    }
    out
}

pub(super) fn map_entry_name(field: &str) -> String {
    camel_case(&format!("_{field}_entry"))
}

pub(super) fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { [scope, ".", name].concat() }
}

pub(super) fn short_name(full_name: &str) -> &str {
    full_name.rsplit_once('.').map_or(full_name, |(_, name)| name)
}
