//! One seed: start a cluster, run clients under faults, let it recover, verify.

use crate::cluster::Cluster;
use crate::random::{one_in, pause, pick};
use crate::{coverage, faults, isolation, node, workload};
use corelog::peer::before;
use corelog::ring::{clock, runtime, sim};
use std::rc::Rc;
use std::time::Duration;

const STANDALONE_EVERY: u64 = 20;
const FAULTS_FOR: Duration = Duration::from_secs(7);
/// For each step that runs without faults.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the trace hash.
pub async fn run(seed: u64) -> u64 {
    let cluster = Cluster::start(if seed.is_multiple_of(STANDALONE_EVERY) { 1 } else { pick(&[3, 3, 4]) });
    let _following = runtime::spawn(follow_metadata(cluster.clone()));
    converge(&cluster).await;
    step("creating the topic", workload::create_topic(&cluster)).await;
    let _checking = runtime::spawn(check_after_each_change(cluster.clone()));
    if !cluster.is_standalone() && one_in(8) {
        isolation::check(&cluster, one_in(2)).await;
    }
    let clients = workload::start(&cluster);
    step("stopping a node", faults::inject(&cluster, FAULTS_FOR)).await;
    tracing::info!("the faults are over");
    cluster.healed.set(true);
    let _supervising = runtime::spawn(supervise(cluster.clone()));
    for (name, client) in clients {
        step(name, client).await;
    }
    converge(&cluster).await;
    step("reading all records", workload::verify_records(&cluster)).await;
    step("reading all committed offsets", workload::verify_offsets(&cluster)).await;
    if !(0..workload::PARTITIONS).all(|partition| cluster.is_durable(workload::TOPIC, partition)) {
        coverage::count("seeds in which an unclean election excused a loss");
    }
    cluster.finish();
    sim::trace_hash()
}

async fn step(name: &str, work: impl Future<Output = ()>) {
    let finished = before(clock::mono().plus(STEP_TIMEOUT), work).await;
    assert!(finished.is_some(), "{name} did not finish within {STEP_TIMEOUT:?}");
}

async fn converge(cluster: &Cluster) {
    let deadline = sim::elapsed() + STEP_TIMEOUT;
    while let Err(why) = cluster.converged() {
        assert!(sim::elapsed() < deadline, "the cluster does not converge: {why}");
        pause(300..400).await;
    }
}

async fn supervise(cluster: Rc<Cluster>) {
    loop {
        cluster.restart_replaced_brokers();
        runtime::sleep(Duration::from_secs(1)).await;
    }
}

async fn follow_metadata(cluster: Rc<Cluster>) {
    loop {
        node::quorum_changed().await;
        drop(cluster.metadata());
    }
}

async fn check_after_each_change(cluster: Rc<Cluster>) {
    loop {
        cluster.changed.listen().await;
        cluster.brokers().iter().for_each(|broker| cluster.metadata().check_applied(broker));
        (0..workload::PARTITIONS).for_each(|partition| cluster.check_leader_candidates(partition));
    }
}
