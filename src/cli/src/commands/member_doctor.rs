//! `corelog doctor` for a member: asks the controllers and the brokers, with the broker's own credentials.

use super::cluster_doctor::{Brokers, examine_cluster, is_cordoned, registered_brokers};
use crate::client::{ClientError, Connection, Endpoint, Options};
use crate::doctor::{Report, command};
use corelog_base::{BrokerId, ErrorCode};
use corelog_cluster::health::describe_controllers_request;
use corelog_config::meta_properties::MetaProperties;
use corelog_config::{Config, ListenerConfig, MemberConfig, SecuritySettings};
use corelog_metadata::features::{METADATA_VERSION_LATEST, METADATA_VERSION_MIN};
use corelog_metadata::image::METADATA_VERSION;
use corelog_protocol::messages::metadata_response::MetadataResponsePartition;
use corelog_protocol::messages::{MetadataRequest, MetadataResponse};
use corelog_ring::{clock, fs};
use corelog_security::sasl_client::Login;
use corelog_security::tls;
use std::collections::{BTreeMap, BTreeSet};

const AREA: &str = "cluster";
const TIMEOUT_MS: i64 = 5000;

/// Adds the findings about the cluster; none for a standalone node.
///
/// False if this is a broker of a cluster that could not be asked.
pub fn examine_member(report: &mut Report, config: &Config) -> bool {
    let (cluster_id, brokers) = match &config.member {
        Some(member) => {
            let cluster_id = stored_cluster_id(report, config);
            controllers(report, config, member, cluster_id.as_deref());
            (cluster_id, examine_broker(report, config, member))
        }
        // A controller may be checked before it is formatted.
        None if config.role.has_controller() => (stored_cluster_id(&mut Report::default(), config), None),
        None => return true,
    };
    if let Some(cluster_id) = cluster_id {
        examine_cluster(report, config, &cluster_id, brokers.as_ref());
    }
    config.member.is_none() || brokers.is_some()
}

fn examine_broker(report: &mut Report, config: &Config, member: &MemberConfig) -> Option<Brokers> {
    let listeners = &config.listeners;
    let own = listeners.advertised.iter().find(|listener| listener.name == listeners.inter_broker)?;
    let is_local = |host: &str| ListenerConfig { host: host.to_owned(), ..own.clone() }.is_loopback();
    let reachable = !own.is_loopback() || member.controllers.iter().all(|controller| is_local(&controller.host));
    report.compare(
        AREA,
        "advertised.listeners",
        &own.to_string(),
        "an address that other machines reach",
        reachable,
        "",
    );
    let brokers = brokers(report, config, own);
    if let Err(error) = &brokers {
        report.note(
            AREA,
            "this broker",
            &format!("does not answer, so brokers and partitions were not checked: {error}"),
            "",
        );
    }
    brokers.ok()
}

fn stored_cluster_id(report: &mut Report, config: &Config) -> Option<String> {
    let file = config.metadata_log_dir.join("meta.properties");
    let (what, node_id) = (file.display().to_string(), config.node.node_id);
    match fs::read(&file)
        .map_err(|error| error.to_string())
        .and_then(|bytes| MetaProperties::parse(&bytes).map_err(|error| error.to_string()))
    {
        Ok(stored) if stored.node_id == node_id => return Some(stored.cluster_id),
        Ok(stored) => report.broken(AREA, &what, &format!("node.id={}", stored.node_id), &format!("node.id={node_id}")),
        Err(why) => report.broken(AREA, &what, &why, "corelog storage format, with the cluster's id"),
    }
    None
}

pub(super) fn connect(config: &Config, to: &ListenerConfig, mechanism_key: &str) -> Result<Connection, ClientError> {
    let endpoint = Endpoint { host: to.host.clone(), port: to.port };
    Connection::open(&endpoint, &client_options(config, to, mechanism_key)?, clock::mono().plus_ms(TIMEOUT_MS), false)
}

/// The node's own login at a listener.
pub(super) fn client_options(
    config: &Config,
    to: &ListenerConfig,
    mechanism_key: &str,
) -> Result<Options, ClientError> {
    let endpoint = Endpoint { host: to.host.clone(), port: to.port };
    let settings = SecuritySettings::of_listener(&config.settings, &to.name);
    let mechanism = settings.text(mechanism_key).unwrap_or("GSSAPI");
    let mut options = Options::of(&endpoint.to_string(), "corelog-doctor", &BTreeMap::new())?;
    if to.protocol.uses_tls() {
        options.tls = Some(tls::client_config(&settings).map_err(|error| ClientError::Config(error.to_string()))?);
    }
    if to.protocol.uses_sasl() {
        options.sasl = Some(
            Login::of_listener(mechanism, &to.name, &settings)
                .map_err(|error| ClientError::Config(error.to_string()))?
                .into(),
        );
    }
    Ok(options)
}

fn controllers(report: &mut Report, config: &Config, member: &MemberConfig, cluster_id: Option<&str>) {
    let addresses: BTreeSet<_> = member.controllers.iter().map(|it| (it.host.clone(), it.port)).collect();
    let mut any_answers = false;
    for (host, port) in addresses {
        let name = member.controller_listener.clone();
        let to = ListenerConfig { name, host, port, protocol: member.controller_protocol };
        let what = to.to_string();
        let connection = connect(config, &to, "sasl.mechanism.controller.protocol");
        match connection.and_then(|connection| controller(report, &what, connection, cluster_id)) {
            Ok(()) => any_answers = true,
            Err(error) => report.compare(AREA, &what, &error.to_string(), "a controller that answers", false, ""),
        }
    }
    if !any_answers {
        report.broken(AREA, &member.controllers_property, "no controller answers", "");
    }
}

