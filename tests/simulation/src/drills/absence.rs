//! A replica of a compacted topic is away for days, while keys are deleted and transactions end.

use super::{Drill, NAME, choose_stop, ensure};
use crate::coverage::count;
use crate::model::{State, Table, stored_records};
use crate::node::Node;
use crate::random::{one_in, pause, pick};
use crate::scenario::{eventually, step};
use crate::workload::TOPIC;
use crate::workload::keyed::{Writer, choose_changes, new_key};
use crate::{disks, preservation, replica_log};
use corelog::ring::sim::{self, Crash};

pub(super) async fn run(drill: &Drill) {
    match sim::random(5) {
        0 => on_small_disk(drill).await,
        1 => as_last_copy(drill).await,
        2 => beyond_the_hold(drill).await,
        _ => within_the_hold(drill).await,
    }
}

/// Stops a replica that has the records of a transaction and not its marker.
async fn leave_during_transaction(drill: &Drill) -> &Node {
    drill.create(true).await;
    drill.write(16).await;
    let (absent, client) = (pick(&drill.replicas()), &mut drill.client());
    client.transaction_timeout_ms = Some(60_000);
    let transact = async {
        let mut writer = Writer::transactional(client, TOPIC, "first").await?;
        writer.write(client, &choose_changes(&drill.cluster, TOPIC)).await?;
        drill.stop(absent, choose_stop()).await;
        drill.wait_until_out_of_isr(absent).await;
        writer.end(client, one_in(3)).await
    };
    step("a transaction", transact).await.expect("a transaction");
    drill.write(12).await;
    absent
}

fn others<'a>(drill: &'a Drill, absent: &Node) -> Vec<&'a Node> {
    drill.replicas().into_iter().filter(|node| node.id != absent.id).collect()
}

/// Every replica holds the tombstones back, also after a restart, because any of them may lead at the return.
async fn within_the_hold(drill: &Drill) {
    let absent = leave_during_transaction(drill).await;
    drill.age(24).await;
    if one_in(2) {
        drill.restart(pick(&others(drill, absent)), choose_stop()).await;
    }
    drill.age(pick(&[24, 96])).await;
    drill.make_leader(pick(&others(drill, absent))).await;
    drill.start(absent).await;
    drill.verify().await;
    drill.check_compaction_finishes().await;
    drill.verify().await;
    count("replicas back after days");
}

/// After `corelog.tombstone.hold.max.ms` the others remove their tombstones. The replica then warns, until it is rebuilt.
async fn beyond_the_hold(drill: &Drill) {
    let absent = leave_during_transaction(drill).await;
    let end = drill.model().end_offset();
    let holds = |node: &&Node| stored_records(node.machine, NAME).iter().any(|it| it.is_tombstone && it.offset < end);
    for round in 0.. {
        drill.age(8 * 24).await;
        let Some(node) = others(drill, absent).into_iter().find(holds) else { break };
        assert!(round < 8, "{NAME}: broker {} holds tombstones for ever", node.id);
    }
    drill.write(8).await;
    drill.start(absent).await;
    drill.wait_until_in_sync().await;
    if one_in(2) {
        drill.restart(absent, choose_stop()).await;
        drill.wait_until_in_sync().await;
    }
    let is_right = || drill.model().check_table(&Table::read(absent.machine, NAME)).is_ok();
    let why = || format!("{NAME}: broker {} has a wrong table and no warning", absent.id);
    eventually(|| ensure(absent.may_differ(TOPIC) || is_right(), why)).await;
    drill.rebuild_if_warned(absent).await;
    drill.verify().await;
    count("replicas back after the hold of tombstones");
}

/// The disk has no room for a second copy of the log.
async fn on_small_disk(drill: &Drill) {
    drill.create_with_segments(true, "9000").await;
    let client = &mut drill.client();
    let mut writer = Writer::idempotent(client, TOPIC).await;
    let mut write_large = async |batches| {
        for _ in 0..batches {
            step("writing", writer.write(client, &[new_key(4000)])).await.expect("a write");
        }
    };
    write_large(80).await;
    let absent = pick(&drill.replicas());
    drill.stop(absent, None).await;
    for _ in 0..2 {
        drill.age(24).await;
        write_large(3).await;
    }
    pause(600..900).await;
    disks::shrink(absent, 160_000);
    drill.start(absent).await;
    drill.verify().await;
    count("replicas back on a small disk");
}

/// The other replicas lose their disks while it catches up. It must still serve what it had.
async fn as_last_copy(drill: &Drill) {
    drill.create(true).await;
    drill.write_plain(30).await;
    drill.verify().await;
    let (absent, end) = (pick(&drill.replicas()), drill.model().end_offset());
    drill.stop(absent, None).await;
    drill.age(24).await;
    drill.age(24).await;
    let log_end = || replica_log::read(absent.machine, NAME).last().map(|(batch, _)| batch.end_offset);
    drill.cluster.start_again(absent);
    let first_fetch = async {
        while log_end().is_none_or(|now| now == end) {
            pause(2..6).await;
        }
    };
    step("catching up", first_fetch).await;
    let epoch = drill.state().expect("the topic").leader_epoch;
    drill.model().set_state(end..i64::MAX, State::Unknown);
    for node in others(drill, absent) {
        drill.stop(node, Some(Crash::Kill)).await;
        disks::replace(node, &node.voters);
    }
    preservation::check(&drill.cluster);
    others(drill, absent).into_iter().for_each(|node| drill.cluster.start_again(node));
    let is_elected = || drill.state().is_some_and(|state| state.leader_epoch > epoch) && drill.is_in_isr(absent);
    eventually(|| ensure(is_elected(), || format!("the last copy is not elected: {:?}", drill.state()))).await;
    drill.wait_until_in_sync().await;
    // Stray logs are compared meanwhile.
    pause(3000..4000).await;
    for node in drill.replicas() {
        step("reading what the last copy had", drill.read(node)).await;
    }
    count("replicas back as the last copy");
}
