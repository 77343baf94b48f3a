//! One seed: start a cluster, run clients under faults, let it recover, verify.

use crate::cluster::Cluster;
use crate::disasters::{Disaster, OlderQuorum};
use crate::features::Features;
use crate::random::{one_in, pause, pick};
use crate::situation::Situation;
use crate::workload::{backlog, balancer, moves, reconfiguration, table};
use crate::{
    backup, coverage, drills, faults, isolation, load, node, outage, preservation, restored, rival, tiered, workload,
};
use corelog::peer::before;
use corelog::ring::{clock, runtime, sim};
use std::rc::Rc;
use std::time::Duration;

const STANDALONE_EVERY: u64 = 6;
const FAULTS_FOR: Duration = Duration::from_secs(7);
/// After a staged situation.
const LATER_FAULTS_FOR: Duration = Duration::from_secs(3);
/// For each step that runs without faults.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the trace hash.
pub async fn run(seed: u64, forced: Option<Situation>) -> u64 {
    let is_standalone = match forced {
        None | Some(Situation::Mixed | Situation::Tiered | Situation::Mqtt) => seed.is_multiple_of(STANDALONE_EVERY),
        // No other replica can make up for a loss there.
        Some(Situation::PowerCuts) => seed.is_multiple_of(2),
        Some(other) => other.is_standalone_drill() && seed.is_multiple_of(2),
    };
    let situation = forced.unwrap_or_else(|| Situation::choose(is_standalone));
    let features = Features::choose(situation);
    tracing::info!(?situation, ?features);
    let brokers = match situation {
        _ if is_standalone => 1,
        Situation::SlowReassignment => 5,
        Situation::Balancing => 6,
        Situation::Handover => 4,
        _ if situation.is_drill() => 3,
        _ if features.balancer => pick(&[4, 4, 5]),
        _ => pick(&[3, 3, 4]),
    };
    let cluster = Cluster::start(brokers, situation, features);
    let following = runtime::spawn(follow_metadata(cluster.clone()));
    eventually(|| cluster.converged()).await;
    if situation.is_drill() {
        let _preserving = runtime::spawn(check_preservation(cluster.clone()));
        let _ordering = runtime::spawn(order_rebuilds(cluster.clone()));
        drills::run(&cluster, situation).await;
        cluster.finish();
    } else {
        run_workload(cluster, situation, following).await;
    }
    sim::trace_hash()
}

