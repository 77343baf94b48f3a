//! Damage to one replica costs at most the records that it destroys, and never spreads to the others.

use super::retention::{expire_by_time, write_over_two_days};
use super::{Drill, NAME, SEGMENT_FILES, choose_stop};
use crate::coverage::count;
use crate::file_damage::{FileDamage, edit};
use crate::model::{State, aborted_by};
use crate::node::Node;
use crate::random::{millis, one_in, pause, pick, sample};
use crate::replica_log::{self, intact_batches};
use crate::scenario::step;
use crate::workload::TOPIC;
use crate::{bit_rot, preservation};
use corelog::base::local::join_all;
use corelog::peer::before;
use corelog::record::BatchHeader;
use corelog::ring::sim::{self, Crash};
use corelog::ring::{clock, fs};
use std::io;
use std::ops::Range;
use std::path::PathBuf;

const LEADER_EPOCH_AT: usize = 12;

type Segment = (Range<i64>, PathBuf);

fn closed_segments(node: &Node) -> Vec<Segment> {
    let segments = node.machine.with_disk(|| replica_log::segments(NAME));
    segments.windows(2).map(|two| (two[0].0..two[1].0, two[0].1.clone())).collect()
}

fn destroy(drill: &Drill, node: &Node, offsets: Range<i64>, fault: impl FnOnce() -> io::Result<()>) {
    tracing::info!("FAULT broker {} loses the offsets {offsets:?} of {NAME}", node.id);
    node.has_had_disk_fault.set(true);
    node.losses.record_holes(node.machine, NAME, || node.machine.with_disk(fault).expect("a healthy disk"));
    if drill.cluster.is_standalone() {
        drill.model().set_state(offsets, State::Unknown);
    }
    preservation::check(&drill.cluster);
}

fn remove_segment(drill: &Drill, node: &Node, (offsets, path): &Segment, extensions: &[&str]) {
    if extensions.contains(&"txnindex") {
        drill.model().lost_aborts.extend(aborted_by(node.machine, NAME, offsets));
    }
    destroy(drill, node, offsets.clone(), || {
        extensions.iter().try_for_each(|extension| fs::remove_file(&path.with_extension(extension)))?;
        fs::sync_dir(path.parent().expect("the log's directory"))
    });
}

/// Flips a bit in a closed segment. The only copy of a marker is spared, because nothing could tell the outcome then.
fn flip_bit(drill: &Drill, node: &Node) {
    let mut candidates = Vec::new();
    for (_, path) in closed_segments(node) {
        let bytes = node.machine.with_disk(|| fs::read(&path)).expect("a listed file");
        let is_marker = |at: usize| BatchHeader::of(&bytes[at..]).is_some_and(BatchHeader::is_control);
        let batches = intact_batches(&bytes).into_iter();
        let batches = batches.filter(|(_, place)| !(drill.cluster.is_standalone() && is_marker(place.start)));
        candidates.extend(batches.map(|(batch, place)| (batch, path.clone(), place)));
    }
    let (batch, path, place) = sample(candidates, 1).remove(0);
    destroy(drill, node, batch.offset..batch.end_offset, || bit_rot::flip(&path, &place));
}

/// As if an operator had put the segments of an older topic into this one: later batches will have a lower leader epoch.
fn raise_leader_epochs(node: &Node) {
    tracing::info!("FAULT the batches of {NAME} get leader epoch 7");
    let raise = |bytes: &mut Vec<u8>| {
        for (_, place) in intact_batches(bytes) {
            bytes[place.start + LEADER_EPOCH_AT..][..4].copy_from_slice(&7_i32.to_be_bytes());
        }
    };
    let raise_all = || replica_log::segments(NAME).iter().try_for_each(|(_, path)| edit(path, raise));
    node.machine.with_disk(raise_all).expect("a healthy disk");
    count("logs with falling leader epochs");
}

