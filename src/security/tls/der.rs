//! The few steps through DER for which the encoded bytes are needed, not their meaning.

use x509_parser::asn1_rs::{Any, FromDer};

pub const OCTET_STRING: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const EXPLICIT_0: u8 = 0xA0;

/// One element.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    /// With tag and length.
    pub encoded: &'a [u8],
    /// Without them.
    pub content: &'a [u8],
}

/// The elements inside the SEQUENCE or SET that `encoded` begins with.
pub fn children(encoded: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut rest = Any::from_der(encoded).ok()?.1.data;
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (after, any) = Any::from_der(rest).ok()?;
        found.push(Element { encoded: &rest[..rest.len() - after.len()], content: any.data });
        rest = after;
    }
    Some(found)
}

/// An element whose content is `parts`.
pub fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let len = content.len().to_be_bytes();
    let len = &len[content.len().leading_zeros() as usize / 8..];
    match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => [&[tag, short][..], &content].concat(),
        _ => [&[tag, 0x80 | len.len() as u8][..], len, &content].concat(),
    }
}
