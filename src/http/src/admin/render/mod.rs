//! Renders a snapshot of the cores and the machine in Prometheus's text format.

mod authentication;
mod balancer;
mod certificates;
mod clients;
mod connections;
mod coordinators;
mod cores;
mod exporter;
mod groups;
mod machine;
mod mbean;
mod membership;
mod mqtt;
mod quorum;
mod quotas;
mod ranking;
mod recent;
mod registry;
mod remote;
mod removals;
mod replica_faults;
mod replication;
mod requests;
mod services;
mod share;
mod state;
#[cfg(test)]
mod tests;
mod topics;
mod users;
mod warnings;

pub(super) use recent::History;

use super::body::Body;
use super::machine::MachineFacts;
use super::names::Names;
use super::text::{Kind, Text};
use super::{Admin, Phase};
use corelog_base::request_budget::RequestBudgetUsage;
use corelog_base::services::{ServiceBudget, ServiceKind};
use corelog_base::state_budget::StateBudget;
use corelog_base::{BrokerId, TimestampMs};
use corelog_config::{MetricNames, Role};
use corelog_log::directories::dirs::LogDirs;
use corelog_metadata::MetadataImage;
use corelog_ring::{clock, fs, runtime, stats};
use corelog_security::audit::AuditCounts;
use corelog_security::quota::QuotaUsage;
use corelog_server::monitor::StraySummary;
use corelog_server::monitor::{Account, ClusterHealth, ControllerFacts, CoreFacts, Member, RemoteFacts, Standing};
use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::Write;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A metric family's name and help text, and how to read its value from a `T`.
type FamilyOf<T, V> = (&'static str, &'static str, fn(&T) -> V);

/// One log directory.
pub(super) struct DirFacts {
    path: String,
    failed: bool,
    full: bool,
    stalled: bool,
    /// The syncs that producers have waited for, and their time.
    syncs: (u64, std::time::Duration),
    free_bytes: u64,
    total_bytes: u64,
}

/// Everything a scrape tells.
pub(super) struct Snapshot {
    node: BrokerId,
    cluster_id: Arc<str>,
    started: TimestampMs,
    uptime_ms: i64,
    phase: Phase,
    member: Option<Member>,
    role: Role,
    cluster_health: Arc<ClusterHealth>,
    names: MetricNames,
    labels: Names,
    history: History,
    controller: Option<ControllerFacts>,
    core_count: usize,
    /// The cores that answered.
    cores: Vec<CoreFacts>,
    image: Arc<MetadataImage>,
    dirs: Vec<DirFacts>,
    replica_faults: replica_faults::FaultCounts,
    strays: StraySummary,
    remote: Option<RemoteFacts>,
    /// Logs and bytes.
    left_to_recover: (usize, u64),
    certificates: certificates::CertificateFacts,
    machine: MachineFacts,
    pooled_idle_bytes: usize,
    request_budget: RequestBudgetUsage,
    quotas: QuotaUsage,
    users: Vec<(Arc<str>, Account)>,
    state_budget: StateBudget,
    service_budget: ServiceBudget,
    failed_services: Vec<(ServiceKind, String)>,
    audit: AuditCounts,
    registry: Option<corelog_registry::Facts>,
    mqtt: Option<corelog_mqtt::Metrics>,
}

