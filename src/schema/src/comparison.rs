//! Compares two schemas pair by pair of their parts, by the rules of a format.
//!
//! Schemas are graphs with cycles and shared parts. Each pair is decided once. A pair that is met again while it is
//! being decided, or too deep for the stack, is assumed to be compatible, and the search is repeated if that was wrong.
//! Messages are made afterwards, and only for the pairs that cause the verdict.

use crate::error::shortened;
use crate::limits::{BYTES_PER_STEP, Budget, COMPARISON_STEPS_MAX};
use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt::{self, Display};
use std::mem;

/// In one direction.
const FINDINGS_MAX: usize = 25;
const RECURSION_MAX: usize = 48;

/// One reason why two schemas are incompatible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Confluent's `errorType`.
    pub rule: &'static str,
    pub path: String,
    pub problem: String,
    /// What would be allowed.
    pub remedy: String,
}

/// The shape of an entry of Confluent's `messages`.
impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, path, problem, remedy } = self;
        write!(f, "{{errorType:'{rule}', description:'{problem} (at {path})', additionalInfo:'{remedy}'}}")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// The new schema is the reader.
    Backward,
    Forward,
}

impl Direction {
    pub fn choose<T>(self, backward: T, forward: T) -> T {
        match self {
            Self::Backward => backward,
            Self::Forward => forward,
        }
    }

    pub fn reader(self) -> &'static str {
        self.choose("the new schema", "the old schema")
    }

    pub fn writer(self) -> &'static str {
        self.choose("the old schema", "the new schema")
    }
}

/// A part of the reader's schema and one of the writer's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Pair {
    pub reader: usize,
    pub writer: usize,
    /// The schemas have changed roles, as under JSON Schema's `not`.
    pub is_swapped: bool,
}

impl Pair {
    pub fn new(reader: usize, writer: usize) -> Self {
        Self { reader, writer, is_swapped: false }
    }
}

pub(crate) trait PairRules {
    /// The whole schemas, and their path.
    fn root(&self) -> (Pair, &'static str);

    /// The pair is compatible unless this calls [`Comparison::refuse`], or requires a pair that is incompatible.
    fn compare(&self, pair: Pair, comparison: &mut Comparison<'_>);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Pending,
    Assumed,
    Compatible,
    Incompatible,
}

pub(crate) struct Comparison<'a> {
    rules: &'a dyn PairRules,
    pub direction: Direction,
    steps: Budget,
    states: HashMap<Pair, State>,
    postponed: Vec<Pair>,
    has_wrong_assumption: bool,
    /// Above 0, a pair is being decided. At 0, one is being explained.
    depth: usize,
    has_failed: bool,
    /// Of the pair that is being explained.
    path: String,
    unexplained: VecDeque<(Pair, String)>,
    queued: HashSet<Pair>,
    findings: Vec<Finding>,
}

impl<'a> Comparison<'a> {
    /// Adds its steps to `work`.
    pub fn run(rules: &'a dyn PairRules, direction: Direction, work: &mut usize) -> Vec<Finding> {
        let (root, path) = rules.root();
        let mut comparison = Self {
            rules,
            direction,
            steps: Budget::new(COMPARISON_STEPS_MAX),
            states: HashMap::new(),
            postponed: Vec::new(),
            has_wrong_assumption: false,
            depth: 0,
            has_failed: false,
            path: path.to_owned(),
            unexplained: VecDeque::new(),
            queued: HashSet::new(),
            findings: Vec::new(),
        };
        let is_compatible = comparison.accepts(root) && !comparison.steps.is_exhausted();
        if !is_compatible {
            comparison.explain(root);
        }
        *work += COMPARISON_STEPS_MAX - comparison.steps.left();
        if !is_compatible && comparison.findings.is_empty() {
            comparison.findings.push(Finding {
                rule: "TOO_COMPLEX",
                path: format!("{path}/"),
                problem: format!("Comparing the schemas takes more than {COMPARISON_STEPS_MAX} steps"),
                remedy: "Use fewer branches in unions, or the compatibility level NONE".to_owned(),
            });
        }
        comparison.findings
    }

    /// Whether a pair is compatible, without an effect on the current one.
    pub fn accepts(&mut self, pair: Pair) -> bool {
        if self.depth > 0 {
            return self.look_up_or_decide(pair);
        }
        loop {
            let is_compatible = self.look_up_or_decide(pair);
            while let Some(postponed) = self.postponed.pop() {
                self.decide(postponed);
            }
            if !mem::take(&mut self.has_wrong_assumption) {
                return is_compatible;
            }
            // An assumption can only make a pair compatible, so the refusals stand.
            self.spend(self.states.capacity() / 8);
            self.states.retain(|_, state| *state == State::Incompatible);
        }
    }

    /// The current pair is only compatible if this one is. `segment` extends the path.
    pub fn require(&mut self, segment: impl Display, pair: Pair) {
        if self.is_settled() || self.accepts(pair) {
            return;
        }
        self.has_failed = true;
        if self.depth == 0 && self.unexplained.len() < 4 * FINDINGS_MAX && self.queued.insert(pair) {
            self.unexplained.push_back((pair, shortened(format_args!("{}{segment}", self.path))));
        }
    }

    /// The current pair is incompatible.
    pub fn refuse(&mut self, rule: &'static str, segment: impl Display, problem: impl Display, remedy: impl Display) {
        self.has_failed = true;
        if self.depth == 0 && !self.is_settled() {
            let mut path = shortened(format_args!("{}{segment}", self.path));
            if !path.contains('/') {
                path.push('/');
            }
            self.findings.push(Finding { rule, path, problem: shortened(problem), remedy: shortened(remedy) });
        }
    }

    /// Counts work. False if the rest of the current pair can be skipped.
    pub fn spend(&mut self, steps: usize) -> bool {
        self.steps.spend(steps);
        !self.is_settled()
    }

    /// Counts the look-up of a name, like [`Self::spend`].
    pub fn spend_on(&mut self, name: &str) -> bool {
        self.spend(1 + name.len() / BYTES_PER_STEP)
    }

    fn is_settled(&self) -> bool {
        self.steps.is_exhausted() || if self.depth > 0 { self.has_failed } else { self.findings.len() >= FINDINGS_MAX }
    }

    fn look_up_or_decide(&mut self, pair: Pair) -> bool {
        if !self.steps.spend(1) {
            return false;
        }
        match self.states.get(&pair) {
            Some(State::Compatible | State::Assumed) => return true,
            Some(State::Incompatible) => return false,
            Some(State::Pending) => {}
            None if self.depth >= RECURSION_MAX => self.postponed.push(pair),
            None => {
                self.states.insert(pair, State::Pending);
                return self.decide(pair);
            }
        }
        self.states.insert(pair, State::Assumed);
        true
    }

    fn decide(&mut self, pair: Pair) -> bool {
        let outer_has_failed = mem::take(&mut self.has_failed);
        self.depth += 1;
        self.rules.compare(pair, self);
        self.depth -= 1;
        let has_failed = mem::replace(&mut self.has_failed, outer_has_failed);
        let before = self.states.insert(pair, if has_failed { State::Incompatible } else { State::Compatible });
        self.has_wrong_assumption |= has_failed && before == Some(State::Assumed);
        !has_failed
    }

    fn explain(&mut self, root: Pair) {
        self.queued.insert(root);
        self.rules.compare(root, self);
        while let Some((pair, path)) = self.unexplained.pop_front().filter(|_| !self.is_settled()) {
            self.path = path;
            self.rules.compare(pair, self);
        }
    }
}
