//! UpdateFeatures (`FeatureControlManager`, `ConfigurationControlManager.updateFeatures`; KIP-584, 1022).

use super::{Decision, LocalNode, MIN_ISR, QuorumView, Refusal};
use corelog_base::{BrokerId, ErrorCode};
use corelog_metadata::features::{ELR_VERSION, KRAFT_VERSION, METADATA_VERSION_CONTROLLER_REGISTRATION};
use corelog_metadata::{MetadataImage, MetadataRecord, ResourceType, features};
use corelog_protocol::messages::update_features_request::UpdateFeaturesRequest;
use corelog_protocol::messages::{ConfigRecord, FeatureLevelRecord, NoOpRecord};
use std::collections::BTreeMap;

const METADATA: &str = "metadata.version";
/// The first `metadata.version` whose log may hold eligible leaders: 4.0-IV1.
const ELR_METADATA_VERSION_MIN: i16 = 23;

/// The levels of `metadata.version` that changed the form of the log (`MetadataVersion.didMetadataChange`).
const METADATA_CHANGED: &[i16] = &[7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// How a level may change (`FeatureUpdate.UpgradeType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Upgrade {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
    Unknown,
}

/// Changes the finalized levels of features, all or none. `version` is the request's. A standalone node has no
/// `quorum`. The response is the level to which the caller has to raise `kraft.version` first, if any.
pub fn update_features(
    image: &MetadataImage,
    request: &UpdateFeaturesRequest,
    version: i16,
    node: LocalNode,
    quorum: Option<&QuorumView>,
) -> Decision<Result<Option<i16>, Refusal>> {
    // A feature named twice has its last level, as in a map.
    let updates: BTreeMap<&str, (i16, Upgrade)> = request
        .feature_updates
        .iter()
        .map(|update| (&*update.feature, (update.max_version_level, upgrade_type(version, update))))
        .collect();
    let levels = Levels { image, updates: &updates, node: node.id, quorum };
    let mut records = Vec::new();
    if !request.validate_only && updates.get(ELR_VERSION).is_some_and(|(level, _)| *level > 0) {
        records = one_min_isr(image, node.min_isr);
    }
    for (name, (level, upgrade)) in &updates {
        match levels.update(name, *level, *upgrade, request.validate_only) {
            Ok(record) => records.extend(record),
            Err(refusal) => return Decision::unchanged(Err(refusal)),
        }
    }
    if request.validate_only {
        records.clear();
    }
    let kraft_version = updates.get(KRAFT_VERSION).map(|(level, _)| *level);
    Decision { records, response: Ok(kraft_version.filter(|level| *level > levels.current(KRAFT_VERSION))) }
}

fn upgrade_type(
    version: i16,
    update: &corelog_protocol::messages::update_features_request::FeatureUpdateKey,
) -> Upgrade {
    match update.upgrade_type {
        _ if version == 0 && update.allow_downgrade => Upgrade::SafeDowngrade,
        1 => Upgrade::Upgrade,
        2 => Upgrade::SafeDowngrade,
        3 => Upgrade::UnsafeDowngrade,
        _ => Upgrade::Unknown,
    }
}

struct Levels<'a> {
    image: &'a MetadataImage,
    updates: &'a BTreeMap<&'a str, (i16, Upgrade)>,
    node: BrokerId,
    quorum: Option<&'a QuorumView>,
}

