//! RE2's syntax as re2j reads it. A pattern matches a whole name.

mod cache;
mod classes;
mod matcher;
mod parser;
mod tree;

pub use cache::Re2Cache;
pub use matcher::{EFFORT_MAX, Matcher, TooExpensive};

use super::{LENGTH_MAX, PatternError, SIZE_MAX};
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_syntax::hir::{Hir, Look};
use tree::Node;

/// Enough for every pattern within `SIZE_MAX`.
const AUTOMATON_BYTES_MAX: usize = 32 << 20;
/// The states that one [`Matcher`] keeps. Beyond, it forgets them and starts again.
const MATCHER_BYTES_MAX: usize = 8 << 20;
/// The longest pattern that is read in the library's own syntax, in which cost cannot be counted beforehand.
const LIBRARY_SYNTAX_LENGTH_MAX: usize = 1024;

/// The characters of the names that a pattern is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alphabet {
    /// Topic names. Classes shrink to their ASCII part, so that `\pL{1,249}` is small.
    Ascii,
    /// Any text.
    Unicode,
}

/// A compiled pattern.
#[derive(Debug)]
pub struct Re2(DFA);

impl Re2 {
    /// Whether [`Self::compile`] accepts `pattern`. It compiles nothing, and is quick enough for a core.
    pub fn check(pattern: &str, alphabet: Alphabet) -> Result<(), PatternError> {
        parse(pattern, alphabet).map(drop)
    }

    /// Compiles `pattern`. Not for a core.
    pub fn compile(pattern: &str, alphabet: Alphabet) -> Result<Self, PatternError> {
        Self::build(parse(pattern, alphabet)?.into_hir())
    }

    /// Compiles a subscription that a group has. Earlier releases stored them in the syntax of the `regex` crate.
    pub fn compile_stored(pattern: &str) -> Result<Self, PatternError> {
        match Self::compile(pattern, Alphabet::Ascii) {
            Err(error @ (PatternError::Invalid(_) | PatternError::Unsupported(_)))
                if pattern.len() <= LIBRARY_SYNTAX_LENGTH_MAX =>
            {
                regex_syntax::parse(pattern).map_err(|_| error).and_then(Self::build)
            }
            compiled => compiled,
        }
    }

    fn build(hir: Hir) -> Result<Self, PatternError> {
        let config =
            thompson::Config::new().which_captures(WhichCaptures::None).nfa_size_limit(Some(AUTOMATON_BYTES_MAX));
        let whole = Hir::concat(vec![hir, Hir::look(Look::End)]);
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&whole);
        let config =
            DFA::config().cache_capacity(MATCHER_BYTES_MAX).skip_cache_capacity_check(true).unicode_word_boundary(true);
        let dfa = nfa.ok().and_then(|nfa| DFA::builder().configure(config).build_from_nfa(nfa).ok());
        dfa.map(Self).ok_or(PatternError::OVERSIZED)
    }

    /// A matcher for any number of names, which gives up beyond `effort_max`: see [`EFFORT_MAX`]. Not for a core.
    pub fn matcher(&self, effort_max: u64) -> Matcher<'_> {
        Matcher::new(&self.0, effort_max)
    }

    /// The memory that it takes, in bytes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.get_nfa().memory_usage()
    }
}

fn parse(pattern: &str, alphabet: Alphabet) -> Result<Node, PatternError> {
    if pattern.len() > LENGTH_MAX {
        return Err(PatternError::TOO_LONG);
    }
    let tree = parser::parse(pattern, alphabet)?;
    if tree.size(0)? > SIZE_MAX { Err(PatternError::OVERSIZED) } else { Ok(tree) }
}
