//! Resolves a file against its imports.

use super::check::{Checker, NAME_BYTES_MAX};
use super::{built_in, descriptor, options, source};
use crate::error::SchemaError;
use crate::format::{Reference, Strictness};
use crate::limits::{Budget, PROTO_DECLARATIONS_MAX};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage};
use std::collections::{BTreeSet, HashMap};

/// As Confluent calls the file that has no name.
const FILE_NAME: &str = "default";
const IMPORT_DEPTH_MAX: usize = 100;

pub(super) struct Linked {
    /// With names and options as they were written.
    pub written: FileDescriptorProto,
    pub file: FileDescriptor,
    /// The resolved FileDescriptorProto.
    pub encoded: Vec<u8>,
    /// False if `file` lacks the options, because one of them is not defined. Confluent accepts that.
    pub has_options: bool,
}

pub(super) struct Linker<'a> {
    references: &'a [Reference<'a>],
    strictness: Strictness,
    pool: DescriptorPool,
    checker: Checker,
    declarations: Budget,
    /// For each added file: itself, and what it imports publicly.
    exports: HashMap<String, BTreeSet<String>>,
    /// The chain of imports that is being added.
    importing: Vec<String>,
}

impl<'a> Linker<'a> {
    pub fn new(references: &'a [Reference<'a>], strictness: Strictness) -> Self {
        Self {
            references,
            strictness,
            pool: DescriptorPool::new(),
            checker: Checker::default(),
            declarations: Budget::new(PROTO_DECLARATIONS_MAX),
            exports: HashMap::new(),
            importing: Vec::new(),
        }
    }

    pub fn link(mut self, text: &str) -> Result<Linked, SchemaError> {
        let written = source::parse(FILE_NAME, text, &mut self.declarations)?;
        let mut file = written.clone();
        self.add_imports(&mut file)?;
        self.checker.file(&file)?;
        // A pool is inconsistent after an error, so the first attempt has a copy.
        let mut attempt = self.pool.clone();
        let has_options = !self.checker.redefines_options
            && options::are_shallow(&mut file)
            && attempt.add_file_descriptor_proto(file.clone()).is_ok();
        if has_options {
            self.pool = attempt;
        } else {
            drop(attempt);
            options::strip(&mut file, !self.checker.redefines_options);
            self.pool.add_file_descriptor_proto(file).map_err(SchemaError::invalid)?;
        }
        let file = self.pool.get_file_by_name(FILE_NAME).ok_or_else(|| SchemaError::invalid("the file is missing"))?;
        Ok(Linked { encoded: encode(&file, &written)?, written, file, has_options })
    }

    /// Lists all that the file can see as plain imports, since `prost-reflect` follows public ones only one step, or
    /// else in exponential time. Returns what the file exports.
    fn add_imports(&mut self, file: &mut FileDescriptorProto) -> Result<BTreeSet<String>, SchemaError> {
        let public: BTreeSet<i32> = file.public_dependency.drain(..).collect();
        let (mut visible, mut exported) = (BTreeSet::new(), BTreeSet::from([file.name().to_owned()]));
        for (index, name) in (0..).zip(&file.dependency) {
            self.add_import(name)?;
            let Some(exports) = self.exports.get(name) else { continue };
            if !self.declarations.spend(exports.len()) {
                return Err(SchemaError::too_many_declarations());
            }
            visible.extend(exports.iter().cloned());
            exported.extend(exports.iter().filter(|_| public.contains(&index)).cloned());
        }
        file.dependency = visible.into_iter().collect();
        file.weak_dependency.clear();
        Ok(exported)
    }

    fn add_import(&mut self, name: &str) -> Result<(), SchemaError> {
        if self.exports.contains_key(name) {
            return Ok(());
        }
        if name == FILE_NAME || self.importing.iter().any(|outer| outer == name) {
            return Err(SchemaError::invalid(format_args!("'{name}' imports itself")));
        }
        if self.importing.len() == IMPORT_DEPTH_MAX || name.len() > NAME_BYTES_MAX {
            return Err(SchemaError::TooLarge(format!(
                "imports nest deeper than {IMPORT_DEPTH_MAX} levels, or have a name of more than {NAME_BYTES_MAX} bytes"
            )));
        }
        let Some(mut file) = self.open(name).map_err(|error| error.in_reference(name))? else {
            return match self.strictness {
                Strictness::Lenient => Ok(()),
                Strictness::Strict => Err(SchemaError::invalid(format_args!(
                    "the import '{name}' is not one of the references: register it, and list it in 'references'"
                ))),
            };
        };
        self.importing.push(name.to_owned());
        let exports = self.add_imports(&mut file)?;
        self.importing.pop();
        self.pool.add_file_descriptor_proto(*file).map_err(|error| SchemaError::invalid(error).in_reference(name))?;
        self.exports.insert(name.to_owned(), exports);
        Ok(())
    }

    /// Protobuf's own files cannot be replaced by a reference.
    fn open(&mut self, name: &str) -> Result<Option<Box<FileDescriptorProto>>, SchemaError> {
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            return Ok(Some(Box::new(file.file_descriptor_proto().clone())));
        }
        let text = match self.references.iter().find(|reference| reference.name == name) {
            Some(Reference { text, .. }) => match descriptor::from_base64(text)? {
                Some(encoded) => Some(descriptor::to_text(&encoded, None)?),
                None => Some((*text).to_owned()),
            },
            None => built_in::source(name),
        };
        let Some(text) = text else { return Ok(None) };
        let mut file = source::parse(name, &text, &mut self.declarations)?;
        self.checker.file(&file)?;
        if self.checker.redefines_options {
            return Err(SchemaError::invalid("import it as google/protobuf/descriptor.proto"));
        }
        options::strip(&mut file, true);
        Ok(Some(Box::new(file)))
    }
}

/// With the imports as they were written. Only a dynamic message keeps the custom options.
fn encode(file: &FileDescriptor, written: &FileDescriptorProto) -> Result<Vec<u8>, SchemaError> {
    let imports = FileDescriptorProto {
        dependency: written.dependency.clone(),
        public_dependency: written.public_dependency.clone(),
        weak_dependency: written.weak_dependency.clone(),
        ..FileDescriptorProto::default()
    };
    let mut message =
        DynamicMessage::decode(imports.descriptor(), &file.encode_to_vec()[..]).map_err(SchemaError::invalid)?;
    message.clear_field_by_name("dependency");
    message.transcode_from(&imports).map_err(SchemaError::invalid)?;
    Ok(message.encode_to_vec())
}