fn controller(
    report: &mut Report,
    what: &str,
    mut connection: Connection,
    cluster_id: Option<&str>,
) -> Result<(), ClientError> {
    let supported = METADATA_VERSION_MIN..=METADATA_VERSION_LATEST;
    for feature in &connection.api_versions().finalized_features {
        if &*feature.name == METADATA_VERSION && !supported.contains(&feature.max_version_level) {
            let wanted = format!("{METADATA_VERSION_MIN} to {METADATA_VERSION_LATEST}");
            report.broken(AREA, METADATA_VERSION, &feature.max_version_level.to_string(), &wanted);
        }
    }
    let answer = connection.ask(&describe_controllers_request(), clock::mono().plus_ms(TIMEOUT_MS))?;
    match ClientError::check(answer.error_code, answer.error_message.as_deref()) {
        // A broker needs neither the permission nor the metadata.version that this request does.
        Err(ClientError::Broker(ErrorCode::ClusterAuthorizationFailed | ErrorCode::UnsupportedVersion, _)) => {
            report.note(AREA, what, "answers, but does not describe the cluster to this broker", "");
            return Ok(());
        }
        other => other?,
    }
    if let Some(stored) = cluster_id.filter(|stored| *stored != &*answer.cluster_id) {
        report.broken(AREA, "cluster.id", &format!("{stored:?}"), &format!("{:?}, as {what} has", &*answer.cluster_id));
    }
    let now = match answer.controller_id {
        ..0 => "knows no active controller".to_owned(),
        id => format!("the active controller is {id}"),
    };
    report.compare(AREA, what, &now, "a majority of the controllers running", answer.controller_id >= 0, "");
    Ok(())
}

fn brokers(report: &mut Report, config: &Config, own: &ListenerConfig) -> Result<Brokers, ClientError> {
    let connect = |to: &ListenerConfig| connect(config, to, "sasl.mechanism.inter.broker.protocol");
    let request = MetadataRequest { topics: None, ..Default::default() };
    let mut connection = connect(own)?;
    let metadata = connection.ask(&request, clock::mono().plus_ms(TIMEOUT_MS))?;
    let unfenced = metadata.brokers.iter().any(|broker| broker.node_id == config.node.node_id);
    report.compare(
        AREA,
        "this broker",
        if unfenced { "unfenced" } else { "fenced" },
        "unfenced",
        unfenced,
        "see its log",
    );
    let registered = registered_brokers(&mut connection).max(metadata.brokers.len());
    let mut usable =
        Vec::from_iter((unfenced && !is_cordoned(&mut connection)).then_some(BrokerId(config.node.node_id)));
    for broker in metadata.brokers.iter().filter(|broker| broker.node_id != config.node.node_id) {
        let to = ListenerConfig { host: broker.host.to_string(), port: broker.port as u16, ..own.clone() };
        let cordoned = connect(&to).map(|mut connection| is_cordoned(&mut connection));
        usable.extend(matches!(cordoned, Ok(false)).then_some(BrokerId(broker.node_id)));
        let failure = cordoned.err().map(|error| error.to_string());
        let (what, now) = (format!("broker {} at {to}", broker.node_id), failure.as_deref().unwrap_or("answers"));
        report.compare(AREA, &what, now, "answers", failure.is_none(), "check its advertised.listeners");
    }
    partitions(report, config, &metadata);
    Ok(Brokers { metadata, registered, usable })
}

fn partitions(report: &mut Report, config: &Config, metadata: &MetadataResponse) {
    let racks: BTreeMap<i32, &str> =
        metadata.brokers.iter().filter_map(|it| Some((it.node_id, it.rack.as_deref()?))).collect();
    let rack_count = racks.values().collect::<BTreeSet<_>>().len();
    // Replicas that could be spread better are counted below. These cannot, or nobody can tell.
    if metadata.brokers.len() > 1 && (rack_count == 1 || racks.len() < metadata.brokers.len()) {
        let now = match metadata.brokers.len() - racks.len() {
            0 => "the same on all brokers, so the replicas of every partition share a rack".to_owned(),
            unset => format!("not set on {unset} of {} brokers, so replicas may share a rack", metadata.brokers.len()),
        };
        let wanted = "set on every broker, with at least two racks";
        match rack_count {
            0 => report.note(AREA, "broker.rack", &now, wanted),
            _ => report.compare(AREA, "broker.rack", &now, wanted, false, ""),
        }
    }
    let mut count = |what: &str, mend: &str, is_affected: &dyn Fn(&MetadataResponsePartition) -> bool| {
        let all = metadata.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let mut affected = all.filter(|(_, partition)| is_affected(partition));
        let found = affected.next().map(|(topic, partition)| {
            let topic = topic.name.as_deref().unwrap_or_default();
            format!("{}, such as {topic}-{}", affected.count() + 1, partition.partition_index)
        });
        let (tool, flags) = mend.split_once(' ').unwrap_or_default();
        let mend = format!("{} {flags}", command(config, tool));
        report.compare(AREA, what, found.as_deref().unwrap_or("0"), "0", found.is_none(), &mend);
    };
    count("partitions without a leader", "topics --describe --unavailable-partitions", &|it| it.leader_id < 0);
    count("partitions with a replica out of sync", "topics --describe", &|it| {
        it.isr_nodes.len() < it.replica_nodes.len()
    });
    count("partitions with one replica", "reassign-partitions --generate --replication-factor 3", &|it| {
        it.replica_nodes.len() == 1 && metadata.brokers.len() > 1
    });
    count("partitions whose replicas share a rack", "reassign-partitions --generate --fix-racks", &|it| {
        let used: Vec<_> = it.replica_nodes.iter().filter_map(|id| racks.get(id)).collect();
        used.iter().collect::<BTreeSet<_>>().len() < used.len().min(rack_count)
    });
}
