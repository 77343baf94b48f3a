//! Protobuf. `protox` parses the text, and `prost-reflect` resolves it and converts records.
//!
//! Both trust their input: options may nest without a limit, and some invalid definitions cause a panic. So [`source`]
//! and [`check`] see every file first, and a descriptor is printed as text and then treated as text.

mod built_in;
mod check;
mod compare;
mod descriptor;
mod link;
mod options;
mod print;
mod record;
mod source;

pub(crate) use compare::Rules;

use crate::error::SchemaError;
use crate::format::{Reference, Strictness, Texts};
use base64::prelude::{BASE64_STANDARD, Engine};
use link::{Linked, Linker};
use print::Form;
use prost_reflect::{FileDescriptor, MessageDescriptor};
use std::collections::HashMap;

#[derive(Debug)]
pub(crate) struct Protobuf {
    file: FileDescriptor,
    /// The file as a FileDescriptorProto.
    encoded: Vec<u8>,
    /// Those of the imports too.
    messages: Vec<MessageDescriptor>,
    /// Indexes of `messages`, by full name.
    positions: HashMap<String, usize>,
}

impl Protobuf {
    pub fn parse(
        text: &str,
        references: &[Reference<'_>],
        strictness: Strictness,
    ) -> Result<(Self, Texts), SchemaError> {
        let link = |text: &str| Linker::new(references, strictness).link(text);
        let linked = match descriptor::from_base64(text)? {
            None => link(text)?,
            Some(encoded) => {
                // Custom options can be read only after the files that define them.
                let linked = link(&descriptor::to_text(&encoded, None)?)?;
                let pool = linked.file.parent_pool();
                if pool.all_extensions().len() == 0 || !linked.has_options {
                    linked
                } else {
                    link(&descriptor::to_text(&encoded, Some(pool))?)?
                }
            }
        };
        let stored = print::text(&linked.written, Form::Stored)?;
        // What is stored must be readable again, and is what counts from now on.
        let is_strict = strictness == Strictness::Strict;
        let link_printed = |text: &str| link(text).map_err(|error| error.within("the schema cannot be stored as text"));
        let Linked { written, file, encoded, has_options } =
            if is_strict && stored != text { link_printed(&stored)? } else { linked };
        let normalized = match has_options {
            true => print::text(&descriptor::decode(&encoded, Some(file.parent_pool()))?, Form::Normalized)?,
            false => print::text(&written, Form::Normalized)?,
        };
        if is_strict && normalized != stored {
            link_printed(&normalized)?;
        }
        let texts = Texts { stored, identity: normalized.clone(), normalized };
        let messages: Vec<_> = file.parent_pool().all_messages().collect();
        let positions = messages.iter().enumerate().map(|(index, it)| (it.full_name().to_owned(), index)).collect();
        Ok((Self { file, encoded, messages, positions }, texts))
    }

    pub fn serialized(&self) -> String {
        BASE64_STANDARD.encode(&self.encoded)
    }

    pub fn message_names(&self) -> Vec<String> {
        let own = self.messages.iter().filter(|message| self.defines(message) && !message.is_map_entry());
        own.map(|message| message.full_name().to_owned()).collect()
    }

    pub fn message_name(&self, indexes: &[usize]) -> Option<String> {
        self.message_at(indexes).map(|message| message.full_name().to_owned())
    }

    fn message_at(&self, indexes: &[usize]) -> Option<MessageDescriptor> {
        let (&first, nested) = indexes.split_first()?;
        nested.iter().try_fold(self.file.messages().nth(first)?, |message, &index| message.child_messages().nth(index))
    }

    fn defines(&self, message: &MessageDescriptor) -> bool {
        message.parent_file() == self.file
    }
}

/// A field's default `json_name`.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    words.next().unwrap_or_default().to_owned() + &words.map(capitalized).collect::<String>()
}

fn capitalized(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(chars).collect()
}

fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}
