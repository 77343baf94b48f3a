//! MQTT's topic names and filters, and the Kafka topics that they map to. Pure.

mod routing;
#[cfg(test)]
mod tests;
mod trie;

pub use routing::{Period, Routing, TopicIndex};
pub use trie::Trie;

use crate::codec::is_text;
use corelog_config::mqtt::{CLIENT_ID_PLACEHOLDER, LEVELS_MAX, USER_PLACEHOLDER, is_topic_filter};
use std::borrow::Cow;

const SHARED_PREFIX: &str = "$share/";

/// Whether a message may have this topic name.
pub fn is_name(name: &[u8]) -> bool {
    is_valid_name(name) && name.iter().filter(|byte| **byte == b'/').count() < LEVELS_MAX
}

/// The same without the limit on levels, which MQTT does not have.
pub fn is_valid_name(name: &[u8]) -> bool {
    !name.is_empty() && !name.iter().any(|byte| b"+#".contains(byte)) && is_text(name)
}

/// Whether a subscription's text is that of a shared one.
pub fn is_shared(subscription: &str) -> bool {
    subscription.starts_with(SHARED_PREFIX)
}

/// The NAME in `$share/NAME/FILTER`.
pub fn share_name(subscription: &str) -> Option<&str> {
    Some(subscription.strip_prefix(SHARED_PREFIX)?.split_once('/')?.0)
}

/// The topic filter in a subscription's text, which may begin with `$share/NAME/`. `None` if it is invalid.
pub fn filter_of(subscription: &str) -> Option<&str> {
    let filter = match subscription.strip_prefix(SHARED_PREFIX) {
        Some(rest) => rest.split_once('/').filter(|(name, _)| !name.is_empty() && !name.contains(['+', '#']))?.1,
        None => subscription,
    };
    is_topic_filter(filter).then_some(filter)
}

/// Whether `filter` matches every name that `other` matches. For a name in `other`, whether it matches that.
pub fn covers(filter: &str, other: &str) -> bool {
    covers_levels(filter.split('/'), other)
}

/// As [`covers`], for a filter template. A name with a wildcard or a slash in it fills no placeholder.
pub fn template_covers(template: &str, user: &str, client_id: &str, other: &str) -> bool {
    let fill = |level| match level {
        USER_PLACEHOLDER => user,
        CLIENT_ID_PLACEHOLDER => client_id,
        _ => level,
    };
    let is_safe = |level| fill(level) == level || !fill(level).contains(['+', '#', '/']);
    template.split('/').all(is_safe) && covers_levels(template.split('/').map(fill), other)
}

fn covers_levels<'a>(levels: impl Iterator<Item = &'a str>, other: &str) -> bool {
    let mut others = other.split('/');
    for (index, level) in levels.enumerate() {
        match (level, others.next()) {
            ("+" | "#", _) if index == 0 && other.starts_with('$') => return false,
            ("#", _) => return true,
            (_, None | Some("#")) => return false,
            ("+", _) => {}
            (level, Some(other)) if level == other => {}
            _ => return false,
        }
    }
    others.next().is_none()
}

/// Whether some name may match both filters.
pub fn overlap(a: &str, b: &str) -> bool {
    let (mut a, mut b) = (a.split('/'), b.split('/'));
    loop {
        match (a.next(), b.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(a), Some(b)) if a == b || a == "+" || b == "+" => {}
            _ => return false,
        }
    }
}

/// For a search in sorted names: no name after `name` and before the result matches `filter`. `None` if no later one does.
pub fn next_candidate(filter: &str, name: &str) -> Option<String> {
    if filter.starts_with(['+', '#']) && name.starts_with('$') {
        return Some("%".into());
    }
    let (mut wanted, mut start) = (filter.split('/'), 0);
    for level in name.split('/') {
        let parent = &name[..start];
        match wanted.next() {
            Some("#") => break,
            Some(wanted) if wanted == "+" || wanted == level => start += level.len() + 1,
            wanted => {
                let mut siblings =
                    wanted.into_iter().flat_map(|it| [format!("{parent}{it}"), format!("{parent}{it}/")]);
                // The digit 0 follows the slash, so this skips all names below the parent.
                return siblings.find(|it| **it > *name).or_else(|| Some(format!("{}0", parent.strip_suffix('/')?)));
            }
        }
    }
    Some(format!("{name}\0"))
}

/// The text whose hash chooses a message's partition. `rules` are those of `corelog.mqtt.partition.levels`.
pub fn partition_key<'a>(rules: &[(String, Vec<usize>)], name: &'a str) -> Cow<'a, str> {
    let Some((_, levels)) = rules.iter().find(|(filter, _)| covers(filter, name)) else { return name.into() };
    Vec::from_iter(levels.iter().filter_map(|level| name.split('/').nth(*level))).join("/").into()
}
