//! The order in which a client's retained copies and messages are written. Pure.
//!
//! A copy is committed before its own message, and after the earlier messages of its MQTT topic. A subscriber could
//! otherwise get those after the copy. Of several retained messages of one topic, only the last needs a copy, since none
//! of them is acknowledged before that is committed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Messages that are appended together, after the earlier rounds are committed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Round {
    pub range: Range<usize>,
    /// The indexes of those whose copies go first.
    pub copied: Vec<usize>,
}

/// Each message is its topic and its retain flag, or `None` if it is refused.
pub(super) fn plan(messages: &[Option<(&str, bool)>]) -> Vec<Round> {
    let accepted = || messages.iter().enumerate().filter_map(|(index, it)| Some((index, (*it)?)));
    let mut last_retained = BTreeMap::new();
    last_retained.extend(accepted().filter(|(_, (_, retain))| *retain).map(|(index, (topic, _))| (topic, index)));
    let (mut rounds, mut round) = (Vec::new(), Round { range: 0..messages.len(), copied: Vec::new() });
    let mut topics = BTreeSet::new();
    for (index, (topic, _)) in accepted() {
        let Some(last) = last_retained.get(topic) else { continue };
        if *last == index && topics.contains(topic) {
            rounds.push(Round { range: round.range.start..index, copied: std::mem::take(&mut round.copied) });
            round.range.start = index;
            topics.clear();
        }
        round.copied.extend((*last == index).then_some(index));
        topics.insert(topic);
    }
    rounds.push(round);
    rounds
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_copy_of_a_topic_is_written_and_it_waits_for_that_topics_earlier_messages() {
        let (a, b, plain) = (Some(("a", true)), Some(("b", true)), Some(("b", false)));
        let round = |range, copied: &[usize]| Round { range, copied: copied.to_vec() };
        assert_eq!(plan(&[a, None, b, plain]), [round(0..4, &[0, 2])]);
        assert_eq!(plan(&[a, b, a, b, a, b]), [round(0..4, &[]), round(4..6, &[4, 5])]);
        assert_eq!(plan(&[a, plain, b]), [round(0..2, &[0]), round(2..3, &[2])]);
    }
}
