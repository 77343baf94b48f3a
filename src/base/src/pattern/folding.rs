//! Which characters match each other when case is ignored.
//!
//! `regex-syntax` folds a class by visiting each of its characters, a million for the largest. These tables hold only
//! the few thousand that have a case.

use super::class::unicode_property;
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};
use std::sync::LazyLock;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Folding {
    None,
    /// Java's `(?i)`.
    Ascii,
    /// Java's `(?iu)`: a character also matches as its upper case, and as the lower case of that.
    JavaUnicode,
    /// RE2's `(?i)`: Unicode's simple case folding.
    Simple,
}

/// Sorted pairs: a class that contains the first character also matches the second.
type Table = Vec<(char, char)>;

static ASCII: LazyLock<Table> =
    LazyLock::new(|| ('A'..='Z').zip('a'..='z').chain(('a'..='z').zip('A'..='Z')).collect());
static JAVA_UNICODE: LazyLock<Table> = LazyLock::new(|| table(|c| vec![upper(c), java_case_key(c)]));
static SIMPLE: LazyLock<Table> = LazyLock::new(|| {
    table(|c| {
        let mut class = ClassUnicode::new([ClassUnicodeRange::new(c, c)]);
        class.case_fold_simple();
        characters(&class).collect()
    })
});

impl Folding {
    /// The further characters that match the range from `first` to `last`.
    pub(super) fn partners(self, first: char, last: char) -> impl ExactSizeIterator<Item = char> {
        let table: &[(char, char)] = match self {
            Self::None => &[],
            Self::Ascii => &ASCII,
            Self::JavaUnicode => &JAVA_UNICODE,
            Self::Simple => &SIMPLE,
        };
        let table = &table[table.partition_point(|pair| pair.0 < first)..];
        table[..table.partition_point(|pair| pair.0 <= last)].iter().map(|pair| pair.1)
    }
}

/// Java's `(?iu)` takes single characters with the same key for equal.
pub(super) fn java_case_key(c: char) -> char {
    upper(c).to_lowercase().next().unwrap_or(c)
}

/// Unicode's simple mapping. Rust has only the full one, which differs where it gives several characters.
fn upper(c: char) -> char {
    let shifted = |distance| char::from_u32(u32::from(c) + distance);
    let upper = match c {
        '\u{1f80}'..='\u{1f87}' | '\u{1f90}'..='\u{1f97}' | '\u{1fa0}'..='\u{1fa7}' => shifted(8),
        '\u{1fb3}' | '\u{1fc3}' | '\u{1ff3}' => shifted(9),
        _ => c.to_uppercase().next().filter(|_| c.to_uppercase().len() == 1),
    };
    upper.unwrap_or(c)
}

fn table(matches_as: impl Fn(char) -> Vec<char>) -> Table {
    let cased = unicode_property("Changes_When_Casemapped").unwrap_or_else(ClassUnicode::empty);
    let pairs = characters(&cased).flat_map(|c| matches_as(c).into_iter().map(move |other| (other, c)));
    let mut table: Table = pairs.filter(|(other, c)| other != c).collect();
    table.sort_unstable();
    table.dedup();
    table
}

fn characters(class: &ClassUnicode) -> impl Iterator<Item = char> {
    class.iter().flat_map(|range| range.start()..=range.end())
}
