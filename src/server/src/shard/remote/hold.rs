//! The remote segments that a recovery holds, and the report of all that is held.

use super::scan::wanted_starts;
use crate::partition::Partition;
use crate::shard::maintenance::recovery_hold::{held_end, holds_local_segments};
use crate::shard::maintenance::retention::look_at_ages;
use crate::shard::{Shard, call_all};
use corelog_base::{BrokerId, Offset, TopicIdPartition, TopicPartition};
use corelog_metadata::MetadataImage;
use corelog_metadata::recovery::{is_held, is_inherited};
use corelog_remote_log::{Lineage, PartitionSegments, Segment};
use corelog_ring::runtime;
use std::collections::BTreeSet;
use std::rc::Rc;

const LOGS_PER_TURN: usize = 64;

/// One replica's inherited records. Remote segments count on the leader.
#[derive(Clone, Debug)]
pub struct HeldLog {
    pub name: TopicPartition,
    pub bytes: u64,
    /// What retention would delete now without the hold.
    pub expired_bytes: u64,
    /// The log start offset after that.
    pub next_start: Offset,
    /// The remote segments are not all known, or a segment's age could not be read, so more may be held and expired.
    pub is_incomplete: bool,
}

/// Looks at the segments that the partition's leader may delete. A log start offset may be inherited too, so during the hold
/// only DeleteRecords lets an inherited segment go.
pub(super) fn with_deletable<R>(
    shard: &Shard,
    partition: &Partition,
    segments: &PartitionSegments,
    look: impl FnOnce(&mut dyn Iterator<Item = &Segment>) -> R,
) -> R {
    let (held_in, ordered) = (partition.leads().filter(|_| shard.with_image(is_held)), partition.ordered_start());
    let is_spared = |segment: &Segment| {
        segment.is_finished()
            && segment.end > ordered
            && held_in.is_some_and(|current| is_inherited(segment.epoch_at(segment.start), current))
    };
    partition.with_log(|log| {
        look(&mut Lineage { segments, epochs: log.epochs() }.deletable(log.start_offset()).filter(|it| !is_spared(it)))
    })
}

/// The held logs of this broker. `with_ages` reads the ages that retention has not read yet, and so may wait for a disk.
pub async fn held_logs(shard: &Rc<Shard>, with_ages: bool) -> Vec<HeldLog> {
    if !shard.with_image(is_held) {
        return Vec::new();
    }
    let of_core = move |owner: Rc<Shard>| async move {
        let (ids, mut held) = (Vec::from_iter(owner.replicas.open().keys().copied()), Vec::new());
        for (done, id) in (1..).zip(&ids) {
            if let Some(partition) = owner.partition(id) {
                held.extend(held_log(&owner, &partition, with_ages).await);
            }
            if done % LOGS_PER_TURN == 0 {
                runtime::yield_now().await;
            }
        }
        (ids, held)
    };
    let (open, held): (Vec<_>, Vec<_>) = call_all(shard, of_core).await.into_iter().flatten().unzip();
    let (image, node) = (shard.image(), shard.shared.identity.node_id);
    let unopened =
        runtime::blocking_for_requests(move || unopened_logs(&image, node, open.into_iter().flatten().collect()));
    held.into_iter().flatten().chain(unopened.await).collect()
}

/// Nothing is known of a log in a failed directory, and retention would apply to it when it returns.
fn unopened_logs(image: &MetadataImage, node: BrokerId, open: BTreeSet<TopicIdPartition>) -> Vec<HeldLog> {
    let unopened = image.partitions().filter(|(id, it)| it.replicas.contains(&node) && !open.contains(id));
    let unknown = |id: TopicIdPartition| {
        let name = TopicPartition { topic: image.topic_by_id(&id.topic_id)?.name.clone(), partition: id.partition };
        Some(HeldLog { name, bytes: 0, expired_bytes: 0, next_start: Offset::ZERO, is_incomplete: true })
    };
    unopened.filter_map(|(id, _)| unknown(id)).collect()
}

async fn held_log(shard: &Rc<Shard>, partition: &Rc<Partition>, with_ages: bool) -> Option<HeldLog> {
    let (name, next_start) = (partition.name.clone(), partition.start_offset());
    let mut held = HeldLog { name, bytes: 0, expired_bytes: 0, next_start, is_incomplete: false };
    if holds_local_segments(shard, partition) {
        let is_hung = partition.with_log(|log| log.health().is_hung());
        held.is_incomplete = with_ages && (is_hung || look_at_ages(shard, partition).await.is_err());
        add_local_segments(&mut held, shard, partition);
    }
    if partition.is_tiered() && partition.follows().is_none() {
        let index = shard.shared.remote_logs.get()?.index();
        // The store may have further segments until a leader has been compared with it.
        match index.segments(partition.id).filter(|_| partition.leads().is_some() && !partition.is_uncompared()) {
            Some(_) if !partition.is_inherited(Default::default()) => {}
            Some(segments) => add_remote_segments(&mut held, shard, partition, segments),
            None => held.is_incomplete = true,
        }
    }
    (held.bytes > 0 || held.expired_bytes > 0 || held.is_incomplete).then_some(held)
}

fn add_local_segments(held: &mut HeldLog, shard: &Shard, partition: &Partition) {
    let (end, expired) = (held_end(shard, partition), partition.expired(shard.now()).map_or(0, |it| it.segments));
    partition.with_log(|log| {
        held.bytes += log.segment_sizes().filter(|(base, _)| Some(*base) < end).map(|(_, bytes)| bytes).sum::<u64>();
        held.expired_bytes += log.segment_sizes().take(expired).map(|(_, bytes)| bytes).sum::<u64>();
        let first_kept = log.segment_sizes().nth(expired).map_or(log.end_offset(), |(base, _)| base);
        held.next_start = held.next_start.max(if expired > 0 { first_kept } else { Offset::ZERO });
    });
}

fn add_remote_segments(held: &mut HeldLog, shard: &Shard, partition: &Partition, segments: &PartitionSegments) {
    let retained = partition.with_log(|log| {
        let summary =
            Lineage { segments, epochs: log.epochs() }.summarize(log.start_offset(), log.local_start_offset(), None);
        wanted_starts(log, segments, summary.bytes, shard.now().wall)
    });
    held.next_start = held.next_start.max(retained.map_or(Offset::ZERO, |(_, retained)| retained));
    for segment in segments.iter().filter(|segment| segment.is_finished()) {
        let size = u64::from(segment.size_bytes);
        held.bytes += if partition.is_inherited(segment.epoch_at(segment.start)) { size } else { 0 };
        held.expired_bytes += if segment.end <= held.next_start { size } else { 0 };
    }
}
