//! A file as an encoded FileDescriptorProto. The field numbers here are those of descriptor.proto.
//! The structs of `prost-types` would drop custom options.

mod reader;
mod writer;

pub(super) use reader::read;
pub(super) use writer::write;

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};

/// The fields that hold a scope.
struct ScopeFields {
    messages: u32,
    enums: u32,
    extensions: u32,
}

const FILE_SCOPE: ScopeFields = ScopeFields { messages: 4, enums: 5, extensions: 7 };
const MESSAGE_SCOPE: ScopeFields = ScopeFields { messages: 3, enums: 4, extensions: 6 };

/// The fields that hold what is reserved.
struct ReservedFields {
    ranges: u32,
    names: u32,
    /// How far a range's end is beyond its last number.
    excess: i32,
}

const MESSAGE_RESERVED: ReservedFields = ReservedFields { ranges: 9, names: 10, excess: 1 };
const ENUM_RESERVED: ReservedFields = ReservedFields { ranges: 4, names: 5, excess: 0 };

/// `None` for `.proto` text, which always has a character that base64 lacks.
pub(super) fn from_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')).ok()
}