impl Levels<'_> {
    fn update(
        &self,
        name: &str,
        level: i16,
        upgrade: Upgrade,
        validate_only: bool,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        let refused = |why: &str| {
            let text = format!("Invalid update version {level} for feature {name}. {why}");
            Err(Refusal::new(ErrorCode::InvalidUpdateVersion, text))
        };
        if upgrade == Upgrade::Unknown {
            return refused("The controller does not support the given upgrade type.");
        }
        if level < 0 {
            return refused("A feature version cannot be less than 0.");
        }
        if let Err(why) = self.check_support(name, level) {
            return refused(&why);
        }
        // Level 0 of a feature nobody knows is supported by everybody.
        if !features::REGISTERED.iter().any(|feature| feature.name == name) {
            return refused(&format!("Feature {name} not found."));
        }
        let current = self.current(name);
        if level < current && upgrade == Upgrade::Upgrade {
            return refused(
                "Can't downgrade the version of this feature without setting the upgrade type to either safe or \
                 unsafe downgrade.",
            );
        }
        if level > current && upgrade != Upgrade::Upgrade {
            return refused("Can't downgrade to a newer version.");
        }
        match name {
            METADATA => check_metadata(current, level, upgrade)?,
            KRAFT_VERSION if level == current || validate_only && level > current => return Ok(None),
            KRAFT_VERSION if level < current => return refused("Can't downgrade the version of this feature."),
            // The response waits for this record, which follows the quorum's control records.
            KRAFT_VERSION if self.quorum.is_some() => return Ok(Some(NoOpRecord::default().into())),
            KRAFT_VERSION => return refused("The quorum of this node is static and stays so."),
            ELR_VERSION if level > 0 && self.proposed_metadata_version() < ELR_METADATA_VERSION_MIN => {
                return refused(&format!(
                    "{name} could not be set to {level} because it depends on {METADATA} level \
                     {ELR_METADATA_VERSION_MIN}"
                ));
            }
            _ => {}
        }
        Ok(Some(FeatureLevelRecord { name: name.into(), feature_level: level }.into()))
    }

    fn proposed_metadata_version(&self) -> i16 {
        self.updates.get(METADATA).map_or(self.image.metadata_version(), |(level, _)| *level)
    }

    fn current(&self, name: &str) -> i16 {
        let quorum = self.quorum.filter(|_| name == KRAFT_VERSION);
        quorum.map_or(self.image.feature(name), |quorum| quorum.kraft_version)
    }

    /// Every registered node must support the level, also one that is down.
    fn check_support(&self, name: &str, level: i16) -> Result<(), String> {
        let check = |role: &str, id: i32, range: Option<(i16, i16)>| match range.unwrap_or((0, 0)) {
            (min, max) if (min..=max).contains(&level) => Ok(()),
            (_, 0) => Err(format!("{role} {id} does not support this feature.")),
            (min, max) if min == max => Err(format!("{role} {id} only supports versions {min}")),
            (min, max) => Err(format!("{role} {id} only supports versions {min}-{max}")),
        };
        let own = features::REGISTERED.iter().find(|feature| feature.name == name);
        check("Local controller", self.node.0, own.map(|feature| (feature.min, feature.max)))?;
        let Some(quorum) = self.quorum else { return Ok(()) };
        for broker in self.image.brokers() {
            let feature = broker.features.iter().find(|feature| *feature.name == *name);
            check("Broker", broker.id.0, feature.map(|feature| (feature.min, feature.max)))?;
        }
        if self.image.metadata_version() < METADATA_VERSION_CONTROLLER_REGISTRATION {
            return Ok(());
        }
        for other in self.image.controllers().filter(|other| other.controller_id != self.node.0) {
            let feature = other.features.iter().find(|feature| *feature.name == *name);
            let range = feature.map(|feature| (feature.min_supported_version, feature.max_supported_version));
            check("Controller", other.controller_id, range)?;
        }
        match quorum.voters.iter().find(|id| **id != self.node && self.image.controller(**id).is_none()) {
            Some(id) => Err(format!("controller {id} has not registered, and may not support this feature")),
            None => Ok(()),
        }
    }
}

fn check_metadata(current: i16, level: i16, upgrade: Upgrade) -> Result<(), Refusal> {
    let changed = METADATA_CHANGED.iter().any(|changed| level < *changed && *changed <= current);
    if level >= current || !changed {
        return Ok(());
    }
    let why = match upgrade {
        Upgrade::UnsafeDowngrade => "Unsafe metadata downgrade is not supported in this version.",
        _ => "Refusing to perform the requested downgrade because it might delete metadata information.",
    };
    let text = format!("Unsupported metadata.version downgrade from {current} to {level}. {why}");
    Err(Refusal::new(ErrorCode::InvalidUpdateVersion, text))
}

/// With eligible leader replicas all brokers go by one number: it is set for all, and no longer for single ones.
pub(super) fn one_min_isr(image: &MetadataImage, min_isr: i32) -> Vec<MetadataRecord> {
    let record = |broker: &str, value: Option<String>| -> MetadataRecord {
        ConfigRecord {
            resource_type: ResourceType::Broker.id(),
            resource_name: broker.into(),
            name: MIN_ISR.into(),
            value: value.map(Into::into),
        }
        .into()
    };
    let mut records = Vec::new();
    if !image.config(ResourceType::Broker, "").contains_key(MIN_ISR) {
        records.push(record("", Some(min_isr.to_string())));
    }
    let brokers = image.configured(ResourceType::Broker).filter(|id| !id.is_empty());
    let own = brokers.filter(|id| image.config(ResourceType::Broker, id).contains_key(MIN_ISR));
    records.extend(own.map(|id| record(id, None)));
    records
}
