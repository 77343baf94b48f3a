//! Distinguished names, compared as Java's `X500Principal` compares them.

use super::certificate::keyword;
use super::der::{self, Element, PRINTABLE_STRING, UTF8_STRING};
use unicode_normalization::UnicodeNormalization;

/// A name in canonical form. Its components are in the certificate's order, the most general first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name(Vec<Vec<Attribute>>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Attribute {
    /// Case, repeated spaces and the choice between PrintableString and UTF8String do not count.
    Text(&'static str, String),
    /// All other attributes and string types are compared byte by byte.
    Encoded(Vec<u8>),
}

impl Name {
    /// `None` if `encoded` is not a DER name.
    pub fn parse(encoded: &[u8]) -> Option<Self> {
        let component = |set: &Element| {
            let mut attributes: Vec<_> = der::children(set.encoded)?.iter().map(attribute).collect::<Option<_>>()?;
            attributes.sort();
            Some(attributes)
        };
        der::children(encoded)?.iter().map(component).collect::<Option<_>>().map(Self)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this name is `base` or lies below it.
    pub fn is_within(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }
}

fn attribute(pair: &Element) -> Option<Attribute> {
    let [oid, value] = der::children(pair.encoded)?[..] else { return None };
    let text = str::from_utf8(value.content).ok().filter(|_| matches!(value.tag(), PRINTABLE_STRING | UTF8_STRING));
    Some(match keyword(&der::oid(oid)?).zip(text) {
        Some((keyword, text)) => {
            let words: Vec<_> = text.split(' ').filter(|word| !word.is_empty()).collect();
            Attribute::Text(keyword, words.join(" ").to_uppercase().to_lowercase().nfkd().collect())
        }
        None => Attribute::Encoded(pair.content.to_vec()),
    })
}
