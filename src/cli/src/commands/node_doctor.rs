//! `corelog doctor` for every node: its advertised addresses, and records from the future.

use super::member_doctor::connect;
use crate::client::offsets::MAX_TIMESTAMP;
use crate::client::{ClientError, Connection};
use crate::doctor::Report;
use corelog_base::TimestampMs;
use corelog_config::meta_properties::MetaProperties;
use corelog_config::{Config, ListenerConfig};
use corelog_protocol::Str;
use corelog_protocol::messages::MetadataRequest;
use corelog_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use corelog_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use corelog_ring::plain::Socket;
use corelog_ring::{clock, fs, net};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT_MS: i64 = 30_000;
/// The default of `message.timestamp.after.max.ms`.
const CLOCK_SKEW_MS: i64 = 3_600_000;
const PARTITIONS_NAMED_MAX: usize = 5;
const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const TOPIC: i8 = 2;

/// Adds the findings. Connects only if the node's directory is in use: otherwise its ports may be another's.
pub fn examine_node(report: &mut Report, config: &Config) {
    let is_running = config.log_dirs.iter().any(|dir| fs::is_locked(&dir.join(".lock")).unwrap_or(false));
    for advertised in &config.listeners.advertised {
        if let Some(bound) = config.listeners.broker.iter().find(|bound| bound.name == advertised.name) {
            advertised_address(report, config, advertised, bound, is_running);
        }
    }
    if config.listeners.broker.is_empty() {
        return;
    }
    let (area, what) = ("retention", "partitions with records from the future");
    match is_running.then(|| future_records(config)) {
        None => report.note(area, what, "not checked, because the node is not running", ""),
        Some(Err(error)) => report.note(area, what, &format!("not checked: {error}"), ""),
        Some(Ok(found)) => {
            let named = found[..found.len().min(PARTITIONS_NAMED_MAX)].join("; ");
            let now = if found.is_empty() { "0".into() } else { format!("{}: {named}", found.len()) };
            let fix = "retention.ms deletes nothing from such a record on until its time has passed. Set retention.bytes or remove its whole \
                       segment with corelog delete-records, and lower message.timestamp.after.max.ms";
            report.compare(area, what, &now, "0", found.is_empty(), fix);
        }
    }
}

/// The address at which this machine reaches a listener directly.
fn local(bound: &ListenerConfig) -> ListenerConfig {
    let is_wildcard = matches!(bound.host.as_str(), "" | "0.0.0.0" | "::");
    ListenerConfig { host: if is_wildcard { "localhost".into() } else { bound.host.clone() }, ..bound.clone() }
}

/// From the disk: a login at `localhost` would fail the check of the host name, and be reported as a failed one.
fn own_cluster_id(config: &Config) -> Option<String> {
    let stored = fs::read(&config.metadata_log_dir.join("meta.properties")).ok()?;
    Some(MetaProperties::parse(&stored).ok()?.cluster_id)
}

fn advertised_address(
    report: &mut Report,
    config: &Config,
    advertised: &ListenerConfig,
    bound: &ListenerConfig,
    is_running: bool,
) {
    let (area, what) = ("advertised.listeners", advertised.to_string());
    let accepts = |at: &ListenerConfig| Socket::connect(&at.host, at.port, CONNECT_TIMEOUT).map(drop);
    let cluster_id = |at: &ListenerConfig| {
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        connect(config, at, MECHANISM).ok()?.ask(&request, clock::mono().plus(CONNECT_TIMEOUT)).ok()?.cluster_id
    };
    let is_listening = is_running && accepts(&local(bound)).is_ok();
    // The broker's own credentials may not be valid on its other listeners, and failed logins raise alarms.
    let can_ask =
        bound.name == config.listeners.inter_broker || !(bound.protocol.uses_sasl() || bound.protocol.uses_tls());
    let check = || {
        net::resolve(&advertised.host, advertised.port)
            .map_err(|error| format!("the name does not resolve: {error}"))?;
        if is_listening {
            accepts(advertised)
                .map_err(|error| format!("{bound} accepts connections, but this address does not: {error}"))?;
            let ids = can_ask.then(|| cluster_id(advertised).zip(own_cluster_id(config))).flatten();
            if let Some((other, _)) = ids.filter(|(other, own)| **other != **own) {
                return Err(format!("it leads to a broker of another cluster, {other:?}"));
            }
        }
        // By name: many machines resolve their own host name to a loopback address, which others do not.
        if advertised.is_loopback() && !bound.is_loopback() {
            return Err(format!(
                "a loopback address: clients on other machines reach {bound}, and are then sent to themselves"
            ));
        }
        Ok(if is_listening {
            "reachable from this machine"
        } else {
            "resolves; not tried, because the node is not listening"
        })
    };
    let outcome: Result<&str, String> = check();
    let now = outcome.as_deref().unwrap_or_else(|problem| problem);
    let fix =
        "set advertised.listeners to the address that clients use, or check DNS, port forwarding and the firewall";
    report.compare(area, &what, now, "an address that clients can reach", outcome.is_ok(), fix);
}

