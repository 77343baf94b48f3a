//! The linked types of a schema, in layers: Protobuf's own files, the imports, and the file itself.
//! The versions of a subject share the lower layers.

use super::syntax::{Label, Type};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Pool {
    base: Option<Arc<Pool>>,
    /// Ids count on from those of the base.
    pub first_message: usize,
    pub first_enum: usize,
    pub next_file: usize,
    pub messages: Vec<MessageType>,
    pub enums: Vec<EnumType>,
    /// By full name, with the file that defines it.
    pub types: HashMap<String, (Kind, usize)>,
    /// By the full name of the extended message.
    pub extensions: HashMap<String, Extensions>,
    /// By a file's name: that file, and those that it imports publicly.
    pub exports: HashMap<String, BTreeSet<usize>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Scalar(Type),
    Enum(usize),
    Message(usize),
    /// A stored schema may use a type of an import that it has no reference for.
    Undefined,
}

#[derive(Debug, Default)]
pub(super) struct MessageType {
    pub full_name: String,
    pub package_len: usize,
    /// Sorted by number.
    pub fields: Vec<FieldType>,
    /// Indexes of `fields`, by name and by JSON name.
    pub by_name: HashMap<String, usize>,
    pub by_json_name: HashMap<String, usize>,
    /// Indexes of the fields that have a value even if a record lacks them, and of those that it must have.
    pub implicit: Vec<usize>,
    pub required: Vec<usize>,
    pub oneofs: Vec<OneofType>,
    /// Ids, by message index.
    pub nested: Vec<usize>,
    pub is_map_entry: bool,
}

#[derive(Debug)]
pub(super) struct OneofType {
    pub name: String,
    /// Indexes of the message's fields.
    pub members: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct FieldType {
    /// Both names of an extension are its full name in square brackets.
    pub name: String,
    pub json_name: String,
    pub number: u32,
    pub label: Option<Label>,
    pub kind: Kind,
    pub oneof: Option<usize>,
    pub is_group: bool,
    pub is_packed: bool,
    /// As an option, it is left out of the descriptors in generated code.
    pub is_source_only: bool,
    pub has_presence: bool,
}

#[derive(Debug)]
pub(super) struct EnumType {
    pub full_name: String,
    /// The first name of each number.
    pub names: HashMap<i32, String>,
    pub numbers: HashMap<String, i32>,
}

#[derive(Debug, Default)]
pub(super) struct Extensions {
    pub fields: HashMap<u32, FieldType>,
    /// By full name.
    pub numbers: HashMap<String, u32>,
}

impl Pool {
    pub fn over(base: Arc<Self>) -> Self {
        Self {
            first_message: base.first_message + base.messages.len(),
            first_enum: base.first_enum + base.enums.len(),
            next_file: base.next_file,
            base: Some(base),
            ..Self::default()
        }
    }

    /// From the top.
    pub fn layers(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |pool| pool.base.as_deref())
    }

    pub fn message(&self, id: usize) -> &MessageType {
        match &self.base {
            Some(base) if id < self.first_message => base.message(id),
            _ => &self.messages[id - self.first_message],
        }
    }

    pub fn enumeration(&self, id: usize) -> &EnumType {
        match &self.base {
            Some(base) if id < self.first_enum => base.enumeration(id),
            _ => &self.enums[id - self.first_enum],
        }
    }

    pub fn kind(&self, full_name: &str) -> Option<Kind> {
        self.layers().find_map(|pool| pool.types.get(full_name)).map(|(kind, _)| *kind)
    }

    pub fn message_of(&self, kind: Kind) -> Option<&MessageType> {
        if let Kind::Message(id) = kind { Some(self.message(id)) } else { None }
    }

    /// The message that the URL of an `Any` names.
    pub fn message_at_url(&self, url: &str) -> Option<&MessageType> {
        self.message_of(self.kind(url.rsplit_once('/')?.1)?)
    }

    /// The key and the value, if `field` is a map.
    pub fn map_of(&self, field: &FieldType) -> Option<&[FieldType; 2]> {
        self.message_of(field.kind).filter(|entry| entry.is_map_entry && field.is_repeated())?.fields.first_chunk()
    }

    /// A field or an extension.
    pub fn field<'a>(&'a self, message: &'a MessageType, number: u32) -> Option<&'a FieldType> {
        let extension = |pool: &'a Self| pool.extensions.get(&message.full_name)?.fields.get(&number);
        message.field(number).or_else(|| self.layers().find_map(extension))
    }

    pub fn extension(&self, message: &MessageType, full_name: &str) -> Option<&FieldType> {
        let mut layers = self.layers().filter_map(|pool| pool.extensions.get(&message.full_name));
        layers.find_map(|extensions| extensions.fields.get(extensions.numbers.get(full_name)?))
    }

    pub fn exports_of(&self, file: &str) -> Option<&BTreeSet<usize>> {
        self.layers().find_map(|pool| pool.exports.get(file))
    }
}

impl MessageType {
    pub fn field(&self, number: u32) -> Option<&FieldType> {
        self.fields.binary_search_by_key(&number, |field| field.number).ok().map(|index| &self.fields[index])
    }

    pub fn fields_at<'a>(&'a self, indexes: &'a [usize]) -> impl Iterator<Item = &'a FieldType> {
        indexes.iter().map(|&index| &self.fields[index])
    }

    /// Without the package.
    pub fn local_name(&self) -> &str {
        self.full_name[self.package_len..].trim_start_matches('.')
    }
}

impl FieldType {
    pub fn is_repeated(&self) -> bool {
        self.label == Some(Label::Repeated)
    }
}
