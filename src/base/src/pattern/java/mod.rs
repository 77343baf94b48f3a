//! `java.util.regex` as it is since Java 19, translated into the syntax of `fancy-regex`.

mod classes;
mod fragment;
mod parser;
mod properties;
mod replacement;
mod scanner;

use super::class::unicode_property;
use super::{LENGTH_MAX, PatternError, SIZE_MAX, excerpt};
use fancy_regex::{Regex, RegexBuilder};
use parser::{Group, Translation, Variant};
use regex_syntax::hir::ClassUnicode;
use replacement::Part;
use std::sync::{LazyLock, OnceLock};

/// The longest text that is matched as a whole or has its matches replaced, in bytes.
pub const NAME_BYTES_MAX: usize = 4096;
/// Steps after which one search gives up.
const BACKTRACK_STEPS_MAX: usize = 100_000;
/// Enough for every pattern within `SIZE_MAX`.
const AUTOMATON_BYTES_MAX: usize = 32 << 20;

type LazyRegex = OnceLock<Result<Regex, PatternError>>;

/// The pattern of a rule that maps names cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{pattern} is not a valid regular expression: {source}")]
pub struct RuleError {
    pattern: String,
    source: PatternError,
}

/// A search gave up, so it is unknown whether the pattern matches.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot match the pattern {pattern}: {reason}")]
pub struct MatchError {
    pattern: String,
    reason: String,
}

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct JavaRegex {
    pattern: String,
    /// From group 1 on.
    groups: Vec<Group>,
    has_context_assertions: bool,
    /// By [`Variant`], each compiled when it is first needed.
    compiled: Box<[[LazyRegex; 2]; 2]>,
}

impl JavaRegex {
    /// Compiles `pattern`.
    pub fn new(pattern: &str) -> Result<Self, PatternError> {
        Self::within(pattern, &mut { SIZE_MAX })
    }

    /// Compiles the pattern of a rule that maps names with `replacement`.
    pub fn of_rule(pattern: &str, replacement: &str) -> Result<Self, RuleError> {
        let compiled = Self::new(pattern).and_then(|regex| regex.check_replacement(replacement).map(|()| regex));
        compiled.map_err(|source| RuleError { pattern: excerpt(pattern), source })
    }

    /// Compiles one of several patterns that share [`SIZE_MAX`], and takes its size from `size_left`.
    pub fn within(pattern: &str, size_left: &mut usize) -> Result<Self, PatternError> {
        if pattern.len() > LENGTH_MAX {
            return Err(PatternError::TOO_LONG);
        }
        let Translation { text, size, groups, has_context_assertions } =
            parser::translate(pattern, Variant::default())?;
        *size_left = size_left.checked_sub(size).ok_or(PatternError::OVERSIZED)?;
        let compiled = Box::new([[OnceLock::from(Ok(build(&text)?)), OnceLock::new()], Default::default()]);
        Ok(Self { pattern: pattern.to_owned(), groups, has_context_assertions, compiled })
    }

    #[cfg(test)]
    pub(super) fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// `Matcher.matches`: the whole of `name` matches.
    pub fn matches(&self, name: &str) -> Result<bool, MatchError> {
        self.check_length(name)?;
        self.regex_for(name, false)?.is_match(name).map_err(|error| self.failure(&error))
    }

    /// Refuses a replacement for which [`Self::replace`] may give another result than Java.
    pub(super) fn check_replacement(&self, replacement: &str) -> Result<(), PatternError> {
        let is_refused = |group: usize| group > 0 && !self.groups[group - 1].is_referable;
        match replacement::parts(replacement, &self.groups).any(|part| matches!(part, Part::Group(n) if is_refused(n)))
        {
            true => {
                Err(PatternError::unsupported("a replacement with a group of a look-behind or negative look-ahead"))
            }
            false => Ok(()),
        }
    }

