//! Tells the operator of keys that wait for a feature level.

use super::Shard;
use corelog_config::ConfigSource;
use corelog_metadata::features::KRAFT_VERSION;
use corelog_metadata::inactive_keys::InactiveKey;
use corelog_metadata::{MetadataDelta, MetadataImage, ResourceType};
use std::collections::BTreeSet;

const KINDS: [ResourceType; 3] = [ResourceType::Broker, ResourceType::Group, ResourceType::Topic];

/// Of the properties file, and of all brokers, groups and topics.
pub fn all(shard: &Shard, image: &MetadataImage) -> BTreeSet<InactiveKey> {
    let resources = KINDS.into_iter().flat_map(|kind| image.configured(kind).map(move |name| (kind, name)));
    let dynamic = resources.flat_map(|(kind, name)| InactiveKey::in_config(image, kind, name));
    of_properties(shard, image).into_iter().chain(dynamic).collect()
}

fn of_properties(shard: &Shard, image: &MetadataImage) -> Vec<InactiveKey> {
    let settings = shard.shared.config.settings.all().iter().filter(|it| it.source == ConfigSource::StaticBroker);
    let level_of = |name: &str| if name == KRAFT_VERSION { kraft_version(shard) } else { image.feature(name) };
    settings.filter_map(|it| InactiveKey::of(it.key.name, it.text.as_deref()?, level_of)).collect()
}

/// The metadata image does not have this feature. While it is unknown, no key counts as inactive.
fn kraft_version(shard: &Shard) -> i16 {
    let of_controller = || {
        let versions = shard.cluster.controller_versions()?;
        Some(
            versions.finalized_features.iter().find(|it| it.name == KRAFT_VERSION).map_or(0, |it| it.max_version_level),
        )
    };
    shard.control.quorum().map(|it| it.kraft_version()).or_else(of_controller).unwrap_or(i16::MAX)
}

/// One line for each key, whatever the number of resources that have it.
pub(super) fn log_changes(shard: &Shard, image: &MetadataImage, delta: &MetadataDelta) {
    let changed = delta.changed_configs().filter(|(kind, _)| KINDS.contains(kind));
    let keys = match delta.features_changed && image.metadata_version() > 0 {
        true => all(shard, image),
        false => changed.flat_map(|(kind, name)| InactiveKey::in_config(image, kind, name)).collect(),
    };
    keys.iter().for_each(|key| tracing::warn!("{key}"));
}

/// A controller logs only the quorum's keys. The others are broker settings.
pub fn log_of_controller(shard: &Shard, image: &MetadataImage) {
    let keys = of_properties(shard, image).into_iter().filter(|it| it.key.starts_with("controller."));
    keys.for_each(|key| tracing::warn!("{key}"));
}