/// Asks everybody, once; writes the text, and packs it where that is wanted, away from the cores.
pub(super) async fn scrape(admin: &Rc<Admin>, labels: Names, gzip: bool) -> Body {
    let (node, monitor) = (&admin.node, admin.node.monitor());
    let cores = monitor.survey().await;
    let controller = monitor.controller().await;
    let mqtt = corelog_mqtt::Mqtt::metrics_of(node).await;
    let shared = node.shared().clone();
    let (started, phase, core_count) = (admin.started.wall, admin.phase(), monitor.core_count());
    let uptime_ms = node.now().ms_since(admin.started);
    let (image, member) = (node.image(), monitor.member());
    // Not on a background thread, which could be preempted while it holds a lock that cores take.
    let quotas = shared.quotas.usage(quotas::LISTED_MAX, clock::mono());
    let users = shared.ledger.users();
    let audit = shared.audit.as_ref().map(|log| log.counts()).unwrap_or_default();
    let replica_faults = replica_faults::FaultCounts::of(
        &shared.replica_faults,
        &shared.log_warnings,
        shared.held_tombstones.bytes_by_broker(&image),
    );
    let strays = shared.stray_logs.summary(0);
    let remote = monitor.remote_storage();
    let failed_services = monitor.failed_services();
    let cluster_health = admin.cluster.latest();
    let history = admin.history.clone();
    let registry = admin.registry.facts();
    let work = move || {
        let snapshot = Snapshot {
            node: shared.identity.node_id,
            cluster_id: shared.identity.cluster_id.clone(),
            started,
            uptime_ms,
            phase,
            member,
            role: shared.config.role,
            cluster_health,
            names: shared.config.metric_names,
            labels,
            history,
            controller,
            core_count,
            cores,
            image,
            dirs: dirs(&shared.log_dirs),
            replica_faults,
            strays,
            remote,
            left_to_recover: shared.log_dirs.left_to_recover(),
            certificates: certificates::CertificateFacts::of(&shared.tls),
            machine: super::machine::ask(),
            pooled_idle_bytes: stats::pooled_idle_bytes(),
            request_budget: shared.request_budget.usage(),
            quotas,
            users,
            state_budget: shared.state_budget.clone(),
            service_budget: shared.service_budget.clone(),
            failed_services,
            audit,
            registry,
            mqtt,
        };
        let text = text(&snapshot);
        if gzip { packed(&text) } else { text.into() }
    };
    // On threads that give way: the text of 10,000 partitions takes tens of milliseconds of a CPU that a core may want.
    runtime::blocking_in_background(work).await
}

/// Level 1 packs a scrape to a twentieth; more costs twice the time for little.
fn packed(text: &str) -> Body {
    let mut packer = GzEncoder::new(Vec::with_capacity(text.len() / 8), Compression::fast());
    // Nothing that is written to memory fails; if it did, the text would go as it is.
    match packer.write_all(text.as_bytes()).and_then(|()| packer.finish()) {
        Ok(bytes) => Body { bytes: bytes.into(), gzip: true },
        Err(_) => text.to_owned().into(),
    }
}

fn dirs(log_dirs: &LogDirs) -> Vec<DirFacts> {
    let used = log_dirs.dirs().iter().map(|dir| {
        let failed = dir.health().has_failed();
        let space = if failed { None } else { fs::free_and_total_bytes(dir.path()).ok() };
        let (free_bytes, total_bytes) = space.unwrap_or_default();
        let path = dir.path().display().to_string();
        DirFacts {
            path,
            failed,
            full: dir.health().is_full(),
            stalled: dir.health().is_hung(),
            syncs: dir.health().sync_times().totals(),
            free_bytes,
            total_bytes,
        }
    });
    let unusable = log_dirs.offline().iter().map(|path| DirFacts {
        path: path.display().to_string(),
        failed: true,
        full: false,
        stalled: false,
        syncs: Default::default(),
        free_bytes: 0,
        total_bytes: 0,
    });
    used.chain(unusable).collect()
}

