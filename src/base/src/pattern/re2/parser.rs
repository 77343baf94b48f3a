//! Groups, flags, repetitions and assertions. Errors have re2j's descriptions, which Kafka passes on to clients.

use super::Alphabet;
use super::tree::Node;
use crate::pattern::class::{self, ClassBuilder, Ranges};
use crate::pattern::cursor::Cursor;
use crate::pattern::folding::Folding;
use crate::pattern::{DEPTH_MAX, PatternError};
use regex_syntax::hir::{ClassUnicode, Look};
use std::collections::BTreeSet;

const COUNT_MAX: u32 = 1000;
/// Repetitions of repetitions, as in `a*(?i)*`, can deepen the tree without a group.
const STACKED_REPETITIONS_MAX: usize = 8;

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_all: bool,
}

pub(super) struct Parser<'a> {
    pub(super) input: Cursor<'a>,
    pub(super) classes: ClassBuilder,
    /// The length of the pattern from its last `:]` on. With less input left, `[:` begins no POSIX class.
    pub(super) last_posix_end: usize,
    alphabet: Alphabet,
    flags: Flags,
    group_names: BTreeSet<&'a str>,
}

pub(super) fn parse(pattern: &str, alphabet: Alphabet) -> Result<Node, PatternError> {
    let mut parser = Parser {
        input: Cursor(pattern),
        classes: ClassBuilder::new(),
        last_posix_end: pattern.rfind(":]").map_or(usize::MAX, |at| pattern.len() - at),
        alphabet,
        flags: Flags::default(),
        group_names: BTreeSet::new(),
    };
    let tree = parser.alternatives(0)?;
    if parser.input.peek().is_some() { Err(PatternError::invalid("unexpected )")) } else { Ok(tree) }
}

