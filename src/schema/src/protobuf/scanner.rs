//! The tokens of `.proto` text. Like Confluent's registry, it allows hyphens and leading digits in names.

use crate::error::SchemaError;
use crate::limits::PROTO_NAME_BYTES_MAX;
use std::fmt::Display;

type Result<T> = std::result::Result<T, SchemaError>;

#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    /// Starts with a token, or with a comment that does not end.
    pub rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Self {
        let mut scanner = Self { text, rest: text };
        scanner.advance(0);
        scanner
    }

    /// Takes a token, and skips the space and comments after it.
    fn advance(&mut self, len: usize) -> &'a str {
        let (token, mut rest) = self.rest.split_at(len);
        while let Some(skipped) = match rest.as_bytes() {
            [b' ' | b'\t'..=b'\r', ..] => Some(1),
            [b'/', b'/', ..] => Some(rest.find('\n').unwrap_or(rest.len())),
            [b'/', b'*', ..] => rest[2..].find("*/").map(|len| len + 4),
            _ => None,
        } {
            rest = &rest[skipped..];
        }
        self.rest = rest;
        token
    }

    pub fn peek(&self) -> Option<u8> {
        self.rest.as_bytes().first().copied()
    }

    pub fn take(&mut self, symbol: u8) -> bool {
        let is_next = self.peek() == Some(symbol);
        if is_next {
            self.advance(1);
        }
        is_next
    }

    /// Skips a comment of Protobuf's text format, if one is next.
    pub fn take_hash_comment(&mut self) -> bool {
        let is_next = self.peek() == Some(b'#');
        if is_next {
            self.advance(self.rest.find('\n').unwrap_or(self.rest.len()));
        }
        is_next
    }

    pub fn expect(&mut self, symbol: u8) -> Result<()> {
        if self.take(symbol) { Ok(()) } else { Err(self.expected(format_args!("'{}'", char::from(symbol)))) }
    }

    pub fn keyword(&mut self, word: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(word) else { return false };
        let is_next = match rest.as_bytes().first() {
            // Only these stand before a type. Any other word is the start of a package.
            Some(b'.') => matches!(word, "optional" | "required" | "repeated" | "extend" | "stream"),
            next => !next.copied().is_some_and(is_in_name),
        };
        if is_next {
            self.advance(word.len());
        }
        is_next
    }

    pub fn name(&mut self) -> Result<String> {
        match self.rest.bytes().position(|byte| !is_in_name(byte)).unwrap_or(self.rest.len()) {
            0 => Err(self.expected("a name")),
            len if len > PROTO_NAME_BYTES_MAX => Err(SchemaError::long_proto_name()),
            len => Ok(self.advance(len).to_owned()),
        }
    }

    /// It may start with a dot.
    pub fn dotted_name(&mut self) -> Result<String> {
        let mut name = if self.peek() == Some(b'.') { String::new() } else { self.name()? };
        while self.take(b'.') {
            name.extend([".", &self.name()?]);
            if name.len() > PROTO_NAME_BYTES_MAX + 1 {
                return Err(SchemaError::long_proto_name());
            }
        }
        Ok(name)
    }

    /// An identifier, or a number in its decimal form.
    pub fn word(&mut self) -> Result<String> {
        let sign = if self.take(b'-') { "-" } else { "" };
        let len = self.rest.bytes().take_while(|&byte| is_in_name(byte) || matches!(byte, b'.' | b'+')).count();
        let word = match &self.rest[..len] {
            word if word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') => word.to_owned(),
            word => decimal(word).ok_or_else(|| self.expected("a value"))?,
        };
        self.advance(len);
        Ok([sign, &word].concat())
    }

    pub fn integer(&mut self) -> Result<i32> {
        let start = *self;
        self.word().ok().and_then(|word| word.parse().ok()).ok_or_else(|| start.expected("a 32-bit integer"))
    }

    pub fn is_at_string(&self) -> bool {
        matches!(self.peek(), Some(b'"' | b'\''))
    }

    /// Adjacent literals are joined.
    pub fn bytes(&mut self) -> Result<Vec<u8>> {
        if !self.is_at_string() {
            return Err(self.expected("a string"));
        }
        let mut out = Vec::new();
        while self.is_at_string() {
            let len = unescape(&self.rest.as_bytes()[1..], self.peek(), &mut out);
            self.advance(2 + len.ok_or_else(|| self.error("the string is invalid or does not end"))?);
        }
        Ok(out)
    }

    pub fn string(&mut self) -> Result<String> {
        String::from_utf8(self.bytes()?).map_err(|_| self.error("the string is not UTF-8"))
    }

    pub fn expected(&self, what: impl Display) -> SchemaError {
        match self.rest.split_ascii_whitespace().next() {
            Some(next) if next.starts_with("/*") => self.error("the comment does not end"),
            Some(next) => self.error(format_args!("expected {what}, but found '{next:.30}'")),
            None => self.error(format_args!("expected {what}, but the text ends")),
        }
    }

    pub fn error(&self, why: impl Display) -> SchemaError {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let (line, column) = (before.matches('\n').count(), before.chars().rev().take_while(|&c| c != '\n').count());
        SchemaError::invalid(format_args!("line {}:{}: {why}", line + 1, column + 1))
    }
}

fn is_in_name(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-')
}

fn decimal(number: &str) -> Option<String> {
    let integer = match number.as_bytes() {
        [b'-', ..] => return None,
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&number[2..], 16),
        [b'0', ..] => u64::from_str_radix(number, 8),
        _ => number.parse(),
    };
    let float = || Some(format!("{:?}", number.strip_suffix(['f', 'F']).unwrap_or(number).parse::<f64>().ok()?));
    integer.ok().map(|integer| integer.to_string()).or_else(float)
}

/// Reads up to the quote `end`, or without one to the end of `text`. Returns the length before it.
pub(super) fn unescape(text: &[u8], end: Option<u8>, out: &mut Vec<u8>) -> Option<usize> {
    let mut rest = text;
    while rest.first().copied() != end {
        match *rest.split_off_first()? {
            b'\n' => return None,
            b'\\' if matches!(rest.first(), Some(b'0'..=b'7')) => out.push(digits(&mut rest, 8, 3)? as u8),
            b'\\' => match *rest.split_off_first()? {
                b'x' | b'X' => out.push(digits(&mut rest, 16, 2)? as u8),
                letter @ (b'u' | b'U') => {
                    let mut code = digits(&mut rest, 16, if letter == b'u' { 4 } else { 8 })?;
                    if let (0xd800..0xdc00, Some(low)) = (code, rest.strip_prefix(b"\\u")) {
                        rest = low;
                        code = 0x10000 + ((code & 0x3ff) << 10) + (digits(&mut rest, 16, 4)? & 0x3ff);
                    }
                    out.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
                }
                // These letters stand for the codes from 7 to 13.
                other => out.push(b"abtnvfr".iter().position(|&it| it == other).map_or(other, |at| 7 + at as u8)),
            },
            byte => out.push(byte),
        }
    }
    Some(text.len() - rest.len())
}

fn digits(rest: &mut &[u8], radix: u32, count_max: usize) -> Option<u32> {
    let count = rest.iter().take(count_max).take_while(|&&byte| char::from(byte).is_digit(radix)).count();
    u32::from_str_radix(str::from_utf8(rest.split_off(..count)?).ok()?, radix).ok()
}
