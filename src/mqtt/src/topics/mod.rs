//! MQTT's topic names and filters, and the Kafka topics that they map to. Pure.

mod routing;
#[cfg(test)]
mod tests;
mod trie;

pub use routing::{Routing, TopicIndex};
pub use trie::Trie;

use crate::codec::is_text;
use corelog_config::mqtt::{CLIENT_ID_PLACEHOLDER, LEVELS_MAX, USER_PLACEHOLDER, is_topic_filter};

const SHARED_PREFIX: &str = "$share/";

/// Whether a message may have this topic name.
pub fn is_name(name: &[u8]) -> bool {
    let levels = name.iter().filter(|byte| **byte == b'/').count() + 1;
    !name.is_empty() && levels <= LEVELS_MAX && !name.iter().any(|byte| b"+#".contains(byte)) && is_text(name)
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

/// What all names that match `filter` begin with.
pub fn literal_prefix(filter: &str) -> &str {
    filter.find(['+', '#']).map_or(filter, |at| &filter[..at.saturating_sub(1)])
}