impl Parser<'_> {
    pub(super) fn folding(&self) -> Folding {
        if self.flags.ignores_case { Folding::Simple } else { Folding::None }
    }

    fn alternatives(&mut self, depth: usize) -> Result<Node, PatternError> {
        if depth > DEPTH_MAX {
            return Err(PatternError::TOO_DEEP);
        }
        let mut alternatives = vec![self.sequence(depth)?];
        while self.input.skip("|") {
            alternatives.push(self.sequence(depth)?);
        }
        Ok(only_or(alternatives, Node::Alternatives))
    }

    fn sequence(&mut self, depth: usize) -> Result<Node, PatternError> {
        let (mut nodes, mut follows_operator) = (Vec::new(), false);
        while let Some(next) = self.input.take_if(|next| next != '|' && next != ')') {
            match self.bounds(next)? {
                Some(_) if follows_operator => return Err(PatternError::invalid("invalid nested repetition operator")),
                Some(bounds) => self.repeat(&mut nodes, bounds)?,
                None if next == '(' => nodes.extend(self.group(depth)?),
                None => self.atom(next, &mut nodes)?,
            }
            // In re2j a `{` counts as an operator here even where it stands for itself.
            follows_operator = "*+?{".contains(next);
        }
        Ok(only_or(nodes, Node::Sequence))
    }

    /// The least and most copies, if `first` begins a repetition operator.
    fn bounds(&mut self, first: char) -> Result<Option<(u32, Option<u32>)>, PatternError> {
        let bounds = match first {
            '*' => Some((0, None)),
            '+' => Some((1, None)),
            '?' => Some((0, Some(1))),
            '{' => counts(&mut self.input),
            _ => None,
        };
        if bounds.is_some_and(|(min, max)| !(min..=COUNT_MAX).contains(&max.unwrap_or(min))) {
            return Err(PatternError::invalid("invalid repeat count"));
        }
        Ok(bounds)
    }

    fn repeat(&mut self, nodes: &mut Vec<Node>, (min, max): (u32, Option<u32>)) -> Result<(), PatternError> {
        self.input.skip("?");
        let node = nodes.pop().ok_or_else(|| PatternError::invalid("missing argument to repetition operator"))?;
        if node.stacked_repetitions() >= STACKED_REPETITIONS_MAX {
            return Err(PatternError::TOO_DEEP);
        }
        nodes.push(Node::Repetition { node: Box::new(node), min, max });
        Ok(())
    }

    /// What follows `(`. `None` for flags without a group, which hold to the end of the enclosing group.
    fn group(&mut self, depth: usize) -> Result<Option<Node>, PatternError> {
        let outer = self.flags;
        if self.input.skip("?P<") || self.input.skip("?<") {
            self.group_name()?;
        } else if self.input.skip("?") && self.set_flags()? == ')' {
            return Ok(None);
        }
        let node = self.alternatives(depth + 1)?;
        self.flags = outer;
        if self.input.skip(")") { Ok(Some(node)) } else { Err(PatternError::invalid("missing closing )")) }
    }

    fn group_name(&mut self) -> Result<(), PatternError> {
        let name = self.input.take_while(|c| c.is_ascii_alphanumeric() || c == '_');
        if name.is_empty() || !self.input.skip(">") {
            return Err(PatternError::invalid("invalid named capture"));
        }
        if self.group_names.insert(name) { Ok(()) } else { Err(PatternError::invalid("duplicate capture group name")) }
    }

    /// Reads the flags after `(?`, and returns the `:` or `)` that ends them.
    fn set_flags(&mut self) -> Result<char, PatternError> {
        let is_flag = |c| "imsU".contains(c);
        let set = self.input.take_while(is_flag);
        let cleared = self.input.skip("-").then(|| self.input.take_while(is_flag));
        let end = self.input.take_if(|c| c == ':' || c == ')').filter(|_| cleared != Some(""));
        let Flags { ignores_case, is_multi_line, dot_matches_all } = &mut self.flags;
        for (letter, flag) in [('i', ignores_case), ('m', is_multi_line), ('s', dot_matches_all)] {
            *flag = (*flag || set.contains(letter)) && !cleared.is_some_and(|cleared| cleared.contains(letter));
        }
        end.ok_or_else(|| PatternError::invalid("invalid or unsupported Perl syntax"))
    }

    fn atom(&mut self, first: char, nodes: &mut Vec<Node>) -> Result<(), PatternError> {
        let Flags { is_multi_line, dot_matches_all, .. } = self.flags;
        let node = match first {
            '^' => Node::Assertion(if is_multi_line { Look::StartLF } else { Look::Start }),
            '$' => Node::Assertion(if is_multi_line { Look::EndLF } else { Look::End }),
            '.' if dot_matches_all => self.class_node(class::of_ranges(&[('\0', char::MAX)])),
            '.' => self.class_node(class::of_ranges(&[('\0', '\t'), ('\x0b', char::MAX)])),
            '[' => self.bracketed_class().map(|class| self.class_node(class))?,
            '\\' if self.input.skip("Q") => {
                let quoted = self.input.take_until(r"\E").unwrap_or_else(|| self.input.take_while(|_| true));
                return quoted.chars().try_for_each(|c| self.literal(c.into()).map(|node| nodes.push(node)));
            }
            '\\' => self.escape()?,
            literal => self.literal(literal.into())?,
        };
        nodes.push(node);
        Ok(())
    }

    fn escape(&mut self) -> Result<Node, PatternError> {
        let assertions = [("A", Look::Start), ("z", Look::End), ("b", Look::WordAscii), ("B", Look::WordAsciiNegate)];
        if let Some((_, look)) = assertions.into_iter().find(|(letter, _)| self.input.skip(letter)) {
            return Ok(Node::Assertion(look));
        }
        match self.escaped_class()? {
            Some(class) => Ok(self.class_node(class)),
            None => self.escaped_character().and_then(|code| self.literal(code)),
        }
    }

    fn literal(&mut self, code: u32) -> Result<Node, PatternError> {
        if let Some(c) = char::from_u32(code).filter(|_| !self.flags.ignores_case) {
            return Ok(Node::Char(c));
        }
        let mut ranges = Ranges::new();
        self.classes.add_range(&mut ranges, (code, code), self.folding())?;
        Ok(self.class_node(ClassUnicode::new(ranges)))
    }

    fn class_node(&self, class: ClassUnicode) -> Node {
        if self.alphabet == Alphabet::Unicode || class.is_ascii() {
            return Node::Class(class);
        }
        let mut ascii = class::of_ranges(&[('\0', '\x7f')]);
        ascii.intersect(&class);
        Node::Class(ascii)
    }
}

/// `n}`, `n,}` or `n,m}`. Otherwise nothing is taken, and the `{` before stands for itself.
fn counts(input: &mut Cursor<'_>) -> Option<(u32, Option<u32>)> {
    let number = |ahead: &mut Cursor<'_>| {
        let digits = ahead.take_while(|c| c.is_ascii_digit());
        (digits == "0" || !digits.is_empty() && !digits.starts_with('0')).then(|| digits.parse().unwrap_or(u32::MAX))
    };
    let mut ahead = *input;
    let min = number(&mut ahead)?;
    let max = match ahead.skip(",") {
        false => Some(min),
        true if ahead.peek() == Some('}') => None,
        true => Some(number(&mut ahead)?),
    };
    ahead.skip("}").then(|| *input = ahead).map(|()| (min, max))
}

fn only_or(nodes: Vec<Node>, several: fn(Vec<Node>) -> Node) -> Node {
    <[Node; 1]>::try_from(nodes).map_or_else(several, |[only]| only)
}
