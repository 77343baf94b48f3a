//! The JSON parser.

use super::{Json, Object, Spelling, write_name, write_separator};
use crate::error::SchemaError;
use crate::limits::{Budget, DEPTH_MAX, JSON_VALUES_MAX};

const NUMBER_BYTES_MAX: usize = 1000;
const EXPONENT_DIGITS_MAX: usize = 9;

impl Json {
    pub fn parse(text: &str) -> Result<Self, SchemaError> {
        Parser { text, at: 0, values: Budget::new(JSON_VALUES_MAX), allows_comments: false }.document()
    }

    /// Checks a text and prints it without spaces. It builds no tree, which takes twenty times the memory.
    pub fn compact(text: &str) -> Result<String, SchemaError> {
        let mut parser = Parser { text, at: 0, values: Budget::new(JSON_VALUES_MAX), allows_comments: false };
        let mut out = String::with_capacity(text.len());
        parser.copy(0, &mut out)?;
        parser.end(out)
    }

    /// Avro's schemas may have the comments of Java.
    pub fn parse_with_comments(text: &str) -> Result<Self, SchemaError> {
        Parser { text, at: 0, values: Budget::new(JSON_VALUES_MAX), allows_comments: true }.document()
    }
}

struct Parser<'a> {
    text: &'a str,
    /// Always at the start of a character.
    at: usize,
    values: Budget,
    allows_comments: bool,
}

impl<'a> Parser<'a> {
    fn document(mut self) -> Result<Json, SchemaError> {
        let value = self.value(0)?;
        self.end(value)
    }

    fn copy(&mut self, depth: usize, out: &mut String) -> Result<(), SchemaError> {
        self.skip_space();
        let (open, close) = match self.rest().as_bytes().first() {
            Some(b'[') if depth < DEPTH_MAX && self.values.spend(1) => ('[', "]"),
            Some(b'{') if depth < DEPTH_MAX && self.values.spend(1) => ('{', "}"),
            // A scalar, or the error for a limit.
            _ => return self.value(depth).map(|value| value.write(Spelling::AS_WRITTEN, out)),
        };
        out.push(open);
        self.list(close, |parser| {
            if open == '{' {
                write_name(&parser.name()?, out);
            } else {
                write_separator(out);
            }
            parser.copy(depth + 1, out)
        })?;
        out.push_str(close);
        Ok(())
    }

    fn end<T>(mut self, value: T) -> Result<T, SchemaError> {
        self.skip_space();
        if self.rest().is_empty() { Ok(value) } else { Err(self.expected("the end of the text")) }
    }

    fn value(&mut self, depth: usize) -> Result<Json, SchemaError> {
        if !self.values.spend(1) {
            return Err(SchemaError::TooLarge(format!("the JSON has more than {JSON_VALUES_MAX} values")));
        }
        self.skip_space();
        match self.rest().as_bytes().first() {
            Some(b'[' | b'{') if depth == DEPTH_MAX => {
                Err(SchemaError::TooLarge(format!("the JSON nests deeper than {DEPTH_MAX} levels")))
            }
            Some(b'[') => self.list("]", |parser| parser.value(depth + 1)).map(Json::Array),
            Some(b'{') => self.list("}", |parser| parser.member(depth + 1)).map(|it| Json::Object(Object::new(it))),
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.take("null") => Ok(Json::Null),
            _ if self.take("true") => Ok(Json::Bool(true)),
            _ if self.take("false") => Ok(Json::Bool(false)),
            _ => Err(self.expected("a value")),
        }
    }

    fn list<T>(
        &mut self,
        end: &str,
        mut item: impl FnMut(&mut Self) -> Result<T, SchemaError>,
    ) -> Result<Vec<T>, SchemaError> {
        self.at += 1;
        let mut items = Vec::new();
        loop {
            self.skip_space();
            if self.take(end) {
                items.shrink_to_fit();
                return Ok(items);
            }
            if !items.is_empty() && !self.take(",") {
                return Err(self.expected(&format!("',' or '{end}'")));
            }
            items.push(item(self)?);
        }
    }

    fn member(&mut self, depth: usize) -> Result<(String, Json), SchemaError> {
        Ok((self.name()?, self.value(depth)?))
    }

    fn name(&mut self) -> Result<String, SchemaError> {
        self.skip_space();
        let name = self.string()?;
        self.skip_space();
        if self.take(":") { Ok(name) } else { Err(self.expected("':'")) }
    }

    fn string(&mut self) -> Result<String, SchemaError> {
        if !self.take("\"") {
            return Err(self.expected("a name in double quotes"));
        }
        let mut text = String::new();
        loop {
            text.push_str(self.take_while(|byte| byte >= b' ' && byte != b'"' && byte != b'\\'));
            if self.take("\"") {
                return Ok(text);
            }
            if !self.take("\\") {
                return Err(self.expected("the closing '\"'"));
            }
            if self.rest().starts_with('u') {
                self.at -= 1;
                let units: Vec<u16> = std::iter::from_fn(|| self.code_unit()).collect();
                if units.is_empty() {
                    return Err(self.expected("four hexadecimal digits after \\u"));
                }
                text.push_str(&String::from_utf16_lossy(&units));
                continue;
            }
            text.push(match self.rest().as_bytes().first() {
                Some(&byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
                Some(b'n') => '\n',
                Some(b'r') => '\r',
                Some(b't') => '\t',
                Some(b'b') => '\u{8}',
                Some(b'f') => '\u{c}',
                _ => return Err(self.expected("an escape sequence")),
            });
            self.at += 1;
        }
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest().strip_prefix("\\u")?.get(..4).filter(|digits| !digits.starts_with('+'))?;
        let unit = u16::from_str_radix(digits, 16).ok()?;
        self.at += 6;
        Some(unit)
    }

    fn number(&mut self) -> Result<Json, SchemaError> {
        let start = self.at;
        self.take("-");
        if !self.take("0") {
            self.digits()?;
        }
        if self.take(".") {
            self.digits()?;
        }
        let mut exponent_digits = 0;
        if self.take("e") || self.take("E") {
            _ = self.take("+") || self.take("-");
            exponent_digits = self.digits()?;
        }
        if self.at - start > NUMBER_BYTES_MAX || exponent_digits > EXPONENT_DIGITS_MAX {
            self.at = start;
            return Err(self.expected("a shorter number"));
        }
        Ok(Json::Number(self.text[start..self.at].to_owned()))
    }

    fn digits(&mut self) -> Result<usize, SchemaError> {
        match self.take_while(|byte| byte.is_ascii_digit()).len() {
            0 => Err(self.expected("a digit")),
            count => Ok(count),
        }
    }

    fn skip_space(&mut self) {
        loop {
            self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'));
            if !self.allows_comments {
                return;
            }
            if self.take("//") {
                self.take_while(|byte| byte != b'\n');
            } else if let Some(len) = self.rest().strip_prefix("/*").and_then(|comment| comment.find("*/")) {
                self.at += len + 4;
            } else {
                return;
            }
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn take(&mut self, token: &str) -> bool {
        let is_next = self.rest().starts_with(token);
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    /// `accepts` must treat all bytes outside of ASCII alike.
    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a str {
        let rest = self.rest();
        let len = rest.bytes().position(|byte| !accepts(byte)).unwrap_or(rest.len());
        self.at += len;
        &rest[..len]
    }

    fn expected(&self, what: &str) -> SchemaError {
        let before = &self.text[..self.at];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|&c| c != '\n').count() + 1;
        SchemaError::Invalid(format!("invalid JSON at line {line}, column {column}: expected {what}"))
    }
}
