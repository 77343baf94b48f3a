//! Retention and DeleteRecords remove no more and no less than they should, and what they remove does not return.

use super::{Drill, HOUR, NAME, choose_stop, ensure};
use crate::coverage::count;
use crate::file_damage::FileDamage;
use crate::random::{one_in, pause, pick};
use crate::scenario::{eventually, step};
use crate::workload::{self, Client, EARLIEST_TIMESTAMP};
use crate::{replica_log, tiered};
use corelog::ring::sim;

pub(super) async fn run(drill: &Drill) {
    drill.create(false).await;
    let young_from = write_over_two_days(drill).await;
    if one_in(2) {
        // After a start the ages of the segments come from their files.
        let leader = drill.replicas()[0];
        drill.stop(leader, choose_stop()).await;
        if one_in(2) {
            pick(&[FileDamage::TimeIndexesPadded, FileDamage::TimeIndexesBackdated]).apply(leader, NAME);
        }
        drill.start(leader).await;
        drill.make_leader(leader).await;
    }
    if drill.cluster.store.is_some() {
        pause(1000..3000).await;
    }
    drill.verify().await;
    let mut log_start_min = 0;
    match sim::random(3) {
        0 => {
            log_start_min = 1 + sim::random(drill.model().end_offset() as u64) as i64;
            delete_records(drill, log_start_min).await;
        }
        1 if drill.cluster.store.is_none() => expire_by_size(drill).await,
        _ => expire_by_time(drill, young_from).await,
    }
    drill.verify().await;
    let log_start = drill.list_offset(&mut drill.client(), EARLIEST_TIMESTAMP, false).await;
    assert!(log_start >= log_start_min, "{NAME} starts at {log_start} after a deletion up to {log_start_min}");
    // Followers learn the log start offset from their next fetch, and checkpoint it within a second.
    pause(2000..2500).await;
    for node in drill.replicas().into_iter().filter(|_| !one_in(3)) {
        drill.restart(node, choose_stop()).await;
    }
    drill.make_leader(pick(&drill.replicas())).await;
    drill.verify().await;
    let later = drill.list_offset(&mut drill.client(), EARLIEST_TIMESTAMP, false).await;
    assert!(later >= log_start, "{NAME}: the log start offset went back from {log_start} to {later}");
}

/// Returns the first offset of the second day.
pub(super) async fn write_over_two_days(drill: &Drill) -> i64 {
    drill.write(24).await;
    let young_from = drill.wait_for_markers(&mut drill.client()).await;
    sim::advance_wall_clock(24 * HOUR);
    drill.write(12).await;
    sim::advance_wall_clock(20 * HOUR);
    young_from
}

/// The records before `young_from` are 44 hours old, and the others at most 20.
pub(super) async fn expire_by_time(drill: &Drill, young_from: i64) {
    drill.model().log_start_max = young_from;
    drill.configure("retention.ms", &(pick(&[21, 43]) * HOUR).as_millis().to_string()).await;
    wait_for_removal(drill).await;
    count(if drill.cluster.store.is_some() { "remote logs expired by time" } else { "logs expired by time" });
}

async fn expire_by_size(drill: &Drill) {
    let bytes = replica_log::bytes(drill.replicas()[0].machine, NAME);
    let limit = 1 + sim::random(bytes.len() as u64) as usize;
    let first_kept = replica_log::intact_batches(&bytes).into_iter().rfind(|(_, at)| bytes.len() - at.start >= limit);
    drill.model().log_start_max = first_kept.expect("a batch").0.offset;
    drill.configure("retention.bytes", &limit.to_string()).await;
    wait_for_removal(drill).await;
    count("logs expired by size");
}

pub(super) async fn delete_records(drill: &Drill, offset: i64) {
    drill.model().log_start_max = offset;
    let delete = async |client: &mut Client| workload::delete_before(client, offset).await;
    step("deleting records", drill.client().retry(delete)).await.expect("a deletion");
    wait_for_removal(drill).await;
}

/// No disk and no store keeps a closed segment that ends at or before the highest allowed log start offset.
async fn wait_for_removal(drill: &Drill) {
    let bound = drill.model().log_start_max;
    for node in drill.replicas() {
        let first_end = || node.machine.with_disk(|| replica_log::segments(NAME)).get(1).map(|(base, _)| *base);
        let why = || format!("{NAME}: broker {} keeps a segment that ends before offset {bound}", node.id);
        eventually(|| ensure(first_end().is_none_or(|end| end > bound), why)).await;
    }
    if let Some(store) = &drill.cluster.store {
        let why = || format!("{NAME}: the store keeps a segment that ends before offset {bound}");
        eventually(|| ensure(tiered::lowest_segment_end(store, 0).is_none_or(|end| end > bound), why)).await;
    }
    // Another round of retention, which must remove nothing more.
    pause(700..900).await;
}
