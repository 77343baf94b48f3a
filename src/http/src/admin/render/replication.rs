//! Replication. As in Kafka, only its leader counts a partition as under-replicated, so sums over brokers are right.

use super::Snapshot;
use crate::admin::text::{Kind, Text};
use corelog_base::TopicIdPartition;
use corelog_server::monitor::{PartitionFacts, ReplicationFacts, ReplicationStats};
use std::collections::HashMap;

/// Name, help and value.
type Counter = (&'static str, &'static str, fn(&ReplicationStats) -> u64);

/// What each core counts.
const COUNTERS: [Counter; 8] = [
    ("kafka_server_replicamanager_isrshrinks_total", "ISR shrinks by this leader.", |s| s.isr_shrinks.get()),
    ("kafka_server_replicamanager_isrexpands_total", "ISR expansions by this leader.", |s| s.isr_expands.get()),
    ("kafka_server_replicamanager_failedisrupdates_total", "ISR updates that failed.", |s| s.failed_isr_updates.get()),
    (
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        "Unclean leader elections that made this broker the leader.",
        |s| s.unclean_elections.get(),
    ),
    ("kafka_server_brokertopicmetrics_replicationbytesin_total", "Bytes replicated from leaders.", |s| {
        s.bytes_in.get()
    }),
    ("kafka_server_brokertopicmetrics_replicationbytesout_total", "Bytes replicated to followers.", |s| {
        s.bytes_out.get()
    }),
    ("corelog_replica_truncations_total", "Log truncations as a follower.", |s| s.truncations.get()),
    ("corelog_replica_fetch_failures_total", "Replica fetch requests that failed.", |s| s.failed_fetches.get()),
];

type ByPartition<'a> = HashMap<TopicIdPartition, &'a ReplicationFacts>;

/// `shown` are those of `partitions` that have series of their own.
pub fn write(snapshot: &Snapshot, partitions: &[&PartitionFacts], shown: &[&PartitionFacts], out: &mut Text) {
    let replicas: ByPartition =
        snapshot.cores.iter().flat_map(|core| &core.replicas).map(|(id, it)| (*id, it)).collect();
    let led = || partitions.iter().filter(|p| p.leads).filter_map(|p| replicas.get(&p.id));
    let under_replicated = led().filter(|it| it.in_sync < it.replicas).count();
    let under_min_isr = partitions.iter().filter(|p| p.leads && p.under_min_isr).count();
    let at_min_isr = led().filter(|it| it.in_sync == it.min_isr).count();
    let reassigning = led().filter(|it| it.reassigning).count();
    let offline = snapshot.cores.iter().map(|core| core.offline_partitions).sum();
    for (name, help, value) in [
        ("partitioncount", "Partitions hosted by this broker.", partitions.len()),
        ("leadercount", "Partitions led by this broker.", partitions.iter().filter(|p| p.leads).count()),
        ("offlinereplicacount", "Partitions on failed log directories.", offline),
        ("underreplicatedpartitions", "Leader partitions with a replica out of sync.", under_replicated),
        ("underminisrpartitioncount", "Leader partitions with an ISR below min.insync.replicas.", under_min_isr),
        ("atminisrpartitioncount", "Leader partitions with an ISR of exactly min.insync.replicas.", at_min_isr),
        ("reassigningpartitions", "Leader partitions that are being reassigned.", reassigning),
        (
            "produceridcount",
            "Producer ids with state on this broker, summed over partitions.",
            partitions.iter().map(|p| p.producers).sum(),
        ),
    ] {
        out.gauge(&format!("kafka_server_replicamanager_{name}"), help, value);
    }
    for (name, help, count) in COUNTERS {
        out.counter(name, help, snapshot.cores.iter().map(|core| count(&core.replication_counts)).sum::<u64>());
    }
    // On a standalone node these series would be constant.
    let shown = if snapshot.member.is_some() { shown } else { &[] };
    by_partition(&replicas, shown, out);
    lags(&replicas, shown, out);
}

fn by_partition(replicas: &ByPartition, shown: &[&PartitionFacts], out: &mut Text) {
    let mut write = |name: &str, help: &str, value: fn(&ReplicationFacts) -> usize| {
        let mut family = out.family(name, Kind::Gauge, help);
        for p in shown {
            let value = replicas.get(&p.id).copied().filter(|_| p.leads).map_or(0, value);
            family.sample(&[("topic", &p.name.topic), ("partition", &p.name.partition)], value);
        }
    };
    write("kafka_cluster_partition_replicascount", "Replicas of the partition; 0 on a follower.", |it| it.replicas);
    write("kafka_cluster_partition_insyncreplicascount", "In-sync replicas; 0 on a follower.", |it| it.in_sync);
    write(
        "kafka_cluster_partition_underreplicated",
        "1 if this broker leads the partition and it is under-replicated.",
        |it| usize::from(it.in_sync < it.replicas),
    );
}

fn lags(replicas: &ByPartition, shown: &[&PartitionFacts], out: &mut Text) {
    let shown = || shown.iter().filter_map(|p| Some((&p.name, *replicas.get(&p.id)?)));
    let help = "Largest lag of this broker's follower replicas behind the leader's high watermark, in records.";
    let most = replicas.values().filter_map(|it| it.lag).max().unwrap_or(0);
    out.family("kafka_server_replicafetchermanager_maxlag", Kind::Gauge, help)
        .sample(&[("clientId", &"Replica")], most);
    let help = "Lag of this follower behind the leader's high watermark at its last fetch, in records.";
    let mut family = out.family("kafka_server_fetcherlagmetrics_consumerlag", Kind::Gauge, help);
    for (name, lag) in shown().filter_map(|(name, it)| Some((name, it.lag?))) {
        family.sample(&[("topic", &name.topic), ("partition", &name.partition)], lag);
    }
    let help = "Lag of a follower behind this leader's log end offset, in records.";
    let mut family = out.family("corelog_replica_lag_records", Kind::Gauge, help);
    for (name, facts) in shown() {
        for (replica, lag) in facts.followers.iter().filter_map(|it| Some((it.id, it.lag?))) {
            family.sample(&[("topic", &name.topic), ("partition", &name.partition), ("replica", &replica.0)], lag);
        }
    }
}
