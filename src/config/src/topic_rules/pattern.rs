//! A topic name in which `*` stands for any text.

use super::Reason;
use corelog_base::topic::validate_topic_name;

#[derive(Clone, Debug)]
pub(super) struct Pattern {
    pub text: String,
    /// The text between the stars. A change of a default matches every topic, so this is split once.
    pieces: Vec<String>,
}

impl Pattern {
    pub fn parse(text: &str) -> Result<Self, Reason> {
        validate_topic_name(&text.replace('*', "_")).map_err(|_| Reason::Pattern)?;
        Ok(Self { text: text.into(), pieces: text.split('*').map(Into::into).collect() })
    }

    pub fn matches(&self, name: &str) -> bool {
        let [first, middle @ .., last] = &self.pieces[..] else { return self.text == name };
        let between = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
        between.and_then(|all| middle.iter().try_fold(all, |rest, piece| Some(rest.split_once(piece)?.1))).is_some()
    }
}
