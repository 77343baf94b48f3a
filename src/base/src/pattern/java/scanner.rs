//! The characters of a pattern: quotes, flags, comments, and escapes that stand for one character.

use crate::pattern::PatternError;
use crate::pattern::cursor::Cursor;
use crate::pattern::folding::Folding;

pub(super) const LINE_TERMINATORS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// Replaces `\Q...\E` by escapes. Java does so before it parses, so that quotes work in classes too.
pub(super) fn unquote(pattern: &str) -> String {
    let (mut input, mut out) = (Cursor(pattern), String::new());
    while let Some(next) = input.take() {
        if next != '\\' {
            out.push(next);
        } else if input.skip("Q") {
            for c in input.take_until(r"\E").unwrap_or_else(|| input.take_while(|_| true)).chars() {
                match c {
                    '0'..='9' => out.extend([r"\x3", c.encode_utf8(&mut [0])]),
                    _ if c.is_ascii_alphabetic() || !c.is_ascii() => out.push(c),
                    _ => out.extend(['\\', c]),
                }
            }
        } else {
            out.extend(std::iter::once(next).chain(input.take()));
        }
    }
    out
}

#[derive(Clone, Copy, Default)]
pub(super) struct Flags {
    pub(super) ignores_case: bool,
    pub(super) is_multi_line: bool,
    pub(super) dot_matches_all: bool,
    pub(super) has_unix_lines: bool,
    pub(super) has_unicode_case: bool,
    pub(super) has_unicode_classes: bool,
    pub(super) has_comments: bool,
}

impl Flags {
    pub(super) fn folding(self) -> Folding {
        match (self.ignores_case, self.has_unicode_case) {
            (false, _) => Folding::None,
            (true, false) => Folding::Ascii,
            (true, true) => Folding::JavaUnicode,
        }
    }
}

/// Its methods pass over the white space and comments of `(?x)`; `raw` does not.
#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    pub(super) raw: Cursor<'a>,
    pub(super) flags: Flags,
}

impl Scanner<'_> {
    pub(super) fn peek(&mut self) -> Option<char> {
        while self.flags.has_comments {
            self.raw.take_while(is_space);
            if !self.raw.skip("#") {
                break;
            }
            let terminators = if self.flags.has_unix_lines { &['\n'][..] } else { &LINE_TERMINATORS };
            self.raw.take_while(|c| c != '\0' && !terminators.contains(&c));
        }
        self.raw.peek()
    }

    pub(super) fn take_if(&mut self, wanted: impl FnOnce(char) -> bool) -> Option<char> {
        self.peek().and_then(|_| self.raw.take_if(wanted))
    }

    pub(super) fn take(&mut self) -> Option<char> {
        self.take_if(|_| true)
    }

    pub(super) fn skip(&mut self, wanted: char) -> bool {
        self.take_if(|next| next == wanted).is_some()
    }

    pub(super) fn digit(&mut self, radix: u32) -> Option<u32> {
        self.take_if(|c| c.is_digit(radix))?.to_digit(radix)
    }

    /// `None` without a digit, or above `max`.
    pub(super) fn number(&mut self, radix: u32, max: u32) -> Option<u32> {
        let first = self.digit(radix)?;
        std::iter::from_fn(|| self.digit(radix))
            .try_fold(first, |number, digit| number.checked_mul(radix)?.checked_add(digit).filter(|n| *n <= max))
    }

    /// Applies the flags that follow `(?`.
    pub(super) fn set_flags(&mut self) -> Result<(), PatternError> {
        let mut is_on = true;
        while let Some(letter) = self.take_if(|c| "imsduxUc".contains(c) || c == '-' && is_on) {
            let flags = &mut self.flags;
            match letter {
                'i' => flags.ignores_case = is_on,
                'm' => flags.is_multi_line = is_on,
                's' => flags.dot_matches_all = is_on,
                'd' => flags.has_unix_lines = is_on,
                'u' => flags.has_unicode_case = is_on,
                'x' => flags.has_comments = is_on,
                'U' => (flags.has_unicode_classes, flags.has_unicode_case) = (is_on, is_on),
                'c' => return Err(PatternError::unsupported("canonical equivalence, (?c),")),
                _ => is_on = false,
            }
        }
        Ok(())
    }

    /// The code point of the escape that begins with a backslash and `letter`, which are taken.
    pub(super) fn escaped_character(&mut self, letter: char) -> Result<u32, PatternError> {
        let code = match letter {
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'e' => Some(0x1b),
            '0' => self.octal(),
            'x' if self.skip('{') => self.number(16, char::MAX.into()).filter(|_| self.skip('}')),
            'x' => self.hexadecimal(2),
            'u' => self.utf16(),
            'c' => self.take().map(|c| u32::from(c) ^ 0x40),
            'N' => return Err(PatternError::unsupported(r"a character by its name, \N{...},")),
            _ => (!letter.is_ascii_alphanumeric()).then_some(letter.into()),
        };
        code.ok_or_else(|| PatternError::invalid(format!(r"illegal escape sequence \{letter}")))
    }

    /// One to three digits, up to 0377.
    fn octal(&mut self) -> Option<u32> {
        let first = self.digit(8)?;
        let more = std::iter::from_fn(|| self.digit(8)).take(if first <= 3 { 2 } else { 1 });
        Some(more.fold(first, |code, digit| code * 8 + digit))
    }

    fn hexadecimal(&mut self, digits: usize) -> Option<u32> {
        (0..digits).try_fold(0, |code, _| Some(code * 16 + self.digit(16)?))
    }

    /// Four digits, and a second `\u` if the two make a surrogate pair.
    fn utf16(&mut self) -> Option<u32> {
        let first = self.hexadecimal(4)?;
        let mut ahead = *self;
        if (0xd800..0xdc00).contains(&first)
            && ahead.skip('\\')
            && ahead.skip('u')
            && let Some(second @ 0xdc00..0xe000) = ahead.hexadecimal(4)
        {
            *self = ahead;
            return Some(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00));
        }
        Some(first)
    }
}

pub(super) fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}
