//! Exact comparison of decimal numbers of any length (pure). A float would take long ids and amounts for equal.

use std::borrow::Cow;
use std::cmp::Ordering;

/// `sign` × 0.`digits` × 10^`exponent`.
pub struct Decimal<'a> {
    sign: i8,
    exponent: i128,
    /// From the first to the last that is not zero. The decimal point may be among them.
    digits: Cow<'a, str>,
}

impl<'a> Decimal<'a> {
    /// Takes JSON's numbers, and also `+1`, `007`, `.5` and `Infinity`.
    pub fn parse(text: &'a str) -> Option<Self> {
        let sign = if text.starts_with('-') { -1 } else { 1 };
        let text = text.strip_prefix(['-', '+']).unwrap_or(text);
        if text == "Infinity" {
            return Some(Self { sign, exponent: i128::MAX, digits: "".into() });
        }
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = || whole.bytes().chain(fraction.bytes());
        if all().next().is_none() || !all().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let zeros = all().take_while(|it| *it == b'0').count();
        let exponent = i128::from(exponent.parse::<i64>().ok()?) + whole.len() as i128 - zeros as i128;
        let digits = mantissa.trim_matches(['0', '.']);
        Some(Self { sign: if digits.is_empty() { 0 } else { sign }, exponent, digits: digits.into() })
    }

    pub fn into_owned(self) -> Decimal<'static> {
        Decimal { sign: self.sign, exponent: self.exponent, digits: self.digits.into_owned().into() }
    }

    /// The digits that every spelling of the number has.
    pub fn digits(&self) -> impl Iterator<Item = char> {
        self.digits.chars().filter(|c| *c != '.')
    }

    pub fn compare(&self, other: &Decimal<'_>) -> Ordering {
        let size = self.exponent.cmp(&other.exponent).then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then(match self.sign {
            0 => Ordering::Equal,
            1 => size,
            _ => size.reverse(),
        })
    }
}