/// `following` checks the metadata until a disaster replaces it.
async fn run_workload(cluster: Rc<Cluster>, situation: Situation, following: runtime::Task<()>) {
    let (features, balances) = (cluster.features, cluster.features.balancer && !cluster.is_standalone());
    let older_quorum = features.tiering.then(|| OlderQuorum::save(&cluster));
    step("creating the topic", workload::create_topic(&cluster, situation)).await;
    if features.table {
        step("creating the compacted topic", table::create(&cluster)).await;
    }
    if features.backlog {
        step("creating the backlog", backlog::create(&cluster)).await;
    }
    if features.exactly_once {
        step("creating the output topic", workload::exactly_once::create(&cluster)).await;
    }
    let preserving = runtime::spawn(check_preservation(cluster.clone()));
    let checking = runtime::spawn(check_after_each_change(cluster.clone()));
    match situation {
        Situation::Isolation => isolation::check(&cluster, one_in(2)).await,
        Situation::Reformat => outage::reformat_first(&cluster).await,
        _ => {}
    }
    let varying = runtime::spawn(load::vary(cluster.clone()));
    let _disturbing = cluster.store.clone().map(|store| runtime::spawn(tiered::disturb(cluster.clone(), store)));
    let uploads = Rc::new(tiered::Uploads::default());
    let _watching = cluster.store.clone().map(|store| runtime::spawn(uploads.clone().watch(cluster.clone(), store)));
    let fleet =
        if features.mqtt { Some(step("subscribing", workload::mqtt::Fleet::start(&cluster)).await) } else { None };
    let mut clients = workload::start(&cluster, situation);
    let was_staged = step("staging the situation", situation.stage(&cluster)).await || situation == Situation::Reformat;
    // Throttles and slow targets would make the outcome of a situation uncertain.
    clients.extend(features.moves.then(|| ("moving logs", runtime::spawn(moves::request_repeatedly(cluster.clone())))));
    clients.extend(
        features.reconfiguration.then(|| ("reconfiguring", runtime::spawn(reconfiguration::run(cluster.clone())))),
    );
    clients
        .extend(features.backups.then(|| ("taking backups", runtime::spawn(backup::take_repeatedly(cluster.clone())))));
    clients.extend(features.rehearsal.then(|| ("rehearsing", runtime::spawn(restored::rehearse(cluster.clone())))));
    clients.extend(balances.then(|| ("operating the balancer", runtime::spawn(balancer::operate(cluster.clone())))));
    let duration = if was_staged { LATER_FAULTS_FOR } else { FAULTS_FOR };
    let taking = features.rival.then(|| runtime::spawn(rival::take_over(cluster.clone())));
    step("stopping a node", faults::inject(&cluster, situation, duration)).await;
    if let Some(taking) = taking
        && let Some(taken) = step("taking the store", taking).await
    {
        step("giving the store back", rival::give_back(&cluster, taken)).await;
    }
    tracing::info!("the faults are over");
    cluster.healed.set(true);
    let supervising = runtime::spawn(supervise(cluster.clone()));
    for (name, client) in clients {
        step(name, client).await;
    }
    step("reading a damaged log", workload::read_damaged_log(&cluster)).await;
    if let Some(fleet) = fleet {
        fleet.verify().await;
    }
    eventually(|| cluster.converged()).await;
    if balances {
        step("emptying a broker", balancer::empty_a_broker(&cluster)).await;
        eventually(|| cluster.converged()).await;
    }
    if features.moves {
        step("emptying a log dir", moves::empty_a_log_dir(&cluster)).await;
        eventually(|| cluster.converged()).await;
    }
    if features.table {
        eventually(|| table::verify(&cluster)).await;
        table::finish(&cluster);
    }
    step("reading all records", workload::verify_records(&cluster)).await;
    step("reading all committed offsets", workload::verify_offsets(&cluster)).await;
    if !(0..workload::PARTITIONS).all(|partition| cluster.is_durable(workload::TOPIC, partition)) {
        coverage::count("seeds with an excused loss");
    }
    drop(preserving);
    preservation::check(&cluster);
    let disaster = older_quorum.and_then(|older| Disaster::choose(&cluster, older));
    if let Some(store) = &cluster.store {
        uploads.check_no_offset_is_reused(&cluster, store);
        if disaster.is_none() {
            step("deleting the tiered topic", workload::delete_topic(&cluster)).await;
            // As in Kafka, a partition without any recorded segment keeps its objects.
            if tiered::are_uploads_on_record(&cluster) {
                eventually(|| tiered::is_empty(store)).await;
            }
        }
    }
    cluster.finish();
    if let Some(disaster) = disaster {
        drop((following, checking, supervising, varying));
        step("recovering from a disaster", disaster.strike(&cluster)).await;
    }
}

pub async fn step<T>(name: &str, work: impl Future<Output = T>) -> T {
    let finished = before(clock::mono().plus(STEP_TIMEOUT), work).await;
    finished.unwrap_or_else(|| panic!("{name} did not finish within {STEP_TIMEOUT:?}"))
}

pub async fn eventually(converged: impl Fn() -> Result<(), String>) {
    let deadline = sim::elapsed() + STEP_TIMEOUT;
    while let Err(why) = converged() {
        assert!(sim::elapsed() < deadline, "the cluster does not converge: {why}");
        pause(300..400).await;
    }
}

async fn check_preservation(cluster: Rc<Cluster>) {
    loop {
        pause(200..600).await;
        preservation::check(&cluster);
    }
}

async fn order_rebuilds(cluster: Rc<Cluster>) {
    loop {
        runtime::sleep(Duration::from_secs(3)).await;
        cluster.brokers().iter().for_each(|node| node.order_requested_rebuilds());
    }
}

async fn supervise(cluster: Rc<Cluster>) {
    loop {
        cluster.restart_exited_nodes();
        cluster.brokers().iter().for_each(|node| node.order_requested_rebuilds());
        for node in cluster.brokers().iter().filter(|node| node.has_unopened_dir() && node.is_ready()) {
            coverage::count("restarts for a log directory that was too full to open");
            outage::stop(node, None).await;
            cluster.start_again(node);
        }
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
