//! Which records a search finds (pure). Every condition has bytes that a match must contain unless it is decoded, so most
//! batches cost one `memmem`.

use super::decoder::{Decoder, Part};
use super::field::Condition;
use crate::admin::console::{Error, Result};
use corelog_record::Record;
use memchr::memmem::Finder;
use std::fmt::Write;
use std::ops::RangeInclusive;

/// The conditions as the user wrote them. A record must meet all.
#[derive(Default)]
pub struct Query {
    /// Anywhere in the key, the value or the headers.
    pub text: Option<String>,
    /// The whole key, as text or as a number; or any field of a decoded key.
    pub key: Option<String>,
    /// `name` or `name=value`.
    pub header: Option<String>,
    /// A [`Condition`] on the value.
    pub field: Option<String>,
    pub from_ms: Option<i64>,
    pub until_ms: Option<i64>,
}

pub struct Filter {
    pub times: RangeInclusive<i64>,
    text: Option<(String, Spellings)>,
    key: Option<(Condition, Spellings)>,
    header: Option<(Spellings, Option<String>)>,
    field: Option<(Condition, Spellings)>,
}

/// Byte strings that mean the same.
struct Spellings(Vec<Finder<'static>>);

impl Spellings {
    fn new(spellings: impl IntoIterator<Item = Vec<u8>>) -> Self {
        let mut spellings = Vec::from_iter(spellings);
        spellings.dedup();
        Self(spellings.iter().map(|bytes| Finder::new(bytes).into_owned()).collect())
    }

    fn occur_in(&self, bytes: &[u8]) -> bool {
        self.0.iter().any(|finder| finder.find(bytes).is_some())
    }

    fn include(&self, bytes: &[u8]) -> bool {
        self.0.iter().any(|finder| finder.needle() == bytes)
    }
}

impl Filter {
    pub fn new(query: Query) -> Result<Self> {
        let times = query.from_ms.unwrap_or(i64::MIN)..=query.until_ms.unwrap_or(i64::MAX);
        if times.is_empty() {
            return Err(Error::invalid("The time range ends before it begins."));
        }
        let field = query.field.map(|text| {
            Condition::parse(&text).ok_or(Error::invalid("Write the JSON field as in customer.id = 42 or total > 100."))
        });
        let header = query.header.map(|text| {
            let (name, value) = text.split_once('=').map_or((&*text, None), |(name, value)| (name, Some(value)));
            (Spellings::new([name.trim().into()]), value.map(|value| value.trim().to_owned()))
        });
        let key = query.key.map(|text| {
            let int = text.parse::<i32>().map(|number| number.to_be_bytes().to_vec());
            let long = text.parse::<i64>().map(|number| number.to_be_bytes().to_vec());
            let quoted = format!("\"{text}\"").into_bytes();
            let spellings = [text.clone().into_bytes(), quoted].into_iter().chain(int).chain(long);
            (Condition::any_field_equals(&text), Spellings::new(spellings))
        });
        let text = query.text.map(|text| (text.clone(), Spellings::new([escaped(&text).into(), text.into()])));
        let field = field.transpose()?.map(|condition| {
            let word = Spellings::new([condition.word().into()]);
            (condition, word)
        });
        Ok(Self { times, text, key, header, field })
    }

    /// Whether every record matches.
    pub fn is_empty(&self) -> bool {
        !self.needs_decoding() && self.header.is_none() && self.times == (i64::MIN..=i64::MAX)
    }

    pub fn needs_decoding(&self) -> bool {
        self.text.is_some() || self.key.is_some() || self.field.is_some()
    }

    /// False if no record of a batch can match without being decoded.
    pub fn may_match_in(&self, records: &[u8]) -> bool {
        let wanted = [
            self.text.as_ref().map(|it| &it.1),
            self.field.as_ref().map(|it| &it.1),
            self.key.as_ref().map(|it| &it.1),
            self.header.as_ref().map(|it| &it.0),
        ];
        wanted.into_iter().flatten().all(|spellings| spellings.occur_in(records))
    }

    /// All conditions but the time. The cheap ones come first.
    pub fn matches(&self, record: &Record<'_>, decoder: &mut Decoder<'_>) -> bool {
        self.matches_header(record)
            && self.matches_key(record, decoder)
            && self.matches_text(record, decoder)
            && self.matches_field(record, decoder)
    }

    fn matches_header(&self, record: &Record<'_>) -> bool {
        let Some((name, wanted)) = &self.header else { return true };
        let is_wanted = |value: Option<&[u8]>| wanted.as_ref().is_none_or(|it| value == Some(it.as_bytes()));
        record.headers.iter().any(|(key, value)| name.include(key) && is_wanted(value))
    }

    fn matches_key(&self, record: &Record<'_>, decoder: &mut Decoder<'_>) -> bool {
        let Some((any_field, spellings)) = &self.key else { return true };
        let is_wanted = |json: String| spellings.include(json.as_bytes()) || any_field.holds_in(json.as_bytes());
        record.key.is_some_and(|key| spellings.include(key)) || json(record, Part::Key, decoder).is_some_and(is_wanted)
    }

    fn matches_text(&self, record: &Record<'_>, decoder: &mut Decoder<'_>) -> bool {
        let Some((text, spellings)) = &self.text else { return true };
        let has_text = |bytes: Option<&[u8]>| bytes.is_some_and(|bytes| spellings.occur_in(bytes));
        let has_decoded_text = |part| {
            decoder.may_add(record, part, text) && has_text(json(record, part, decoder).as_ref().map(String::as_bytes))
        };
        has_text(record.value)
            || has_text(record.key)
            || record.headers.iter().any(|(key, value)| has_text(Some(key)) || has_text(value))
            || [Part::Value, Part::Key].into_iter().any(has_decoded_text)
    }

    fn matches_field(&self, record: &Record<'_>, decoder: &mut Decoder<'_>) -> bool {
        let Some((condition, word)) = &self.field else { return true };
        let Some(value) = record.value else { return false };
        let has_word = word.occur_in(value);
        if !has_word && !decoder.may_add(record, Part::Value, condition.word()) {
            return false;
        }
        match json(record, Part::Value, decoder) {
            Some(json) => condition.holds_in(json.as_bytes()),
            None => has_word && condition.holds_in(value),
        }
    }
}

fn json(record: &Record<'_>, part: Part, decoder: &mut Decoder<'_>) -> Option<String> {
    Some(decoder.decode(record, part)?.ok()?.json)
}

/// As in JSON that is written in ASCII, which is Python's default.
fn escaped(text: &str) -> String {
    text.encode_utf16().fold(String::new(), |mut out, unit| {
        let _ = match u8::try_from(unit) {
            Ok(byte @ ..0x80) => out.write_char(byte.into()),
            _ => write!(out, "\\u{unit:04x}"),
        };
        out
    })
}
