//! A parsed pattern. Captures and greediness are dropped: they do not change whether a whole name matches.

use crate::pattern::{DEPTH_MAX, PatternError, class};
use regex_syntax::hir::{Class, ClassUnicode, Hir, Look, Repetition};

pub(super) enum Node {
    Char(char),
    Class(ClassUnicode),
    Assertion(Look),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Repetition { node: Box<Node>, min: u32, max: Option<u32> },
}

impl Node {
    /// See [`SIZE_MAX`](crate::pattern::SIZE_MAX). `depth` is the number of nodes above this one.
    pub(super) fn size(&self, depth: usize) -> Result<usize, PatternError> {
        if depth > DEPTH_MAX {
            return Err(PatternError::TOO_DEEP);
        }
        let sum = |nodes: &[Self], start: usize| {
            nodes.iter().try_fold(start, |sum, node| node.size(depth + 1).map(|size| sum.saturating_add(size)))
        };
        match self {
            Self::Char(c) => Ok(c.len_utf8()),
            Self::Class(class) => Ok(class::size_of(class)),
            Self::Assertion(_) => Ok(1),
            Self::Sequence(nodes) => sum(nodes, 0),
            Self::Alternatives(nodes) => sum(nodes, nodes.len()),
            Self::Repetition { node, min, max } => Ok(class::repeated_size(node.size(depth + 1)?, *min, *max)),
        }
    }

    /// 0 for `a`, 1 for `a+`, 2 for `(a+)?`.
    pub(super) fn stacked_repetitions(&self) -> usize {
        if let Self::Repetition { node, .. } = self { 1 + node.stacked_repetitions() } else { 0 }
    }

    pub(super) fn into_hir(self) -> Hir {
        let all = |nodes: Vec<Self>| nodes.into_iter().map(Self::into_hir).collect();
        match self {
            Self::Char(c) => Hir::literal(c.to_string().into_bytes()),
            Self::Class(class) => Hir::class(Class::Unicode(class)),
            Self::Assertion(look) => Hir::look(look),
            Self::Sequence(nodes) => Hir::concat(all(nodes)),
            Self::Alternatives(nodes) => Hir::alternation(all(nodes)),
            Self::Repetition { node, min, max } => {
                Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(node.into_hir()) })
            }
        }
    }
}
