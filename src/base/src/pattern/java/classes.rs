//! Character classes. Case is folded here, so that the translation needs no flags.

use super::fragment::Fragment;
use super::parser::{NESTING_MAX, Parser};
use super::{properties, scanner};
use crate::pattern::PatternError;
use crate::pattern::class::{self, Ranges};
use crate::pattern::folding::{Folding, java_case_key};
use regex_syntax::hir::ClassUnicode;

const HORIZONTAL_SPACE: [(char, char); 9] = [
    ('\t', '\t'),
    (' ', ' '),
    ('\u{a0}', '\u{a0}'),
    ('\u{1680}', '\u{1680}'),
    ('\u{180e}', '\u{180e}'),
    ('\u{2000}', '\u{200a}'),
    ('\u{202f}', '\u{202f}'),
    ('\u{205f}', '\u{205f}'),
    ('\u{3000}', '\u{3000}'),
];
const VERTICAL_SPACE: [(char, char); 3] = [('\n', '\r'), ('\u{85}', '\u{85}'), ('\u{2028}', '\u{2029}')];

/// One side of `&&`, or all between the brackets.
struct Operand {
    class: ClassUnicode,
    /// It begins with a nested class, and goes on with something else.
    is_mixed: bool,
}

impl Parser<'_> {
    pub(super) fn literal(&mut self, code: u32) -> Result<Fragment, PatternError> {
        let mut ranges = Ranges::new();
        self.add_character(&mut ranges, code)?;
        Ok(Fragment::class(&ClassUnicode::new(ranges)))
    }

    fn add_character(&mut self, ranges: &mut Ranges, code: u32) -> Result<(), PatternError> {
        let folding = self.input.flags.folding();
        let key =
            char::from_u32(code).filter(|_| folding == Folding::JavaUnicode).map_or(code, |c| java_case_key(c).into());
        self.classes.add_range(ranges, (key, key), folding)
    }

    /// What follows `[`.
    pub(super) fn bracketed_class(&mut self, depth: usize) -> Result<ClassUnicode, PatternError> {
        if depth > NESTING_MAX {
            return Err(PatternError::TOO_DEEP);
        }
        let is_negated = self.input.raw.skip("^");
        let mut class = self.operand(depth, true)?.class;
        while self.input.raw.skip("&&") {
            let right = self.operand(depth, false)?;
            if right.is_mixed && self.input.raw.0.starts_with("&&") {
                return Err(PatternError::unsupported("a nested class and further characters between two &&"));
            }
            class.intersect(&right.class);
            class = self.classes.signed(class, false)?;
        }
        self.input.skip(']');
        self.classes.signed(class, is_negated)
    }

    /// Reads up to the next `&&` or `]`.
    fn operand(&mut self, depth: usize, is_first: bool) -> Result<Operand, PatternError> {
        let (mut ranges, mut is_empty, mut is_mixed) = (Ranges::new(), true, false);
        let begins_nested = self.input.peek() == Some('[');
        loop {
            let next = self.input.peek().ok_or_else(|| PatternError::invalid("unclosed character class"))?;
            let after = self.input.raw.0.chars().nth(1);
            // A `]` in the first place stands for itself.
            if next == '&' && after == Some('&') || next == ']' && !(is_first && is_empty) {
                break;
            }
            // Java's result for these depends on how it happens to parse them.
            let is_spaced = self.input.flags.has_comments && after.is_some_and(|c| c == '#' || scanner::is_space(c));
            if next == '&' && (!is_first || is_spaced) {
                return Err(PatternError::unsupported("a single & after && or before white space of (?x)"));
            }
            if self.input.skip('[') {
                ranges.extend(self.bracketed_class(depth + 1)?.iter());
            } else {
                is_mixed = begins_nested;
                self.add_element(&mut ranges)?;
            }
            is_empty = false;
        }
        match is_empty {
            true => Err(PatternError::unsupported("&& with nothing on one side")),
            false => Ok(Operand { class: ClassUnicode::new(ranges), is_mixed }),
        }
    }

    /// Reads a character, a range or an escape that is a class.
    fn add_element(&mut self, ranges: &mut Ranges) -> Result<(), PatternError> {
        let mut ahead = self.input.raw;
        if !ahead.0.starts_with(r"\v-")
            && ahead.skip(r"\")
            && let Some(letter) = ahead.take()
        {
            let start = std::mem::replace(&mut self.input.raw, ahead);
            match self.escaped_class(letter)? {
                Some(class) => {
                    ranges.extend(class.iter());
                    return Ok(());
                }
                None => self.input.raw = start,
            }
        }
        let first = self.class_character()?;
        let is_range = self.input.peek() == Some('-') && !self.input.raw.0[1..].starts_with(['[', ']']);
        if !is_range {
            return self.add_character(ranges, first);
        }
        self.input.take();
        match self.class_character()? {
            last if last < first => Err(PatternError::invalid("illegal character range")),
            last => self.classes.add_range(ranges, (first, last), self.input.flags.folding()),
        }
    }

    fn class_character(&mut self) -> Result<u32, PatternError> {
        let unclosed = || PatternError::invalid("unclosed character class");
        match self.input.take().ok_or_else(unclosed)? {
            '\\' => match self.input.raw.take().ok_or_else(unclosed)? {
                // At either end of a range, `\v` is the vertical tab.
                'v' => Ok(0x0b),
                letter => self.input.escaped_character(letter),
            },
            literal => Ok(literal.into()),
        }
    }

    /// The class of the escape that begins with a backslash and `letter`, which are taken, if it is one.
    pub(super) fn escaped_class(&mut self, letter: char) -> Result<Option<ClassUnicode>, PatternError> {
        let flags = self.input.flags;
        let class = match (letter.to_ascii_lowercase(), flags.has_unicode_classes) {
            ('d', false) => class::posix("digit"),
            ('s', false) => class::posix("space"),
            ('w', false) => class::posix("word"),
            ('d', true) => Some(properties::class_of("IsDigit", flags, &mut self.classes)?),
            ('s', true) => Some(properties::class_of("IsWhite_Space", flags, &mut self.classes)?),
            ('w', true) => Some(properties::class_of("IsWord", flags, &mut self.classes)?),
            ('h', _) => Some(class::of_ranges(&HORIZONTAL_SPACE)),
            ('v', _) => Some(class::of_ranges(&VERTICAL_SPACE)),
            ('p', _) => Some(properties::class_of(&self.property_name()?, flags, &mut self.classes)?),
            _ => None,
        };
        class.map(|class| self.classes.signed(class, letter.is_ascii_uppercase())).transpose()
    }

    fn property_name(&mut self) -> Result<String, PatternError> {
        let name = match self.input.take() {
            Some('{') => self.input.peek().and_then(|_| self.input.raw.take_until("}")).map(str::to_owned),
            letter => letter.map(String::from),
        };
        name.ok_or_else(|| PatternError::invalid("unclosed character family"))
    }
}