/// The text of a scrape.
pub(super) fn text(snapshot: &Snapshot) -> String {
    let mut out = Text::new(snapshot.names).with_labels(snapshot.labels);
    let uptime = Duration::from_millis(snapshot.uptime_ms.max(0) as u64);
    let recent = &mut snapshot.history.at(uptime, snapshot.cores.len() == snapshot.core_count);
    broker(snapshot, &mut out);
    authentication::write(&snapshot.cores, &mut out);
    connections::write(&snapshot.cores, recent, &mut out);
    requests::write(&snapshot.cores, recent, &mut out);
    requests::write_budget(snapshot.request_budget, &mut out);
    if has_broker_metrics(snapshot, &out) {
        let replicas = topics::sorted_replicas(&snapshot.cores);
        let order = &topics::write(snapshot, &replicas, recent, &mut out);
        exporter::write(snapshot, order, &mut out);
        users::write(&snapshot.users, recent, &mut out);
        groups::write(&snapshot.cores, &replicas, &mut out);
        coordinators::write(&snapshot.cores, &mut out);
        share::write(snapshot, order, &mut out);
        remote::write(snapshot, order, recent, &mut out);
        mqtt::write(snapshot.mqtt.as_ref(), &mut out);
        cores::write_fetch_sessions(&snapshot.cores, &mut out);
        quotas::write_recent(&snapshot.quotas, recent, &mut out);
    }
    snapshot.replica_faults.write(&mut out);
    removals::write(&snapshot.strays, &mut out);
    membership::write(snapshot, &mut out);
    balancer::write(snapshot.controller.as_ref().and_then(|it| it.balancer.as_deref()), &mut out);
    quorum::write(snapshot.controller.as_ref(), clock::now().wall, recent, &mut out);
    warnings::write(&snapshot.cluster_health, &mut out);
    clients::write(&snapshot.cores, &mut out);
    quotas::write(&snapshot.quotas, &mut out);
    registry::write(snapshot.registry.as_ref(), &mut out);
    services::write_failures(&snapshot.failed_services, &mut out);
    services::write_shares(&snapshot.service_budget, snapshot.remote.as_ref(), &mut out);
    state::write(&snapshot.state_budget, &mut out);
    out.counter("corelog_audit_lines_total", "Lines written to the audit log.", snapshot.audit.written);
    out.counter("corelog_audit_lines_lost_total", "Audit lines that could not be written.", snapshot.audit.lost);
    cores::write(snapshot, recent, &mut out);
    snapshot.certificates.write(&mut out);
    machine::write(snapshot, &mut out);
    out.finish()
}

/// Dashboards for Kafka count the nodes that have a broker's metrics as brokers.
fn has_broker_metrics(snapshot: &Snapshot, out: &Text) -> bool {
    snapshot.role != Role::Controller || !out.follows_jmx()
}

fn broker(snapshot: &Snapshot, out: &mut Text) {
    let mut info = out.family("corelog_info", Kind::Gauge, "Version, node id and cluster id as labels; always 1.");
    let (version, node, cluster) = (env!("CARGO_PKG_VERSION"), snapshot.node.0, &snapshot.cluster_id);
    info.sample(&[("version", &version), ("node_id", &node), ("cluster_id", cluster)], 1);
    let mut started = out.family(
        "kafka_server_app_info_starttimems",
        Kind::Gauge,
        "Start time of the broker, in milliseconds since the Unix epoch.",
    );
    started.sample(&[("broker_id", &node)], snapshot.started);
    let help = "1 if this scrape lacks the series of topics, groups and users, because it sent no token.";
    out.gauge("corelog_metrics_names_hidden", help, u8::from(snapshot.labels == Names::Hidden));
    let running = snapshot.phase == Phase::Serving;
    let serving = running && snapshot.member.is_none_or(|member| member.standing() == Standing::Active);
    out.gauge(
        "corelog_serving",
        "1 while serving; 0 while starting, stopping, fenced or cut off from the controllers.",
        u8::from(serving),
    );
    // Kafka's BrokerState: 3 is RUNNING, 2 RECOVERY, 6 PENDING_CONTROLLED_SHUTDOWN.
    let state = match snapshot.phase {
        Phase::Starting => 2,
        Phase::Serving => 3,
        Phase::Stopping => 6,
    };
    let state = snapshot.member.map_or(state, |member| member.facts.state as u8);
    if has_broker_metrics(snapshot, out) {
        out.gauge(
            "kafka_server_kafkaserver_brokerstate",
            "Broker state: 1 starting, 2 recovering, 3 running, 6 in controlled shutdown, 7 shutting down.",
            state,
        );
    }
    out.gauge(
        "kafka_controller_kafkacontroller_activecontrollercount",
        "1 on the active controller and on a standalone node; otherwise 0.",
        u8::from(snapshot.controller.as_ref().map_or(running && snapshot.role == Role::Standalone, |it| it.is_active)),
    );
}
