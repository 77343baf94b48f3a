//! The cluster as this broker's metadata shows it, and a member's contact with the controllers.

use super::Snapshot;
use super::mbean::MBeanType;
use super::quorum::RAFT;
use crate::admin::text::{Kind, Text};
use corelog_config::Role;
use corelog_server::monitor::{Member, Standing};

/// Name, help and value.
type MemberGauge = (&'static str, &'static str, fn(&Member) -> Option<f64>);

const MEMBER_GAUGES: [MemberGauge; 3] = [
    ("corelog_member_fenced", "1 if the controller has fenced this broker, else 0.", |m| Some(m.facts.fenced.into())),
    ("corelog_member_cut_off", "1 if no heartbeat succeeded within broker.session.timeout.ms.", |m| {
        Some((m.standing() == Standing::CutOff).into())
    }),
    ("corelog_member_heartbeat_age_seconds", "Time since the last heartbeat response, in seconds.", |m| {
        m.heartbeat_age().map(|age| age.as_secs_f64())
    }),
];

const METADATA_GAUGES: [MemberGauge; 3] = [
    ("last-applied-record-offset", "Offset of the last applied metadata record.", |m| {
        Some(m.facts.applied_offset.0 as f64)
    }),
    (
        "last-applied-record-timestamp",
        "Timestamp of the last applied metadata record, in milliseconds since the Unix epoch.",
        |m| last_record_ms(m),
    ),
    ("last-applied-record-lag-ms", "Age of the last applied metadata record, in milliseconds.", |m| {
        last_record_ms(m).map(|written| (m.now.wall.0 as f64 - written).max(0.0))
    }),
];

fn last_record_ms(member: &Member) -> Option<f64> {
    Some(member.facts.last_record_timestamp.0 as f64).filter(|ms| *ms > 0.0)
}

/// A standalone node has the families of a member without samples.
pub fn write(snapshot: &Snapshot, out: &mut Text) {
    cluster(snapshot, out);
    unclean_elections(snapshot, out);
    let of_controller = snapshot.controller.as_ref().map(|controller| controller.quorum.leader);
    let leader = of_controller.or(snapshot.member.map(|member| member.facts.active_controller));
    let leader = leader.map(|leader| leader.map_or(-1, |id| id.0));
    RAFT.attribute("current-leader").write_value(out, "Node id of the active controller; -1 if unknown.", leader);
    for (name, help, value) in MEMBER_GAUGES {
        let mut family = out.family(name, Kind::Gauge, help);
        if let Some(value) = snapshot.member.as_ref().and_then(value) {
            family.sample(&[], value);
        }
    }
    for (name, help, value) in METADATA_GAUGES {
        let mbean = MBeanType("kafka.server", "broker-metadata-metrics").attribute(name);
        mbean.write_value(out, help, snapshot.member.as_ref().and_then(value));
    }
}

/// Dashboards for Kafka expect these from controllers only. They add up the offline and the imbalanced partitions, so
/// only the active controller reports those.
fn cluster(snapshot: &Snapshot, out: &mut Text) {
    let (image, controller) = (&snapshot.image, snapshot.controller.as_ref());
    let reports_all = !out.follows_jmx() || snapshot.role == Role::Standalone;
    let (is_controller, is_active) = (controller.is_some(), controller.is_some_and(|it| it.is_active));
    let imbalanced = image.imbalanced_partition_count();
    for (name, help, value, reports) in [
        ("globaltopiccount", "Topics in the cluster.", image.topic_count(), is_controller),
        ("globalpartitioncount", "Partitions in the cluster.", image.partition_count(), is_controller),
        ("offlinepartitionscount", "Partitions without a leader.", image.offline_partition_count(), is_active),
        ("preferredreplicaimbalancecount", "Partitions not led by their preferred replica.", imbalanced, is_active),
        ("activebrokercount", "Unfenced brokers.", image.brokers().filter(|it| !it.fenced).count(), is_controller),
        ("fencedbrokercount", "Fenced brokers.", image.brokers().filter(|it| it.fenced).count(), is_controller),
    ] {
        if reports || reports_all {
            out.gauge(&format!("kafka_controller_kafkacontroller_{name}"), help, value);
        }
    }
}

/// corelog's own name has the count of the elected broker, which also works under Apache Kafka's controllers. Dashboards for
/// Kafka ask the controllers.
fn unclean_elections(snapshot: &Snapshot, out: &mut Text) {
    let mbean = MBeanType("kafka.controller", "ControllerStats").meter("UncleanLeaderElectionsPerSec");
    let won: u64 = snapshot.cores.iter().map(|core| core.replication_counts.unclean_elections.get()).sum();
    mbean
        .write_own(out, "Unclean leader elections that made this broker the leader.", |family| family.sample(&[], won));
    let decided = snapshot.controller.as_ref().map(|controller| controller.decisions.unclean_elections);
    let decided = decided.or((snapshot.role == Role::Standalone).then_some(won));
    mbean.write_jmx_value(out, "Unclean leader elections that this controller has decided.", decided);
}
