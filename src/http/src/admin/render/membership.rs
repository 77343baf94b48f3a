//! The cluster as this broker's metadata shows it, and a member's contact with the controllers.

use super::Snapshot;
use crate::admin::text::{Kind, Text};
use corelog_server::monitor::{Member, Standing};

/// Name, help and value.
type MemberGauge = (&'static str, &'static str, fn(&Member) -> Option<f64>);

const MEMBER_GAUGES: [MemberGauge; 6] = [
    ("corelog_member_fenced", "1 if the controller has fenced this broker, else 0.", |m| Some(m.facts.fenced.into())),
    ("corelog_member_cut_off", "1 if no heartbeat succeeded within broker.session.timeout.ms.", |m| {
        Some((m.standing() == Standing::CutOff).into())
    }),
    ("corelog_member_heartbeat_age_seconds", "Time since the last heartbeat response, in seconds.", |m| {
        m.heartbeat_age().map(|age| age.as_secs_f64())
    }),
    (
        "kafka_server_broker_metadata_metrics_last_applied_record_offset",
        "Offset of the last applied metadata record.",
        |m| Some(m.facts.applied_offset.0 as f64),
    ),
    (
        "kafka_server_broker_metadata_metrics_last_applied_record_timestamp",
        "Timestamp of the last applied metadata record, in milliseconds since the Unix epoch.",
        |m| last_record_ms(m),
    ),
    (
        "kafka_server_broker_metadata_metrics_last_applied_record_lag_ms",
        "Age of the last applied metadata record, in milliseconds.",
        |m| last_record_ms(m).map(|written| (m.now.wall.0 as f64 - written).max(0.0)),
    ),
];

fn last_record_ms(member: &Member) -> Option<f64> {
    Some(member.facts.last_record_timestamp.0 as f64).filter(|ms| *ms > 0.0)
}

/// A standalone node has the families of a member without samples.
pub fn write(snapshot: &Snapshot, out: &mut Text) {
    let image = &snapshot.image;
    let imbalanced = image.imbalanced_partition_count();
    for (name, help, value) in [
        ("globaltopiccount", "Topics in the cluster.", image.topic_count()),
        ("globalpartitioncount", "Partitions in the cluster.", image.partition_count()),
        ("offlinepartitionscount", "Partitions without a leader.", image.offline_partition_count()),
        ("preferredreplicaimbalancecount", "Partitions not led by their preferred replica.", imbalanced),
        ("activebrokercount", "Unfenced brokers.", image.brokers().filter(|it| !it.fenced).count()),
        ("fencedbrokercount", "Fenced brokers.", image.brokers().filter(|it| it.fenced).count()),
    ] {
        out.gauge(&format!("kafka_controller_kafkacontroller_{name}"), help, value);
    }
    let of_controller = snapshot.controller.as_ref().map(|controller| controller.quorum.leader);
    let leader = of_controller.or(snapshot.member.map(|member| member.facts.active_controller));
    let mut family = out.family(
        "kafka_server_raft_metrics_current_leader",
        Kind::Gauge,
        "Node id of the active controller; -1 if unknown.",
    );
    leader.iter().for_each(|leader| family.sample(&[], leader.map_or(-1, |id| id.0)));
    for (name, help, value) in MEMBER_GAUGES {
        let mut family = out.family(name, Kind::Gauge, help);
        if let Some(value) = snapshot.member.as_ref().and_then(value) {
            family.sample(&[], value);
        }
    }
}
