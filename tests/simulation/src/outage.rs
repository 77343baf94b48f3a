//! All nodes stop, and start again in any order.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::disks::{self, Loss};
use crate::node::Node;
use crate::random::{one_in, pause, pick, sample};
use crate::replica_log;
use corelog::base::local::join_all;
use corelog::metadata::store::METADATA_PARTITION_DIR;
use corelog::ring::sim::Crash;
use corelog::storage::Quorum;

/// A crash, or without one a controlled shutdown.
pub async fn stop(node: &Node, crash: Option<Crash>) {
    match crash {
        Some(crash) => node.machine.crash(crash),
        None => node.terminate(),
    }
    while node.machine.is_running() {
        pause(20..50).await;
    }
}

/// Machines that are `on_battery` are killed in place of a power cut.
pub async fn stop_all(cluster: &Cluster, on_battery: impl Fn(&Node) -> bool) {
    let all = [None, Some(Crash::Kill), Some(Crash::PowerCut)];
    let on_battery = |node: &Node| on_battery(node) || (cluster.is_standalone() && cluster.features.unflushed);
    let ways = pick(&[&all[..1], &all[1..2], &all[2..], &all[2..], &all]);
    // A broker that is stopped cleanly leaves the ISR, also if the others have already crashed.
    cluster.metadata().compares_all_logs &= ways.len() == 1;
    let spread_ms = pick(&[1, 1, 30, 600]);
    tracing::info!("FAULT Outage, {ways:?} within {spread_ms} ms");
    let stop_soon = async |node: &Node| {
        pause(0..spread_ms).await;
        stop(node, pick(ways).map(|crash| if on_battery(node) { Crash::Kill } else { crash })).await;
    };
    join_all(cluster.nodes.iter().map(stop_soon).map(Box::pin).collect()).await;
}

/// `loss` happens to one broker while all are down.
pub async fn run(cluster: &Cluster, loss: Option<(&Node, Loss)>) {
    stop_all(cluster, |_| false).await;
    count("outages");
    if let Some((node, loss)) = loss {
        disks::lose(cluster, node, loss);
    }
    for node in sample(cluster.nodes.iter().collect(), cluster.nodes.len()) {
        pause(0..if one_in(4) { 2500 } else { 100 }).await;
        cluster.start_again(node);
    }
}

/// Cuts the power in the middle of a journal commit, if the node writes a large one soon.
pub async fn tear_journal_commit(node: &Node) {
    let was_running = node.machine.is_running();
    node.machine.cut_power_during_write("corelog-journal");
    pause(700..1500).await;
    if was_running && !node.machine.has_power() {
        count("journal commits torn");
    }
    node.machine.crash(Crash::PowerCut);
}

/// One of three voters loses its disk during an outage, is formatted with `--standalone`, and starts first. The others may
/// exit, but keep their metadata. Then the operator does what docs/recover/RESTORING_A_VOTER.md says.
pub async fn reformat_first(cluster: &Cluster) {
    let voters = Vec::from_iter(cluster.nodes.iter().filter(|node| node.is_controller));
    let stranger = pick(&voters);
    let others = || cluster.nodes.iter().filter(|node| node.id != stranger.id);
    // Otherwise both logs have only the first epoch.
    for _ in 0..pick(&[0, 1, 2]) {
        let active = cluster.node(cluster.metadata().active_controller().expect("a leader"));
        stop(active, None).await;
        cluster.start_again(active);
        pause(500..1500).await;
    }
    // A power cut takes a broker's copy of the metadata, and the last seconds of what a voter knows to be committed.
    stop_all(cluster, |_| true).await;
    let committed_end = cluster.metadata().end_offset();
    let committed = |node: &Node| {
        let mut log = replica_log::read(node.machine, METADATA_PARTITION_DIR);
        log.retain(|(batch, _)| cluster.metadata().has_batch(batch) && batch.offset < committed_end);
        log
    };
    let before = Vec::from_iter(others().map(committed));
    tracing::info!("FAULT Reformat, node {}", stranger.id);
    cluster.has_lost_files.set(true);
    cluster.has_emptied_voter.set(true);
    cluster.has_had_second_quorum.set(true);
    cluster.nodes.iter().for_each(|node| node.may_exit(true));
    stranger.is_stranger.set(true);
    disks::replace(stranger, &Quorum::Standalone);
    stranger.start();
    pause(0..1500).await;
    others().for_each(Node::start);
    pause(2500..4000).await;
    stop(stranger, Some(Crash::Kill)).await;
    for (node, before) in others().zip(before) {
        let now = replica_log::read(node.machine, METADATA_PARTITION_DIR);
        // A follower that has fetched a snapshot no longer has the batches that it covers.
        let start = replica_log::start(node.machine, METADATA_PARTITION_DIR);
        let lost = before.iter().find(|stored| stored.0.offset >= start && !now.contains(stored));
        assert!(lost.is_none(), "node {} dropped the committed metadata {lost:?} for a new quorum's", node.id);
    }
    count("voters formatted as a new quorum");
    disks::replace(stranger, &Quorum::NotInLog);
    stranger.is_stranger.set(false);
    for node in &cluster.nodes {
        node.machine.crash(Crash::Kill);
        node.may_exit(false);
        node.start();
    }
}
