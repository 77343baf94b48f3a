//! Recognizes consumers that read in order, and downloads what they will ask for next.

use super::downloads::{Downloads, OpenSegment};
use crate::cache::{Found, NEEDED_FOR, Purpose};
use crate::segment::RemoteSegment;
use corelog_base::{Instant, Offset, TopicIdPartition, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const CURSORS_MAX: usize = 16_384;
/// Per segment. It bounds the work of a read if blocks are small.
const BLOCKS_AHEAD_MAX: usize = 64;

/// Where a read ended. The read that continues there needs no index.
#[derive(Clone, Copy)]
pub(super) struct Cursor {
    pub segment: Uuid,
    pub position: usize,
    /// How much has been read in order up to here.
    pub run_bytes: usize,
    /// The read continued another one. A single look at a topic leaves a cursor too.
    pub is_run: bool,
    pub used_at: Instant,
}

/// One cursor for each consumer and partition that is being read, by the offset that it will ask for.
#[derive(Default)]
pub(super) struct Cursors {
    cursors: BTreeMap<(TopicIdPartition, Offset), Cursor>,
    /// How many of them are runs.
    runs: usize,
    swept_at: Instant,
}

impl Cursors {
    pub fn take(&mut self, partition: TopicIdPartition, offset: Offset) -> Option<Cursor> {
        self.cursors.remove(&(partition, offset)).inspect(|cursor| self.runs -= usize::from(cursor.is_run))
    }

    pub fn put(&mut self, partition: TopicIdPartition, offset: Offset, mut cursor: Cursor) {
        let now = cursor.used_at;
        if now.since(self.swept_at) >= Duration::from_secs(1) {
            self.cursors.retain(|_, cursor| now.since(cursor.used_at) < NEEDED_FOR);
            self.runs = self.cursors.values().filter(|cursor| cursor.is_run).count();
            self.swept_at = now;
        }
        if let Some(other) = self.take(partition, offset) {
            cursor.run_bytes = cursor.run_bytes.max(other.run_bytes);
            cursor.is_run |= other.is_run;
        }
        if self.cursors.len() < CURSORS_MAX {
            self.runs += usize::from(cursor.is_run);
            self.cursors.insert((partition, offset), cursor);
        }
    }

    /// How far to read ahead. It grows with the run, so that a short look at a topic downloads little, and all
    /// runs together get half of the cache.
    pub fn window_bytes(&self, run_bytes: usize, bytes_max: usize, cache_bytes: usize) -> usize {
        run_bytes.saturating_mul(4).min(bytes_max).min(cache_bytes / 2 / (self.runs + 1))
    }
}

/// Starts the downloads of the `window` bytes from `position` on, which may reach into the `following` segments.
pub(super) fn read_ahead(
    downloads: &Arc<Downloads>,
    current: &Arc<OpenSegment>,
    position: usize,
    following: &[RemoteSegment],
    window: usize,
) {
    let mut window = start_blocks(downloads, current, position, window);
    for segment in following {
        if window == 0 {
            return;
        }
        let found = downloads.find_segment(segment);
        if let Found::Ready(open) = &found {
            window = start_blocks(downloads, open, 0, window);
            continue;
        }
        if matches!(found, Found::Started(_)) {
            let later = downloads.clone();
            downloads.store.executor.spawn(Box::pin(async move {
                if let Ok(Some(open)) = found.value().await {
                    start_blocks(&later, &open, 0, window);
                }
            }));
        }
        // Until its manifest is here, a segment is taken to be as large as the current one.
        window = window.saturating_sub(current.chunks.segment_bytes);
    }
}

/// Gives what is left of the window after the segment's end.
fn start_blocks(downloads: &Arc<Downloads>, segment: &Arc<OpenSegment>, position: usize, window: usize) -> usize {
    let end = (position + window).min(segment.chunks.segment_bytes);
    if end <= position {
        return window;
    }
    for (count, block) in (position / segment.block_bytes()..end.div_ceil(segment.block_bytes())).enumerate() {
        if count == BLOCKS_AHEAD_MAX || matches!(downloads.block(segment, block, Purpose::ReadAhead), Found::NoRoom) {
            return 0;
        }
    }
    window - (end - position)
}