pub(super) async fn while_stopped(drill: &Drill) {
    let is_alone = drill.cluster.is_standalone();
    drill.create(one_in(if is_alone { 4 } else { 2 })).await;
    let young_from = write_over_two_days(drill).await;
    pause(0..2500).await;
    let (victim, crash) = (pick(&drill.replicas()), choose_stop());
    drill.stop(victim, crash).await;
    match sim::random(6) {
        0 | 1 if !is_alone => {
            let segments = closed_segments(victim);
            let index = pick(&[0, sim::random(segments.len() as u64) as usize]);
            remove_segment(drill, victim, &segments[index], &SEGMENT_FILES[..pick(&[1, 4, 4])]);
        }
        0 if crash.is_none() => raise_leader_epochs(victim),
        // After a crash, damage behind the recovery point ends the log.
        1 | 2 if !is_alone || (crash.is_none() && !drill.is_compacted()) => {
            flip_bit(drill, victim);
            if is_alone || one_in(2) {
                FileDamage::IndexesRemoved.apply(victim, NAME);
            }
        }
        3 if is_alone => FileDamage::IndexesRemoved.apply(victim, NAME),
        _ => FileDamage::choose().apply(victim, NAME),
    }
    drill.start(victim).await;
    if crash.is_none() && one_in(2) {
        // All records are flushed, so this takes only what recovery has rewritten and not synced.
        pause(0..500).await;
        drill.restart(victim, Some(Crash::PowerCut)).await;
    }
    drill.make_leader(victim).await;
    drill.write(6).await;
    if one_in(2) {
        drill.restart(victim, Some(Crash::Kill)).await;
    }
    pause(700..1000).await;
    finish(drill, victim, young_from).await;
}

/// The replica is whole again, and its cleanup policy still works.
async fn finish(drill: &Drill, victim: &Node, young_from: i64) {
    if victim.losses.was_damaged(NAME) {
        drill.rebuild_if_warned(victim).await;
        step("reading the damaged replica", drill.read(victim)).await;
        // The reader has passed the hole, so it is repaired.
        drill.model().lost_aborts.clear();
        drill.wait_until_in_sync().await;
        drill.rebuild_if_warned(victim).await;
    }
    drill.verify().await;
    if drill.is_compacted() {
        drill.check_compaction_finishes().await;
    } else if drill.cluster.is_standalone() && victim.losses.was_damaged(NAME) {
        // As in Kafka, a segment that recovery has emptied is as old as its file.
        expire_by_time(drill, write_over_two_days(drill).await).await;
    } else {
        expire_by_time(drill, young_from).await;
    }
    drill.verify().await;
}

/// A cleaning job removes the files of old segments under a running broker.
pub(super) async fn while_running(drill: &Drill, extensions: &[&str]) {
    drill.create(!drill.cluster.is_standalone() && one_in(3)).await;
    let young_from = write_over_two_days(drill).await;
    let victim = pick(&drill.replicas());
    if !one_in(3) {
        // It then has no old segment open, and does not know their ages.
        drill.restart(victim, None).await;
        drill.make_leader(pick(&drill.replicas())).await;
    }
    pause(500..1500).await;
    let old = closed_segments(victim).into_iter().filter(|(offsets, _)| offsets.end <= young_from);
    old.skip(pick(&[0, 0, 1])).take(2).for_each(|segment| remove_segment(drill, victim, &segment, extensions));
    count("segments removed under a running broker");
    if drill.is_compacted() {
        // The cleaner finds the loss even if readers still have the files open.
        drill.age(1).await;
    } else if drill.cluster.is_standalone() || one_in(2) {
        expire_by_time(drill, young_from).await;
        return drill.verify().await;
    }
    finish(drill, victim, young_from).await;
}

/// Two replicas lose the same records while the third is away. Consumers must wait for it, until an operator gives up.
pub(super) async fn with_absent_replica(drill: &Drill) {
    drill.create(false).await;
    drill.write_plain(24).await;
    drill.verify().await;
    let mut damaged = sample(drill.replicas(), 3);
    let absent = damaged.remove(0);
    drill.stop(absent, choose_stop()).await;
    drill.wait_until_out_of_isr(absent).await;
    let (offset, mut lost) = (sim::random(drill.model().end_offset() as u64 / 2) as i64, 0..i64::MAX);
    for node in &damaged {
        drill.stop(node, None).await;
        let Some(segment) = closed_segments(node).into_iter().find(|it| it.0.contains(&offset)) else { continue };
        remove_segment(drill, node, &segment, &SEGMENT_FILES[..pick(&[1, 4])]);
        lost = lost.start.max(segment.0.start)..lost.end.min(segment.0.end);
    }
    join_all(damaged.iter().map(|node| Box::pin(drill.start(node))).collect()).await;
    let read_both = || join_all(damaged.iter().map(|node| Box::pin(drill.read(node))).collect());
    if before(clock::mono().plus(millis(3000..7000)), read_both()).await.is_none() {
        count("consumers that waited for an absent replica");
    }
    if one_in(4) && damaged.iter().any(|node| drill.leads(node)) {
        drill.model().set_state(lost, State::Unknown);
        let accept = async {
            while before(clock::mono().plus_ms(3000), read_both()).await.is_none() {
                damaged.iter().for_each(|node| node.accept_replica(TOPIC));
            }
        };
        step("reading after the operator gave up the offsets", accept).await;
        count("holes accepted by an operator");
    }
    drill.start(absent).await;
    step("reading the repaired replicas", read_both()).await;
    drill.verify().await;
}
