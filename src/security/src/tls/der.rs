//! The few steps through DER for which the encoded bytes are needed, not their meaning.

use x509_parser::asn1_rs::{Any, FromBer, FromDer, Oid};

pub const OCTET_STRING: u8 = 0x04;
pub const UTF8_STRING: u8 = 0x0C;
pub const PRINTABLE_STRING: u8 = 0x13;
pub const SEQUENCE: u8 = 0x30;
pub const EXPLICIT_0: u8 = 0xA0;
const CONSTRUCTED: u8 = 0x20;

/// A PKCS#12 file nests about ten levels.
const BER_DEPTH_MAX: usize = 32;

/// One element.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    /// With tag and length.
    pub encoded: &'a [u8],
    /// Without them.
    pub content: &'a [u8],
}

impl Element<'_> {
    pub fn tag(&self) -> u8 {
        self.encoded.first().copied().unwrap_or_default()
    }
}

/// The element that `encoded` begins with.
pub fn first(encoded: &[u8]) -> Option<Element<'_>> {
    let (after, any) = Any::from_der(encoded).ok()?;
    Some(Element { encoded: encoded.get(..encoded.len() - after.len())?, content: any.data })
}

/// The elements inside the SEQUENCE or SET that `encoded` begins with.
pub fn children(encoded: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut rest = first(encoded)?.content;
    let mut found = Vec::new();
    while !rest.is_empty() {
        let element = first(rest)?;
        rest = rest.get(element.encoded.len()..)?;
        found.push(element);
    }
    Some(found)
}

/// An OBJECT IDENTIFIER in dotted form.
pub fn oid(element: Element) -> Option<String> {
    Some(Oid::from_der(element.encoded).ok()?.1.to_id_string())
}

/// The BER element that `encoded` begins with, rewritten with definite lengths and each OCTET STRING in one piece.
pub fn from_ber(mut encoded: &[u8]) -> Option<Vec<u8>> {
    let (tag, content) = take_ber(&mut encoded, BER_DEPTH_MAX)?;
    Some(encode(tag, &[&content]))
}

fn take_ber(encoded: &mut &[u8], depth_left: usize) -> Option<(u8, Vec<u8>)> {
    const LONG_TAG: u8 = 0x1F;
    let tag = *encoded.first().filter(|tag| **tag & LONG_TAG != LONG_TAG)?;
    let (after, Any { data: mut inner, .. }) = Any::from_ber(encoded).ok()?;
    *encoded = after;
    if tag & CONSTRUCTED == 0 {
        return Some((tag, inner.to_vec()));
    }
    let (is_in_pieces, mut content) = (tag == OCTET_STRING | CONSTRUCTED, Vec::new());
    while !inner.is_empty() {
        let (tag, child) = take_ber(&mut inner, depth_left.checked_sub(1)?)?;
        content.extend(if is_in_pieces { child } else { encode(tag, &[&child]) });
    }
    Some((if is_in_pieces { OCTET_STRING } else { tag }, content))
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
