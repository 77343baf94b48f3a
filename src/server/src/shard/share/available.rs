//! How many bytes a share fetch could read on this core (`DelayedShareFetch.isMinBytesSatisfied`).

use super::fetch::{ShareAsk, next_to_read, read, take_turn};
use super::{Shard, ShareError, share_settings};
use crate::partition::Watch;
use corelog_base::{ErrorCode, TopicIdPartition};
use corelog_config::ShareGroupSettings;
use std::collections::HashSet;
use std::rc::Rc;

/// Which partitions of a fetch are measured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    All,
    /// Those that fired the fetch's watch.
    Changed,
}

/// The bytes from a share partition's next fetch offset on. `None` while it allows no acquisition.
type Available = Result<Option<u32>, ShareError>;

/// The available bytes by slot, counted up to `max_bytes` each. It acquires nothing.
pub async fn available_bytes(
    shard: Rc<Shard>,
    ask: ShareAsk,
    mut items: Vec<(usize, TopicIdPartition)>,
    measure: Measure,
    max_bytes: u32,
    watch: Rc<Watch>,
) -> Vec<(usize, Available)> {
    let changed: HashSet<usize> = watch.take_changed().into_iter().collect();
    items.retain(|(slot, _)| measure == Measure::All || changed.contains(slot));
    // A partition does not change its core while it is referenced.
    let _pinned: Vec<_> = items.iter().filter_map(|(_, id)| shard.partition(id)).collect();
    let (settings, mut found) = (share_settings(&shard, &ask.group), Vec::with_capacity(items.len()));
    for (slot, id) in items {
        found.push((slot, of_partition(&shard, &ask, &settings, id, max_bytes, &watch, slot).await));
    }
    found
}

async fn of_partition(
    shard: &Rc<Shard>,
    ask: &ShareAsk,
    settings: &ShareGroupSettings,
    id: TopicIdPartition,
    max_bytes: u32,
    watch: &Rc<Watch>,
    slot: usize,
) -> Available {
    let Some((queue, partition, turn)) = take_turn(shard, ask, id, Some(watch), slot)? else { return Ok(None) };
    // Measuring must not turn away a fetch that acquires.
    drop(turn);
    let Some(from) = next_to_read(&queue, &partition, settings) else { return Ok(None) };
    let fetched = read(shard, &partition, settings, from, max_bytes).await;
    match fetched.error {
        // Waiting adds nothing to a remote or closed segment.
        ErrorCode::None if fetched.remote.is_some() => Ok((!fetched.is_empty()).then_some(max_bytes)),
        ErrorCode::None if fetched.is_catching_up => Ok(Some(max_bytes)),
        ErrorCode::None => Ok(Some(fetched.len())),
        ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable => Ok(None),
        error => Err(error.into()),
    }
}
