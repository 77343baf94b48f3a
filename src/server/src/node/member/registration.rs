//! What a member registers, and what the controller's refusals mean.

use crate::node::standalone::broker_start;
use crate::shard::SharedServices;
use corelog_base::ErrorCode;
use corelog_config::SecurityProtocol;
use corelog_config::replica_defaults::MIN_ISR;
use corelog_metadata::features::{
    CRASH_DETECTION, GIVEN_MIN_ISR, LEADER_HANDOVER, LOG_END_REPORTS, METADATA_VERSION_DIRECTORIES, REGISTERED,
    REMOTE_GENERATION, REMOTE_RESTORED, TOPIC_RULES,
};
use corelog_metadata::{BrokerEndpoint, MetadataImage};
use corelog_protocol::messages::BrokerRegistrationRequest;
use corelog_protocol::messages::broker_registration_request::{Feature, Listener};
use corelog_security::outbound::denial_advice;

pub fn request(shared: &SharedServices, previous_broker_epoch: i64, is_restarting: bool) -> BrokerRegistrationRequest {
    let start = broker_start(shared);
    let listener = |endpoint: &BrokerEndpoint| Listener {
        name: (&*endpoint.listener).into(),
        host: (&*endpoint.host).into(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    };
    let features = REGISTERED.iter().map(|feature| Feature {
        name: feature.name.into(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    let reports = Feature { name: LOG_END_REPORTS.into(), min_supported_version: 0, max_supported_version: 1 };
    let crashes = (!is_restarting).then(|| Feature { name: CRASH_DETECTION.into(), ..reports.clone() });
    let handover = Feature { name: LEADER_HANDOVER.into(), ..reports.clone() };
    let rules = Feature { name: TOPIC_RULES.into(), ..reports.clone() };
    let is_restored = shared.remote_logs.get().is_some_and(|logs| logs.ownership.is_restored());
    let restored = is_restored.then(|| Feature { name: REMOTE_RESTORED.into(), ..reports.clone() });
    let level =
        shared.remote_logs.get().and_then(|logs| i16::try_from(logs.ownership.generation()?).ok()?.checked_add(1));
    let generation = level.map(|max| Feature {
        name: REMOTE_GENERATION.into(),
        min_supported_version: 0,
        max_supported_version: max,
    });
    let min_isr = shared.config.settings.is_given(MIN_ISR).then(|| Feature {
        name: GIVEN_MIN_ISR.into(),
        min_supported_version: 0,
        max_supported_version: shared.config.settings.number::<i32>(MIN_ISR).try_into().unwrap_or(i16::MAX),
    });
    BrokerRegistrationRequest {
        broker_id: start.id.0,
        cluster_id: (&*shared.identity.cluster_id).into(),
        incarnation_id: start.incarnation_id,
        listeners: start.endpoints.iter().map(listener).collect(),
        features: features
            .chain([reports, handover, rules])
            .chain([crashes, generation, restored, min_isr].into_iter().flatten())
            .collect(),
        rack: start.rack.map(Into::into),
        is_migrating_zk_broker: false,
        // Failed ones too: heartbeats report them, and only that moves their leaders.
        log_dirs: start.log_dirs,
        previous_broker_epoch,
    }
}

/// Whether this broker's registration in `image` lacks something: after a restart in place with other properties or another
/// release, or after an upgrade to the `metadata.version` that records log directories.
pub fn is_outdated(shared: &SharedServices, image: &MetadataImage, is_restarting: bool) -> bool {
    let start = broker_start(shared);
    let Some(known) = image.broker(start.id) else { return false };
    let has_features = REGISTERED.iter().all(|own| {
        known.features.iter().any(|feature| (&*feature.name, feature.min, feature.max) == (own.name, own.min, own.max))
    });
    !has_features
        || !known.reports_log_ends()
        || !known.hands_over()
        || known.detects_crashes() == is_restarting
        || known.rack.as_deref() != start.rack.as_deref()
        || known.endpoints.len() != start.endpoints.len()
        || start.endpoints.iter().any(|endpoint| !known.endpoints.contains(endpoint))
        || known.log_dirs.is_empty() && image.metadata_version() >= METADATA_VERSION_DIRECTORIES
}

/// Explains an error of a registration or heartbeat. `image` is the newest metadata, if there is any.
pub fn explain(error: ErrorCode, shared: &SharedServices, image: Option<&MetadataImage>) -> String {
    let node = shared.identity.node_id;
    match error {
        ErrorCode::DuplicateBrokerRegistration => {
            let holder = image.and_then(|image| image.broker(node)?.endpoints.first());
            let at = holder.map(|at| format!(" at {}:{}", at.host.escape_debug(), at.port)).unwrap_or_default();
            format!(
                "node.id={node} is in use by a broker{at}. If that one has stopped, the id is free \
                 broker.session.timeout.ms after its last heartbeat"
            )
        }
        ErrorCode::UnsupportedVersion => {
            let ranges: Vec<_> = REGISTERED.iter().map(|f| format!("{} {}-{}", f.name, f.min, f.max)).collect();
            format!(
                "the cluster has finalized a feature level that this corelog does not support: compare kafka-features.sh \
                 describe with {}",
                ranges.join(", ")
            )
        }
        ErrorCode::InvalidRegistration => {
            "the controller rejected the registration as invalid: another broker may have registered a \
             directory.id of log.dirs, as happens when meta.properties is copied"
                .into()
        }
        ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered => {
            format!("the controller no longer has this registration of node.id={node}; registering again")
        }
        ErrorCode::ClusterAuthorizationFailed => {
            let protocol = shared.config.controller_listener().map_or(SecurityProtocol::Plaintext, |(_, it)| it);
            format!("the controller returned CLUSTER_AUTHORIZATION_FAILED. It {}", denial_advice(protocol))
        }
        other => format!("the controller returned {}", other.name()),
    }
}