/// The partitions that this broker leads in which a record from the future blocks time-based retention, or will.
fn future_records(config: &Config) -> Result<Vec<String>, ClientError> {
    let listeners = &config.listeners;
    let mut addresses = Vec::from_iter(listeners.broker.iter().map(local).chain(listeners.advertised.iter().cloned()));
    // A certificate and a Kerberos principal are for the advertised name, and failed logins raise alarms.
    if addresses
        .iter()
        .any(|it| it.name == listeners.inter_broker && (it.protocol.uses_tls() || it.protocol.uses_sasl()))
    {
        addresses.reverse();
    }
    let mut connection = Err(ClientError::Config("the node has no inter-broker listener".into()));
    let own = addresses.into_iter().filter(|address| address.name == listeners.inter_broker);
    for address in own {
        connection = connection.or_else(|_| connect(config, &address, MECHANISM));
    }
    let (mut connection, until) = (connection?, clock::mono().plus_ms(REQUEST_TIMEOUT_MS));
    let metadata = connection.ask(&MetadataRequest { topics: None, ..Default::default() }, until)?;
    if metadata.topics.is_empty() && config.authorizer.is_some() {
        return Err(ClientError::Config("there is no topic that the broker's own principal may describe".into()));
    }
    let topics = metadata.topics.into_iter().map(|topic| {
        let led = topic.partitions.iter().filter(|partition| partition.leader_id == config.node.node_id);
        let newest =
            |partition_index| ListOffsetsPartition { partition_index, timestamp: MAX_TIMESTAMP, ..Default::default() };
        ListOffsetsTopic {
            name: topic.name.unwrap_or_default(),
            partitions: led.map(|it| newest(it.partition_index)).collect(),
        }
    });
    let request = ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
    let (limit, mut found) = (clock::now().wall.0 + CLOCK_SKEW_MS, Vec::new());
    for mut topic in connection.ask(&request, until)?.topics {
        topic.partitions.retain(|partition| partition.timestamp > limit);
        if !topic.partitions.is_empty() && is_deleted_by_time(&mut connection, &topic.name)? {
            found.extend(topic.partitions.iter().map(|it| {
                format!(
                    "{}-{} at offset {}, dated {}",
                    topic.name,
                    it.partition_index,
                    it.offset,
                    TimestampMs(it.timestamp).utc()
                )
            }));
        }
    }
    Ok(found)
}

/// Also true where the configuration cannot be described.
fn is_deleted_by_time(connection: &mut Connection, topic: &Str) -> Result<bool, ClientError> {
    let resource =
        DescribeConfigsResource { resource_type: TOPIC, resource_name: topic.clone(), configuration_keys: None };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = connection.ask(&request, clock::mono().plus_ms(REQUEST_TIMEOUT_MS))?;
    Ok(response.results.iter().flat_map(|result| &result.configs).all(|it| match (&*it.name, it.value.as_deref()) {
        ("cleanup.policy", Some(policy)) => policy.contains("delete"),
        ("retention.ms", Some(ms)) => !ms.starts_with('-'),
        _ => true,
    }))
}
