//! Registering and unregistering brokers and controllers (`ClusterControlManager`).

use crate::balancer::Markers;
use crate::controller::draft::Draft;
use crate::controller::{Decision, LocalNode, Mode, QuorumView, Refusal};
use corelog_base::{BrokerId, ErrorCode, Uuid};
use corelog_metadata::features::{
    KRAFT_VERSION, METADATA_VERSION_CONTROLLER_REGISTRATION, METADATA_VERSION_CONTROLLER_UNREGISTRATION,
    METADATA_VERSION_DIRECTORIES,
};
use corelog_metadata::image::METADATA_VERSION;
use corelog_metadata::{BrokerEndpoint, BrokerRegistration, FeatureRange, MetadataImage, ResourceType, recovery};
use corelog_protocol::Message;
use corelog_protocol::messages::register_controller_record::{ControllerEndpoint, ControllerFeature};
use corelog_protocol::messages::*;
use std::collections::BTreeSet;

/// Every node keeps every registration in memory.
const REGISTRATION_BYTES_MAX: usize = 64 << 10;
/// PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL.
const SECURITY_PROTOCOLS: std::ops::RangeInclusive<i16> = 0..=3;

/// Registers a new incarnation, fenced, or amends the registration of the running one. Returns the broker epoch.
pub fn register_broker(
    draft: &mut Draft,
    request: &BrokerRegistrationRequest,
    quorum: &QuorumView,
) -> Result<i64, Refusal> {
    let (image, id) = (draft.image(), BrokerId(request.broker_id));
    if request.is_migrating_zk_broker {
        let text = "Controller does not support registering ZK brokers.";
        return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, text));
    }
    check_node(request, id.0, request.listeners.iter().map(|listener| (&*listener.name, listener.security_protocol)))?;
    if image.metadata_version() >= METADATA_VERSION_DIRECTORIES {
        check_directories(image, id, &request.log_dirs)?;
    }
    let mut broker = new_registration(request);
    check_features(image, &broker.features, quorum)?;
    match image.broker(id).cloned() {
        Some(running) if running.incarnation_id == request.incarnation_id => {
            broker.epoch = running.epoch;
            broker.fenced = running.fenced;
            broker.in_controlled_shutdown = running.in_controlled_shutdown;
            broker.cordoned_log_dirs = running.cordoned_log_dirs.clone();
            // The request also names the directories that have failed, whose replicas must not be elected.
            if broker.log_dirs.iter().any(|dir| running.log_dirs.contains(dir)) {
                broker.log_dirs.retain(|dir| running.log_dirs.contains(dir));
            }
        }
        previous => {
            let is_clean = previous.as_ref().is_some_and(|previous| previous.epoch == request.previous_broker_epoch);
            match is_clean {
                true => draft.remove_from_isrs(id),
                false => draft.remove_from_isrs_and_elrs(id),
            }
            broker.epoch = draft.next_offset().0;
            let note = if previous.is_some() && !is_clean { " after an unclean shutdown" } else { "" };
            tracing::info!("registering broker {id} with epoch {}{note}", broker.epoch);
        }
    }
    if recovery::is_read_only_copy(draft.image()) && recovery::has_owned_store(&broker.features) {
        draft.push(recovery::read_only_record(false));
    }
    if recovery::has_taken_store(draft.image(), &broker.features) {
        tracing::warn!("broker {id} has taken the object store. {}", recovery::HOLD_ADVICE);
        draft.extend(recovery::hold_records(draft.image(), recovery::EPOCH_STEP));
    }
    draft.push(broker.record(draft.image().metadata_version()));
    Ok(broker.epoch)
}

