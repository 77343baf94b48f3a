//! A translated part of a pattern.

use crate::pattern::{PatternError, SIZE_MAX, class};
use regex_syntax::hir::ClassUnicode;

/// What an automaton counts for besides its states. The library compiles one for each part between constructs that
/// need backtracking.
pub(super) const AUTOMATON_SIZE: usize = 500;
/// Matches the empty text, and makes the library backtrack through the enclosing repetition.
const FORCE_BACKTRACKING: &str = r"(?!\A\z[a])";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Greed {
    Greedy,
    Reluctant,
    Possessive,
}

#[derive(Clone, Copy)]
pub(super) struct Quantifier {
    pub(super) min: u32,
    pub(super) max: Option<u32>,
    pub(super) greed: Greed,
}

impl Quantifier {
    pub(super) fn repeats(self) -> bool {
        self.max.is_none_or(|max| max > 1)
    }
}

#[derive(Default)]
pub(super) struct Fragment {
    /// In the syntax of `fancy-regex`, without flags.
    pub(super) text: String,
    pub(super) size: usize,
    /// Every match has a character.
    pub(super) must_consume: bool,
    /// Some match may have a character.
    pub(super) may_consume: bool,
    /// It looks at text that it does not consume.
    pub(super) has_assertion: bool,
    /// It contains `\R`.
    pub(super) has_line_break: bool,
}

impl Fragment {
    pub(super) fn class(class: &ClassUnicode) -> Self {
        let escaped = |c: char| match c.is_ascii_alphanumeric() {
            true => c.to_string(),
            false => format!(r"\x{{{:x}}}", u32::from(c)),
        };
        let text = match class.ranges() {
            [] => r"[^\x{0}-\x{10ffff}]".to_owned(),
            [only] if only.start() == only.end() => escaped(only.start()),
            ranges => {
                let ranges = ranges.iter().map(|range| format!("{}-{}", escaped(range.start()), escaped(range.end())));
                format!("[{}]", ranges.collect::<String>())
            }
        };
        Self { text, size: class::size_of(class), must_consume: true, may_consume: true, ..Self::default() }
    }

    pub(super) fn assertion(text: &str) -> Self {
        let look_arounds = ["(?=", "(?!", "(?<"].iter().map(|opening| text.matches(opening).count()).sum::<usize>();
        Self { text: text.to_owned(), size: 1 + look_arounds * AUTOMATON_SIZE, has_assertion: true, ..Self::default() }
    }

    pub(super) fn append(&mut self, next: &Self) -> Result<(), PatternError> {
        self.text.push_str(&next.text);
        self.size = self.size.saturating_add(next.size);
        self.must_consume |= next.must_consume;
        self.may_consume |= next.may_consume;
        self.has_assertion |= next.has_assertion;
        self.has_line_break |= next.has_line_break;
        if self.size > SIZE_MAX { Err(PatternError::OVERSIZED) } else { Ok(()) }
    }

    pub(super) fn add_alternative(&mut self, other: &Self) -> Result<(), PatternError> {
        let must_consume = self.must_consume && other.must_consume;
        self.text.push('|');
        self.size += 1;
        self.append(other).map(|()| self.must_consume = must_consume)
    }

    /// In a group that begins with `opening`.
    pub(super) fn grouped(self, opening: &str) -> Self {
        let overhead = if matches!(opening, "(" | "(?:") { 2 } else { AUTOMATON_SIZE };
        Self { text: format!("{opening}{})", self.text), size: self.size.saturating_add(overhead), ..self }
    }

    /// A class or a group, repeated. With `keeps_order` the matches are tried in Java's order.
    pub(super) fn repeated(mut self, quantifier: Quantifier, keeps_order: bool) -> Result<Self, PatternError> {
        let Quantifier { min, max, greed } = quantifier;
        // Java ends a repetition with its first empty round. The library does so only where it backtracks, and only
        // without an upper bound.
        if quantifier.repeats() && self.may_consume && !self.must_consume {
            if min > 1 && self.has_assertion {
                return Err(PatternError::unsupported("a least count of a group that can match by an assertion alone"));
            }
            if keeps_order {
                self.text = format!("(?:{}{FORCE_BACKTRACKING})", self.text);
                self.size = self.size.saturating_add(AUTOMATON_SIZE);
            }
        }
        let text = match (self.may_consume, min, greed) {
            // The library repeats no assertion, and a second round would match the same.
            (false, 1.., _) => self.text,
            (false, 0, _) if max == Some(0) => format!(r"(?:[^\x{{0}}-\x{{10ffff}}]{}|)", self.text),
            (false, 0, Greed::Reluctant) => format!("(?:|{})", self.text),
            (false, 0, _) => format!("(?:{}|)", self.text),
            (true, ..) => {
                let max = max.map(|max| max.to_string()).unwrap_or_default();
                format!("{}{{{min},{max}}}{}", self.text, if greed == Greed::Reluctant { "?" } else { "" })
            }
        };
        let size = class::repeated_size(self.size, min, max);
        let repeated = Self { text, size, must_consume: self.must_consume && min > 0, ..self };
        Ok(if greed == Greed::Possessive { repeated.grouped("(?>") } else { repeated })
    }
}
