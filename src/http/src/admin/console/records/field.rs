//! Conditions on a field of a JSON document, such as `customer.id = 42` (pure). The document is read in one pass, and
//! nothing of it is kept.

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::cmp::Ordering;
use std::fmt;

/// The longer of two that begin alike comes first.
const OPERATORS: [(&str, &[Ordering]); 7] = [
    ("!=", &[Ordering::Less, Ordering::Greater]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    ("==", &[Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    ("<", &[Ordering::Less]),
    (">", &[Ordering::Greater]),
];

pub struct Condition {
    /// Names with dots between them. `None` stands for any field at any depth.
    path: Option<String>,
    /// Without one, the field only has to exist.
    comparison: Option<(&'static [Ordering], Operand)>,
}

struct Operand {
    text: String,
    integer: Option<i128>,
    float: Option<f64>,
}

impl Operand {
    /// In quotes, it is not a number.
    fn new(text: &str) -> Self {
        match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(quoted) => Self { text: quoted.into(), integer: None, float: None },
            None => {
                let float = text.parse().ok().filter(|number: &f64| number.is_finite());
                Self { text: text.into(), integer: text.parse().ok(), float }
            }
        }
    }
}

impl Condition {
    /// `None` without a path.
    pub fn parse(text: &str) -> Option<Self> {
        let operator_at =
            |at: usize| OPERATORS.iter().find(|(sign, _)| text[at..].starts_with(sign)).map(|it| (at, it));
        let (path, comparison) = match text.char_indices().find_map(|(at, _)| operator_at(at)) {
            Some((at, (sign, accepted))) => {
                (&text[..at], Some((*accepted, Operand::new(text[at + sign.len()..].trim()))))
            }
            None => (text, None),
        };
        let path = path.trim().trim_start_matches("$.").replace('[', ".").replace(']', "");
        let path = path.trim_start_matches('.');
        (!path.is_empty()).then(|| Self { path: Some(path.into()), comparison })
    }

    pub fn any_field_equals(text: &str) -> Self {
        Self { path: None, comparison: Some((&[Ordering::Equal], Operand::new(text))) }
    }

    /// Text that every matching document contains, however its writer escapes strings. It may be empty.
    pub fn word(&self) -> &str {
        let source = match &self.comparison {
            // The same number may be written with more or fewer decimals.
            Some(([Ordering::Equal], Operand { text, float: Some(_), .. })) => {
                let digits = text.split('.').next().unwrap_or_default().trim_start_matches(['+', '-', '0']);
                if text.contains(['e', 'E']) { "" } else { digits }
            }
            Some(([Ordering::Equal], operand)) => &operand.text,
            _ => self.path.as_deref().unwrap_or_default(),
        };
        let words = source.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
        // A number in a path may be an index.
        let is_path = !matches!(self.comparison, Some(([Ordering::Equal], _)));
        words
            .filter(|word| !is_path || word.parse::<usize>().is_err())
            .max_by_key(|word| word.len())
            .unwrap_or_default()
    }

    /// False for what is not JSON.
    pub fn holds_in(&self, json: &[u8]) -> bool {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let walk = Walk { condition: self, rest: self.path.as_deref().unwrap_or_default() };
        walk.deserialize(&mut serde_json::Deserializer::from_slice(json)).unwrap_or(false)
    }
}

/// A value of the document, from which `rest` of the path leads to the field.
#[derive(Clone, Copy)]
struct Walk<'a> {
    condition: &'a Condition,
    rest: &'a str,
}

impl Walk<'_> {
    /// The walk into the member `name`, which may have dots of its own.
    fn enter(self, name: &str) -> Option<Self> {
        if self.condition.path.is_none() {
            return Some(self);
        }
        let rest = self.rest.strip_prefix(name).filter(|_| !name.is_empty())?;
        Some(Self { rest: if rest.is_empty() { rest } else { rest.strip_prefix('.')? }, ..self })
    }

    fn only_has_to_exist(self) -> bool {
        self.rest.is_empty() && self.condition.comparison.is_none()
    }

    /// `compare` gives `None` for values of different types, which are unequal and nothing else.
    fn scalar<E>(self, compare: impl FnOnce(&Operand) -> Option<Ordering>) -> Result<bool, E> {
        let holds = |(accepted, operand): &(&[Ordering], Operand)| match compare(operand) {
            Some(order) => accepted.contains(&order),
            None => *accepted == [Ordering::Less, Ordering::Greater],
        };
        Ok(self.rest.is_empty() && self.condition.comparison.as_ref().is_none_or(holds))
    }

    fn integer<E>(self, value: i128) -> Result<bool, E> {
        self.scalar(|it| it.integer.map(|other| value.cmp(&other)).or_else(|| (value as f64).partial_cmp(&it.float?)))
    }

    fn constant<E>(self, name: &str) -> Result<bool, E> {
        self.scalar(|it| (it.text == name).then_some(Ordering::Equal))
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<bool, E> {
        self.constant("null")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        self.constant(if value { "true" } else { "false" })
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<bool, E> {
        self.integer(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<bool, E> {
        self.integer(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<bool, E> {
        self.scalar(|it| value.partial_cmp(&it.float?))
    }

    /// Protobuf's JSON has 64-bit numbers in quotes.
    fn visit_str<E: Error>(self, value: &str) -> Result<bool, E> {
        match (&self.condition.comparison, value.parse()) {
            (Some((_, Operand { float: Some(_), .. })), Ok(number)) => self.integer(number),
            _ => self.scalar(|it| Some(value.cmp(&it.text))),
        }
    }

    /// One element is enough, unless the path gives an index.
    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<bool, A::Error> {
        let (first, rest) = self.rest.split_once('.').unwrap_or((self.rest, ""));
        let (wanted, mut holds) = (first.parse::<usize>().ok(), self.only_has_to_exist());
        let walk = if wanted.is_some() { Self { rest, ..self } } else { self };
        let mut index = 0;
        while let Some(holds_here) = elements.next_element_seed(walk)? {
            holds |= holds_here && wanted.is_none_or(|wanted| wanted == index);
            index += 1;
        }
        Ok(holds)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<bool, A::Error> {
        let mut holds = self.only_has_to_exist();
        while let Some(entered) = members.next_key_seed(Member(self))? {
            match entered {
                Some(walk) => holds |= members.next_value_seed(walk)?,
                None => IgnoredAny = members.next_value()?,
            }
        }
        Ok(holds)
    }
}

/// Reads the name of a member without allocating.
struct Member<'a>(Walk<'a>);

impl<'de, 'a> DeserializeSeed<'de> for Member<'a> {
    type Value = Option<Walk<'a>>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'a> Visitor<'_> for Member<'a> {
    type Value = Option<Walk<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.enter(name))
    }
}
