//! Finds the topics of a group's patterns (`TopicRegexResolver`). It can take seconds, and runs off the cores.

use corelog_base::Now;
use corelog_base::pattern::excerpt;
use corelog_base::pattern::re2::{EFFORT_MAX, Re2Cache};
use corelog_metadata::MetadataImage;
use corelog_security::acl::{Operation, Requester, ResourceType};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What compiling counts for in [`ScanLimits::cost`]: for each pattern, and for each byte of its automaton.
const COMPILATION_COST: u64 = 100_000;
const COMPILED_BYTE_COST: u64 = 10;

/// The limits of one look-up.
#[derive(Clone, Copy)]
pub struct ScanLimits {
    /// The effort of one pattern.
    pub effort: u64,
    /// The effort of all patterns, the bytes of names that they read, and their compilation. No pattern starts beyond.
    pub cost: u64,
    /// The topics that all patterns match, each counted once for each pattern.
    pub matches: usize,
}

impl Default for ScanLimits {
    fn default() -> Self {
        Self { effort: EFFORT_MAX, cost: 4 * EFFORT_MAX, matches: 250_000 }
    }
}

/// A look-up to be run.
pub struct RegexScan {
    pub(super) group: Arc<str>,
    pub(super) patterns: Vec<Arc<str>>,
    pub(super) image: Arc<MetadataImage>,
    /// Topics that this client may not describe are left out.
    pub(super) requester: Option<Requester>,
    pub(super) began: Now,
}

type Topics = BTreeSet<Arc<str>>;

/// What a look-up found.
#[derive(Clone, Debug)]
pub struct ScanOutcome {
    pub(super) group: Arc<str>,
    /// By pattern; `None` for one that exceeded a limit or cannot be compiled.
    pub(super) topics: Vec<(Arc<str>, Option<Topics>)>,
    /// The offset of the metadata image.
    pub(super) version: i64,
    pub(super) began: Now,
}

impl RegexScan {
    /// The outcome of a look-up that could not be run. All patterns keep their topics.
    pub fn unresolved(&self) -> ScanOutcome {
        let topics = self.patterns.iter().map(|pattern| (pattern.clone(), None)).collect();
        ScanOutcome { group: self.group.clone(), topics, version: self.image.offset().0, began: self.began }
    }

    /// Blocking.
    pub fn run(self, cache: &Re2Cache, mut left: ScanLimits) -> ScanOutcome {
        let (mut topics, mut first_failure) = (Vec::new(), None);
        for pattern in &self.patterns {
            let found = self.topics_of(pattern, cache, &mut left);
            topics.push((pattern.clone(), found.map_err(|why| first_failure.get_or_insert((pattern, why))).ok()));
        }
        if let Some((pattern, why)) = first_failure {
            let (group, pattern) = (excerpt(&self.group), excerpt(pattern));
            tracing::warn!(
                group,
                pattern,
                "cannot resolve a regular expression subscription; it keeps its topics: {why}"
            );
        }
        ScanOutcome { group: self.group, topics, version: self.image.offset().0, began: self.began }
    }

    fn topics_of(&self, pattern: &Arc<str>, cache: &Re2Cache, left: &mut ScanLimits) -> Result<Topics, String> {
        if left.cost == 0 {
            return Err("the group's patterns together take too much effort".into());
        }
        let (compiled, is_new) = cache.get(pattern);
        let bytes = compiled.as_ref().map_or(pattern.len(), |compiled| compiled.bytes()) as u64;
        left.cost = left.cost.saturating_sub(u64::from(is_new) * (COMPILATION_COST + COMPILED_BYTE_COST * bytes));
        let compiled = compiled.map_err(|error| error.to_string())?;
        let authorizer = self.requester.as_ref().map(|requester| requester.authorizer(self.image.acls()));
        let (mut matcher, mut found) = (compiled.matcher(left.effort), Topics::new());
        let scanned = self.image.topics().try_for_each(|topic| {
            if matcher.matches(&topic.name).map_err(|_| "the pattern takes too much effort")?
                && authorizer.is_none_or(|it| it.allows(Operation::Describe, ResourceType::Topic, &topic.name))
            {
                found.insert(topic.name.clone());
            }
            if found.len() > left.matches { Err("the group's patterns match too many topics") } else { Ok(()) }
        });
        left.cost = left.cost.saturating_sub(matcher.cost());
        scanned?;
        left.matches -= found.len();
        Ok(found)
    }
}
