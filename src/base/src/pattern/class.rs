//! Character classes, built within a budget: three bytes of a pattern can name hundreds of ranges.

use super::PatternError;
use super::folding::Folding;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};
use regex_syntax::utf8::Utf8Sequences;

/// The ranges that the classes of one pattern may handle while they are built.
const RANGES_MAX: usize = 100_000;
/// What a look-up in Unicode's tables counts for, besides the ranges that it finds.
const LOOK_UP_RANGES: usize = 50;

/// The general categories that both dialects know, but for that of the surrogates.
pub(super) const CATEGORIES: &str =
    "C Cc Cf Co L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";

/// The ranges of a class in any order.
pub(super) type Ranges = Vec<ClassUnicodeRange>;

/// Builds the classes of one pattern.
pub(super) struct ClassBuilder {
    ranges_left: usize,
}

impl ClassBuilder {
    pub(super) fn new() -> Self {
        Self { ranges_left: RANGES_MAX }
    }

    fn charge(&mut self, ranges: usize) -> Result<(), PatternError> {
        const EXHAUSTED: PatternError = PatternError::TooLarge("its classes have more than 100,000 ranges");
        self.ranges_left = self.ranges_left.checked_sub(ranges).ok_or(EXHAUSTED)?;
        Ok(())
    }

    /// Adds the code points from `first` to `last`. Surrogates are left out: no name contains one.
    pub(super) fn add_range(
        &mut self,
        ranges: &mut Ranges,
        (first, last): (u32, u32),
        folding: Folding,
    ) -> Result<(), PatternError> {
        let (first, last) = (char::from_u32(first).unwrap_or('\u{e000}'), char::from_u32(last).unwrap_or('\u{d7ff}'));
        if first <= last {
            let partners = folding.partners(first, last);
            self.charge(partners.len().max(1))?;
            ranges.push(ClassUnicodeRange::new(first, last));
            ranges.extend(partners.filter(|c| !(first..=last).contains(c)).map(|c| ClassUnicodeRange::new(c, c)));
        }
        Ok(())
    }

    pub(super) fn folded(&mut self, class: &ClassUnicode, folding: Folding) -> Result<ClassUnicode, PatternError> {
        let mut ranges = Ranges::new();
        for range in class.iter() {
            self.add_range(&mut ranges, (range.start().into(), range.end().into()), folding)?;
        }
        Ok(ClassUnicode::new(ranges))
    }

    /// The union of the Unicode properties in `names`, which are separated by spaces. `None` if one is unknown.
    pub(super) fn properties(&mut self, names: &str) -> Result<Option<ClassUnicode>, PatternError> {
        let mut union = ClassUnicode::empty();
        for name in names.split_whitespace() {
            let Some(class) = unicode_property(name) else { return Ok(None) };
            self.charge(LOOK_UP_RANGES + class.ranges().len())?;
            union.union(&class);
        }
        Ok(Some(union))
    }

    /// `class`, or all other characters if `is_negated`.
    pub(super) fn signed(&mut self, class: ClassUnicode, is_negated: bool) -> Result<ClassUnicode, PatternError> {
        self.charge(class.ranges().len())?;
        Ok(if is_negated { complement(&class) } else { class })
    }
}

/// A general category, script or binary property by its name in `regex-syntax`.
pub(super) fn unicode_property(name: &str) -> Option<ClassUnicode> {
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_=".contains(&byte)) {
        return None;
    }
    match regex_syntax::parse(&format!(r"\p{{{name}}}")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(only) => std::str::from_utf8(&only.0).ok()?.chars().next().map(|c| of_ranges(&[(c, c)])),
        _ => None,
    }
}

/// A POSIX class by its name in lower case, or `word`. All are ASCII.
pub(super) fn posix(name: &str) -> Option<ClassUnicode> {
    Some(of_ranges(match name {
        "alnum" => &[('0', '9'), ('A', 'Z'), ('a', 'z')],
        "alpha" => &[('A', 'Z'), ('a', 'z')],
        "ascii" => &[('\0', '\x7f')],
        "blank" => &[('\t', '\t'), (' ', ' ')],
        "cntrl" => &[('\0', '\x1f'), ('\x7f', '\x7f')],
        "digit" => &[('0', '9')],
        "graph" => &[('!', '~')],
        "lower" => &[('a', 'z')],
        "print" => &[(' ', '~')],
        "punct" => &[('!', '/'), (':', '@'), ('[', '`'), ('{', '~')],
        "space" => &[('\t', '\r'), (' ', ' ')],
        "upper" => &[('A', 'Z')],
        "word" => &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')],
        "xdigit" => &[('0', '9'), ('A', 'F'), ('a', 'f')],
        _ => return None,
    }))
}

pub(super) fn of_ranges(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(first, last)| ClassUnicodeRange::new(*first, *last)))
}

/// Not `ClassUnicode::negate`, which goes wrong for ranges that touch the surrogates from both sides.
pub(super) fn complement(class: &ClassUnicode) -> ClassUnicode {
    let mut all = of_ranges(&[('\0', char::MAX)]);
    all.difference(class);
    all
}

/// The byte ranges that match `class` in UTF-8: a bound on its states in an automaton.
pub(super) fn size_of(class: &ClassUnicode) -> usize {
    let of_range = |range: &ClassUnicodeRange| match range.end().is_ascii() {
        true => 1,
        false => Utf8Sequences::new(range.start(), range.end()).map(|sequence| sequence.len()).sum(),
    };
    class.iter().map(of_range).sum::<usize>().max(1)
}

/// The size of an element of `size` that is repeated. Each optional copy has a branch of its own.
pub(super) fn repeated_size(size: usize, min: u32, max: Option<u32>) -> usize {
    let copies = max.unwrap_or(min).max(1) as usize;
    let branches = max.map_or(1, |max| max - min) as usize;
    size.max(1).saturating_mul(copies).saturating_add(branches)
}
