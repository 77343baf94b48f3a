//! Character classes and escapes.

use super::parser::Parser;
use crate::pattern::class::{self, CATEGORIES, Ranges};
use crate::pattern::folding::Folding;
use crate::pattern::{PatternError, excerpt};
use regex_syntax::hir::ClassUnicode;

/// The scripts of Unicode 6.0, which re2j knows.
const SCRIPTS: &str = "\
    Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid Canadian_Aboriginal \
    Carian Cham Cherokee Common Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari Egyptian_Hieroglyphs Ethiopic \
    Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited \
    Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Lao \
    Latin Lepcha Limbu Linear_B Lisu Lycian Lydian Malayalam Mandaic Meetei_Mayek Mongolian Myanmar New_Tai_Lue Nko \
    Ogham Ol_Chiki Old_Italic Old_Persian Old_South_Arabian Old_Turkic Oriya Osmanya Phags_Pa Phoenician Rejang \
    Runic Samaritan Saurashtra Shavian Sinhala Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham \
    Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Vai Yi";
/// The properties that `(?i)` widens in re2j.
const FOLDED_PROPERTIES: [&str; 6] = ["Lu", "Lt", "Mn", "Common", "Inherited", "Greek"];

impl Parser<'_> {
    /// What follows `[`.
    pub(super) fn bracketed_class(&mut self) -> Result<ClassUnicode, PatternError> {
        let is_negated = self.input.skip("^");
        let mut ranges = Ranges::new();
        // A `]` in the first place stands for itself.
        loop {
            match self.inner_class()? {
                Some(class) => ranges.extend(class.iter()),
                None => self.range(&mut ranges)?,
            }
            if self.input.skip("]") {
                return self.classes.signed(ClassUnicode::new(ranges), is_negated);
            }
        }
    }

    /// `[:alpha:]`, `\d` or `\pL` between brackets, if one comes next.
    fn inner_class(&mut self) -> Result<Option<ClassUnicode>, PatternError> {
        let start = self.input;
        if start.0.len() > self.last_posix_end && self.input.skip("[:") {
            let is_negated = self.input.skip("^");
            let class = self.input.take_until(":]").and_then(class::posix).ok_or_else(invalid_range)?;
            return self.named_class(&class, self.folding(), is_negated).map(Some);
        }
        let class = if self.input.skip(r"\") { self.escaped_class()? } else { None };
        if class.is_none() {
            self.input = start;
        }
        Ok(class)
    }

    fn range(&mut self, ranges: &mut Ranges) -> Result<(), PatternError> {
        let first = self.class_character()?;
        let last =
            if !self.input.0.starts_with("-]") && self.input.skip("-") { self.class_character()? } else { first };
        if last < first { Err(invalid_range()) } else { self.classes.add_range(ranges, (first, last), self.folding()) }
    }

    fn class_character(&mut self) -> Result<u32, PatternError> {
        match self.input.take() {
            Some('\\') => self.escaped_character(),
            Some(literal) => Ok(literal.into()),
            None => Err(PatternError::invalid("missing closing ]")),
        }
    }

    /// What follows a backslash, if it is a class.
    pub(super) fn escaped_class(&mut self) -> Result<Option<ClassUnicode>, PatternError> {
        let Some(letter) = self.input.take_if(|c| "dDsSwWpP".contains(c)) else { return Ok(None) };
        let is_negated = letter.is_ascii_uppercase();
        let class = match letter.to_ascii_lowercase() {
            'd' => class::posix("digit"),
            'w' => class::posix("word"),
            's' => Some(class::of_ranges(&[('\t', '\n'), ('\x0c', '\r'), (' ', ' ')])),
            _ => return self.property(is_negated).map(Some),
        };
        class.map(|class| self.named_class(&class, self.folding(), is_negated)).transpose()
    }

    /// What follows `\p` or `\P`.
    fn property(&mut self, is_negated: bool) -> Result<ClassUnicode, PatternError> {
        let name = match self.input.take().ok_or_else(invalid_range)? {
            '{' => self.input.take_until("}").ok_or_else(invalid_range)?.to_owned(),
            letter => letter.to_string(),
        };
        let (name, is_negated) = name.strip_prefix('^').map_or((&*name, is_negated), |name| (name, !is_negated));
        let is_in = |names: &str| names.split(' ').any(|known| known == name);
        let class = match name {
            "Any" => Some(class::of_ranges(&[('\0', char::MAX)])),
            "C" => self.classes.properties("Cc Cf Co")?,
            "Cs" => Some(ClassUnicode::empty()),
            // re2j widens it by a few capitals only.
            "Ll" if self.folding() != Folding::None => return Err(PatternError::unsupported(r"\p{Ll} under (?i)")),
            "Unknown" => return Err(PatternError::unsupported(r"\p{Unknown}")),
            _ if is_in(CATEGORIES) || is_in(SCRIPTS) => self.classes.properties(name)?,
            _ => None,
        };
        let folding = if FOLDED_PROPERTIES.contains(&name) { self.folding() } else { Folding::None };
        self.named_class(&class.ok_or_else(invalid_range)?, folding, is_negated)
    }

    fn named_class(
        &mut self,
        class: &ClassUnicode,
        folding: Folding,
        is_negated: bool,
    ) -> Result<ClassUnicode, PatternError> {
        let folded = self.classes.folded(class, folding)?;
        Ok(if is_negated { class::complement(&folded) } else { folded })
    }

    /// The code point that follows a backslash.
    pub(super) fn escaped_character(&mut self) -> Result<u32, PatternError> {
        let start = self.input.0;
        let first =
            self.input.take().ok_or_else(|| PatternError::invalid("trailing backslash at end of expression"))?;
        let code = match first {
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'v' => Some(0x0b),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            // A single digit but 0 would be a back reference, which RE2 lacks.
            '1'..='7' if !self.input.peek().is_some_and(|c| c.is_digit(8)) => None,
            '0'..='7' => {
                let more = std::iter::from_fn(|| self.input.take_if(|c| c.is_digit(8))).take(2);
                std::iter::once(first).chain(more).try_fold(0, |code, digit| Some(code * 8 + digit.to_digit(8)?))
            }
            'x' => self.hexadecimal(),
            _ => (!first.is_ascii_alphanumeric()).then_some(first.into()),
        };
        let escape = &start[..start.len() - self.input.0.len()];
        code.ok_or_else(|| PatternError::invalid(format!(r"invalid escape sequence: \{}", excerpt(escape))))
    }

    fn hexadecimal(&mut self) -> Option<u32> {
        if !self.input.skip("{") {
            return Some(self.input.take()?.to_digit(16)? * 16 + self.input.take()?.to_digit(16)?);
        }
        let code = u32::from_str_radix(self.input.take_while(|c| c.is_ascii_hexdigit()), 16).ok()?;
        (code <= char::MAX.into() && self.input.skip("}")).then_some(code)
    }
}

fn invalid_range() -> PatternError {
    PatternError::invalid("invalid character class range")
}
