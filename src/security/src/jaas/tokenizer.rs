//! Splits JAAS text as `java.io.StreamTokenizer` does with the settings that Kafka and the JDK give it.

use super::JaasError;
use zeroize::Zeroizing;

/// One token. It has no debug output: any word may be a password.
#[derive(PartialEq, Eq)]
pub(super) enum Token {
    /// A word, or what stood between quotes.
    Text(Zeroizing<String>),
    /// Any other character. Java reads digits, `.` and `-` as a number, which is valid nowhere in JAAS.
    Symbol(char),
    /// The end of the text.
    End,
}

pub(super) struct Tokenizer<'a> {
    text: &'a str,
    rest: &'a str,
    token_start: usize,
    /// `*` is a letter in files, and not in `sasl.jaas.config`.
    is_file: bool,
}

impl<'a> Tokenizer<'a> {
    pub(super) fn new(text: &'a str, is_file: bool) -> Self {
        Self { text, rest: text, token_start: 0, is_file }
    }

    pub(super) fn next_token(&mut self) -> Token {
        self.skip_blanks_and_comments();
        self.token_start = self.text.len() - self.rest.len();
        match self.take_if(|_| true) {
            None => Token::End,
            Some(quote @ ('"' | '\'')) => Token::Text(self.quoted(quote)),
            Some(first) if self.is_letter(first) => {
                let continues = |c: char| self.is_letter(c) || c.is_ascii_digit() || matches!(c, '.' | '-');
                self.rest = self.rest.trim_start_matches(continues);
                Token::Text(self.text[self.token_start..self.text.len() - self.rest.len()].to_owned().into())
            }
            Some(other) => Token::Symbol(other),
        }
    }

    /// An error at the last token. It gives the position and quotes nothing, so that no secret reaches a log.
    pub(super) fn error(&self, what: &'static str) -> JaasError {
        let before = &self.text[..self.token_start];
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        JaasError::Syntax { what, line: before.matches('\n').count() + 1, column }
    }

    fn is_letter(&self, c: char) -> bool {
        c.is_ascii_alphabetic() || c >= '\u{a0}' || matches!(c, '_' | '$') || (self.is_file && c == '*')
    }

    fn take_if(&mut self, wanted: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|c| wanted(*c))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn skip_blanks_and_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches(|c| c <= ' ');
            if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").map_or("", |(_, rest)| rest);
            } else if self.rest.starts_with('/') {
                // One slash is enough to start a line comment.
                self.rest = self.rest.trim_start_matches(|c| !matches!(c, '\n' | '\r'));
            } else {
                return;
            }
        }
    }

    /// The end of the line closes a string too.
    fn quoted(&mut self, quote: char) -> Zeroizing<String> {
        // Room for any usual secret: growing would leave copies that are not wiped.
        let mut value = Zeroizing::new(String::with_capacity(self.rest.len().min(256)));
        while let Some(c) = self.take_if(|_| true).filter(|c| *c != quote && !matches!(c, '\n' | '\r')) {
            value.extend(if c == '\\' { self.escaped() } else { Some(c) });
        }
        value
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.take_if(|_| true)? {
            first @ '0'..='7' => {
                let more_digits = if first <= '3' { 2 } else { 1 };
                let digits = (0..more_digits).map_while(|_| self.take_if(|c| c.is_digit(8))?.to_digit(8));
                char::from_u32(digits.fold(first.to_digit(8)?, |value, digit| value * 8 + digit))?
            }
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            other => other,
        })
    }
}
