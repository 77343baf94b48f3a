//! Configuration keys that are accepted, and act only from some level of a feature on. Pure.

use crate::features::{
    GROUP_VERSION, GROUP_VERSION_CONSUMER, KRAFT_VERSION, METADATA_VERSION_CORDONING, SHARE_VERSION,
    SHARE_VERSION_DEAD_LETTERS, SHARE_VERSION_GROUPS, STREAMS_VERSION, STREAMS_VERSION_GROUPS,
};
use crate::{MetadataImage, ResourceType};
use std::fmt;

/// The beginnings of the keys of brokers, topics and groups, each with the feature and the level that it needs.
const NEEDS: [(&str, &str, i16); 9] = [
    ("errors.deadletterqueue.", SHARE_VERSION, SHARE_VERSION_DEAD_LETTERS),
    ("share.", SHARE_VERSION, SHARE_VERSION_GROUPS),
    ("group.share.", SHARE_VERSION, SHARE_VERSION_GROUPS),
    ("consumer.", GROUP_VERSION, GROUP_VERSION_CONSUMER),
    ("group.consumer.", GROUP_VERSION, GROUP_VERSION_CONSUMER),
    ("streams.", STREAMS_VERSION, STREAMS_VERSION_GROUPS),
    ("group.streams.", STREAMS_VERSION, STREAMS_VERSION_GROUPS),
    ("cordoned.log.dirs", "metadata.version", METADATA_VERSION_CORDONING),
    ("controller.quorum.auto.join.enable", KRAFT_VERSION, 1),
];

/// A key that is set and has no effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InactiveKey {
    feature: &'static str,
    level: i16,
    pub key: String,
}

impl InactiveKey {
    /// `level_of` gives the finalized level of a feature. An empty or false value asks for nothing.
    pub fn of(key: &str, value: &str, level_of: impl Fn(&str) -> i16) -> Option<Self> {
        let &(_, feature, level) = NEEDS.iter().find(|(start, ..)| key.starts_with(start))?;
        (!matches!(value, "" | "false") && level_of(feature) < level).then(|| Self { feature, level, key: key.into() })
    }

    /// Those of one resource.
    pub fn in_config(image: &MetadataImage, kind: ResourceType, name: &str) -> Vec<Self> {
        image
            .config(kind, name)
            .iter()
            .filter_map(|(key, value)| Self::of(key, value, |it| image.feature(it)))
            .collect()
    }

    /// The command that makes it act.
    pub fn remedy(&self) -> String {
        match self.feature {
            "metadata.version" => "corelog features --bootstrap-server HOST:PORT upgrade --release-version 4.3".into(),
            feature => {
                format!("corelog features --bootstrap-server HOST:PORT upgrade --feature {feature}={}", self.level)
            }
        }
    }

    pub fn cause(&self) -> String {
        format!("has no effect below {}={}", self.feature, self.level)
    }
}

impl fmt::Display for InactiveKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}. To turn that on, run {}", self.key, self.cause(), self.remedy())
    }
}