fn new_registration(request: &BrokerRegistrationRequest) -> BrokerRegistration {
    let endpoints = request.listeners.iter().map(|listener| BrokerEndpoint {
        listener: (&*listener.name).into(),
        host: (&*listener.host).into(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = request.features.iter().map(|feature| FeatureRange {
        name: (&*feature.name).into(),
        min: feature.min_supported_version,
        max: feature.max_supported_version,
    });
    BrokerRegistration {
        id: BrokerId(request.broker_id),
        epoch: -1,
        incarnation_id: request.incarnation_id,
        endpoints: endpoints.collect(),
        features: features.collect(),
        rack: request.rack.as_deref().map(Into::into),
        fenced: true,
        in_controlled_shutdown: false,
        log_dirs: request.log_dirs.clone(),
        cordoned_log_dirs: None,
    }
}

fn invalid(text: impl ToString) -> Result<(), Refusal> {
    Err(Refusal::new(ErrorCode::InvalidRegistration, text))
}

/// Refuses what a Java node could not replay. `listeners` are names and security protocols.
fn check_node<'a, M: Message>(
    request: &M,
    id: i32,
    listeners: impl Iterator<Item = (&'a str, i16)>,
) -> Result<(), Refusal> {
    if id < 0 {
        return invalid("The node id is negative");
    }
    if !request.size(*M::VERSIONS.end()).is_ok_and(|bytes| bytes <= REGISTRATION_BYTES_MAX) {
        return invalid(format!("The registration is larger than {REGISTRATION_BYTES_MAX} bytes"));
    }
    let mut names = BTreeSet::new();
    for (name, protocol) in listeners {
        if name.is_empty() || !names.insert(name) {
            return invalid("Listeners must have names, and different ones");
        }
        if !SECURITY_PROTOCOLS.contains(&protocol) {
            return invalid(format!("Unknown security protocol {protocol}"));
        }
    }
    Ok(())
}

fn check_directories(image: &MetadataImage, id: BrokerId, dirs: &[Uuid]) -> Result<(), Refusal> {
    let distinct: BTreeSet<&Uuid> = dirs.iter().collect();
    if dirs.is_empty() {
        return invalid("No directories specified in request");
    }
    if dirs.iter().any(|dir| dir.is_reserved()) {
        return invalid("Reserved directory ID in request");
    }
    if distinct.len() != dirs.len() {
        return invalid("Duplicate directory ID in request");
    }
    for other in image.brokers().filter(|other| other.id != id) {
        if let Some(dir) = other.log_dirs.iter().find(|dir| distinct.contains(dir)) {
            return invalid(format!("Broker {} is already registered with directory {dir}", other.id));
        }
    }
    Ok(())
}

/// Every finalized level must be supported. A feature that is left out is supported at level 0 only.
fn check_features(image: &MetadataImage, declared: &[FeatureRange], quorum: &QuorumView) -> Result<(), Refusal> {
    let check = |name: &str, min: i16, max: i16| {
        let level = if name == KRAFT_VERSION { quorum.kraft_version } else { image.feature(name) };
        if (min..=max).contains(&level) {
            return Ok(());
        }
        let text = format!("The cluster has {name:?} at level {level}, and the broker supports {min} to {max}");
        Err(Refusal::new(ErrorCode::UnsupportedVersion, text))
    };
    declared.iter().try_for_each(|feature| check(&feature.name, feature.min, feature.max))?;
    let is_missing = |name: &&str| !declared.iter().any(|feature| *feature.name == **name);
    if is_missing(&METADATA_VERSION) {
        return invalid(format!("Request features do not contain '{METADATA_VERSION}'"));
    }
    let finalized = image.features().map(|(name, _)| name).chain([KRAFT_VERSION]);
    finalized.filter(is_missing).try_for_each(|name| check(name, 0, 0))
}

/// UnregisterBroker: forgets a broker that is gone for good. A standalone node does not forget itself, because it
/// would serve nothing until its next start.
pub fn unregister_broker(image: &MetadataImage, id: BrokerId, node: LocalNode) -> Decision<Result<(), Refusal>> {
    let Some(broker) = image.broker(id) else {
        let text = format!("Broker ID {id} is not currently registered");
        return Decision::unchanged(Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, text)));
    };
    if node.mode == Mode::Standalone && id == node.id {
        let text = format!("Broker {id} is this node: stop it instead");
        return Decision::unchanged(Err(Refusal::new(ErrorCode::InvalidRequest, text)));
    }
    let mut draft = Draft::new(image, node);
    draft.remove_from_isrs(id);
    draft.push(UnregisterBrokerRecord { broker_id: id.0, broker_epoch: broker.epoch });
    end_drain(&mut draft, id);
    draft.finish(Ok(()))
}

/// Ends the drain of an empty broker. A new broker could take its id before the balancer's next step, and stay drained.
fn end_drain(draft: &mut Draft, id: BrokerId) {
    let mut markers = Markers::of_image(draft.image()).0;
    markers.retain(|marker| marker.is_drain_of(id.0));
    if markers.is_empty() || draft.image().partitions().any(|(_, partition)| partition.replicas.contains(&id)) {
        return;
    }
    for marker in &markers {
        draft.set_config(ResourceType::Broker, "", &marker.key(), None);
    }
}

/// ControllerRegistration (KIP-919): a controller's endpoints and supported features.
pub fn register_controller(
    image: &MetadataImage,
    request: &ControllerRegistrationRequest,
) -> Decision<Result<(), Refusal>> {
    if image.metadata_version() < METADATA_VERSION_CONTROLLER_REGISTRATION {
        let text = "The current MetadataVersion is too old to support controller registrations.";
        return Decision::unchanged(Err(Refusal::new(ErrorCode::UnsupportedVersion, text)));
    }
    let listeners = request.listeners.iter().map(|listener| (&*listener.name, listener.security_protocol));
    if let Err(refusal) = check_node(request, request.controller_id, listeners) {
        return Decision::unchanged(Err(refusal));
    }
    let endpoints = request.listeners.iter().map(|listener| ControllerEndpoint {
        name: listener.name.copied(),
        host: listener.host.copied(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = request.features.iter().map(|feature| ControllerFeature {
        name: feature.name.copied(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: endpoints.collect(),
        features: features.collect(),
    };
    Decision { records: vec![record.into()], response: Ok(()) }
}

/// UnregisterController (KIP-1312). The controller then no longer holds back feature upgrades.
pub fn unregister_controller(image: &MetadataImage, id: BrokerId, active: BrokerId) -> Decision<Result<(), Refusal>> {
    let refusal = if id == active {
        Refusal::new(ErrorCode::InvalidRequest, "Controller cannot unregister itself while it is active.")
    } else if image.metadata_version() < METADATA_VERSION_CONTROLLER_UNREGISTRATION {
        Refusal::new(ErrorCode::UnsupportedVersion, "Unregistering a controller requires metadata.version 4.4-IV2.")
    } else if image.controller(id).is_none() {
        Refusal::new(ErrorCode::ControllerIdNotRegistered, format!("Controller ID {id} is not currently registered."))
    } else {
        return Decision { records: vec![UnregisterControllerRecord { controller_id: id.0 }.into()], response: Ok(()) };
    };
    Decision::unchanged(Err(refusal))
}