    /// Replaces the first `limit` matches. In `replacement`, `$1` and `${name}` are groups and `\` escapes a character.
    pub fn replace(&self, name: &str, replacement: &str, limit: usize) -> Result<String, MatchError> {
        self.check_length(name)?;
        let (mut replaced, mut copied) = (String::new(), 0);
        self.for_each_match(name, limit, |found, groups| {
            replaced.push_str(&name[copied..found.start]);
            for part in replacement::parts(replacement, &self.groups) {
                match part {
                    Part::Char(c) => replaced.push(c),
                    Part::Group(group) => replaced.extend(groups.get(group).map(|captured| captured.as_str())),
                }
            }
            copied = found.end;
        })?;
        Ok(replaced + &name[copied..])
    }

    /// `Pattern.split` with a negative limit: the parts between the matches, with empty ones at the end.
    pub fn split<'t>(&self, text: &'t str) -> Result<Vec<&'t str>, MatchError> {
        let (mut parts, mut start) = (Vec::new(), 0);
        self.for_each_match(text, usize::MAX, |found, _| {
            if found.end > 0 {
                parts.push(&text[start..found.start]);
                start = found.end;
            }
        })?;
        parts.push(&text[start..]);
        Ok(parts)
    }

    /// Unlike Rust's iterators, Java also finds an empty match right after another match.
    fn for_each_match<'t>(
        &self,
        text: &'t str,
        limit: usize,
        mut take: impl FnMut(std::ops::Range<usize>, &fancy_regex::Captures<'t, str>),
    ) -> Result<(), MatchError> {
        let (regex, mut from) = (self.regex_for(text, true)?, 0);
        for _ in 0..limit {
            let Some(groups) = regex.captures_from_pos(text, from).map_err(|error| self.failure(&error))? else {
                break;
            };
            let Some(found) = groups.get(0) else { break };
            take(found.range(), &groups);
            from = found.end();
            if found.range().is_empty() {
                let Some(next) = text[from..].chars().next() else { break };
                from += next.len_utf8();
            }
        }
        Ok(())
    }

    fn regex_for(&self, text: &str, searches: bool) -> Result<&Regex, MatchError> {
        let variant = Variant { searches, has_context: self.has_context_assertions && text.chars().any(is_context) };
        let cell = &self.compiled[usize::from(searches)][usize::from(variant.has_context)];
        let compiled = cell.get().unwrap_or_else(|| {
            // Outside the cell's lock, which a thread that is parked after a panic would never release.
            let compiled = parser::translate(&self.pattern, variant).and_then(|translation| build(&translation.text));
            cell.get_or_init(|| compiled)
        });
        compiled.as_ref().map_err(|error| self.failure(error))
    }

    fn check_length(&self, name: &str) -> Result<(), MatchError> {
        match name.len() {
            ..=NAME_BYTES_MAX => Ok(()),
            _ => Err(self.failure(&format_args!("the name is longer than {NAME_BYTES_MAX} bytes"))),
        }
    }

    fn failure(&self, why: &dyn std::fmt::Display) -> MatchError {
        MatchError { pattern: excerpt(&self.pattern), reason: why.to_string() }
    }
}

fn build(translation: &str) -> Result<Regex, PatternError> {
    let mut builder = RegexBuilder::new(translation);
    builder.backtrack_limit(BACKTRACK_STEPS_MAX).delegate_size_limit(AUTOMATON_BYTES_MAX);
    // The optimizer merges nested repetitions, which changes what their groups capture.
    builder.optimize(false).backref_fold(Some(|c| c.to_ascii_lowercase()));
    builder
        .build()
        .map_err(|error| PatternError::unsupported(format!("this pattern ({})", excerpt(&error.to_string()))))
}

/// Whether `c` changes the meaning of `$` or `\b` next to it: a line terminator or a non-spacing mark.
fn is_context(c: char) -> bool {
    static MARKS: LazyLock<ClassUnicode> = LazyLock::new(|| unicode_property("Mn").unwrap_or_else(ClassUnicode::empty));
    let is_mark = || {
        let ranges = MARKS.ranges();
        ranges.get(ranges.partition_point(|range| range.end() < c)).is_some_and(|range| range.start() <= c)
    };
    scanner::LINE_TERMINATORS.contains(&c) || !c.is_ascii() && is_mark()
}
