//! A partition's records in commit order: those of a Kafka transaction stand at its commit marker. So an open transaction
//! holds back no other record, and every reader sees the same order.

use super::chunk::{Kind, Piece};
use super::{Cache, Chunk, Position, READ_BYTES_MAX, transactions};
use crate::context::{Context, Unavailable};
use bytes::Bytes;
use corelog_base::{Offset, TimestampMs, TopicIdPartition};
use corelog_record::Record;
use corelog_ring::runtime;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// What a fetch expects for each offset that it needs.
const RECORD_BYTES: usize = 4096;

/// A place in commit order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// That of a record, or of its transaction's marker.
    pub offset: Offset,
    /// Within a transaction, the record's own offset. Otherwise zero.
    pub inner: Offset,
}

/// The next place to read in each partition.
pub type Cursors = BTreeMap<TopicIdPartition, Cursor>;

/// Reads one partition.
pub struct Walk<'a> {
    context: &'a Context,
    cache: &'a Arc<Cache>,
    pub partition: TopicIdPartition,
    /// Everything before it has been returned. The caller may move it.
    pub cursor: Cursor,
    pub read_bytes_max: usize,
    /// Whether the offsets that it finds removed by retention count as dropped messages.
    pub counts_removed: bool,
    /// The chunk at the cursor, and one with earlier records of a transaction.
    chunks: [Option<Arc<Chunk>>; 2],
}

/// A few records that follow each other in commit order.
pub struct Run {
    piece: Piece,
    marker: Option<Offset>,
    pub cursors: Range<Cursor>,
    /// When the first was written, or its transaction committed.
    pub timestamp: TimestampMs,
}

impl Cursor {
    pub fn at(offset: Offset) -> Self {
        Self { offset, inner: Offset::ZERO }
    }

    /// The place that follows the record here, whose own offset is `record`.
    pub fn after(self, record: Offset) -> Self {
        if record == self.offset { Self::at(record.plus(1)) } else { Self { inner: record.plus(1), ..self } }
    }

    /// The first offset that is not before it.
    pub fn rounded_up(self) -> Offset {
        self.offset.plus((self.inner > Offset::ZERO).into())
    }
}

impl Run {
    /// Each record with its place, its own offset and its bytes.
    pub fn records(&self) -> impl Iterator<Item = (Cursor, Offset, Record<'_>, &[u8])> {
        self.piece
            .records()
            .map(|(at, record, bytes)| {
                (self.marker.map_or(Cursor::at(at), |offset| Cursor { offset, inner: at }), at, record, bytes)
            })
            .skip_while(|(cursor, ..)| *cursor < self.cursors.start)
            .take_while(|(cursor, ..)| *cursor < self.cursors.end)
    }

    /// The bytes of one of its records, without a copy.
    pub fn share(&self, record: &[u8]) -> Bytes {
        self.piece.body.slice_ref(record)
    }

    pub fn is_transactional(&self) -> bool {
        self.marker.is_some()
    }
}

impl<'a> Walk<'a> {
    pub fn new(context: &'a Context, cache: &'a Arc<Cache>, partition: TopicIdPartition, cursor: Cursor) -> Self {
        Self {
            context,
            cache,
            partition,
            cursor,
            read_bytes_max: READ_BYTES_MAX,
            counts_removed: false,
            chunks: [None, None],
        }
    }

    /// Begins with records that the caller has read.
    pub fn with_chunk(self, chunk: Arc<Chunk>) -> Self {
        Self { chunks: [Some(chunk), None], ..self }
    }

    /// The memory of the records that it holds.
    pub fn bytes(&self) -> usize {
        self.chunks.iter().flatten().map(|chunk| chunk.bytes).sum()
    }

    pub fn release_memory(&mut self) {
        self.chunks = [None, None];
    }

    /// The next records before `end`, which is committed. Nothing is skipped if it fails or is dropped.
    pub async fn next_run(&mut self, end: Offset) -> Result<Option<Run>, Unavailable> {
        while self.cursor.offset < end {
            let from = self.cursor.offset;
            let piece = match self.piece_in(from..end, 0).await? {
                Ok(piece) => piece,
                Err(next) => {
                    self.cursor = Cursor::at(next);
                    continue;
                }
            };
            self.cursor = self.cursor.max(Cursor::at(piece.offsets.start));
            let after = Cursor::at(piece.offsets.end.min(end));
            let run = match piece.kind {
                Kind::Plain => {
                    Some(Run { marker: None, cursors: self.cursor..after, timestamp: piece.timestamp, piece })
                }
                Kind::Marker { commits: true } => Box::pin(self.next_in_transaction(&piece)).await?,
                Kind::Marker { commits: false } | Kind::Transactional { .. } => None,
            };
            self.cursor = run.as_ref().map_or(after, |run| run.cursors.end);
            if run.is_some() {
                return Ok(run);
            }
        }
        Ok(None)
    }

    async fn next_in_transaction(&mut self, marker: &Piece) -> Result<Option<Run>, Unavailable> {
        let position = Position { partition: self.partition, offset: marker.offsets.start };
        let records = transactions::records_of(self.context, self.cache, position, marker.producer).await?;
        while let Some(offsets) = records.starting_at(self.cursor.inner).next() {
            self.cursor.inner = match self.piece_in(offsets, 1).await? {
                Ok(piece) if piece.producer == marker.producer && matches!(piece.kind, Kind::Transactional { .. }) => {
                    let cursors = self.cursor..Cursor { inner: piece.offsets.end, ..self.cursor };
                    return Ok(Some(Run {
                        piece,
                        marker: Some(position.offset),
                        cursors,
                        timestamp: marker.timestamp,
                    }));
                }
                Ok(other) => other.offsets.end,
                Err(next) => next,
            };
        }
        Ok(None)
    }

    /// The first piece in `offsets`, or else an offset before which there is none. A new chunk goes to `slot`.
    async fn piece_in(
        &mut self,
        Range { start, end }: Range<Offset>,
        slot: usize,
    ) -> Result<Result<Piece, Offset>, Unavailable> {
        if !self.chunks.iter().flatten().any(|chunk| chunk.covers(start)) {
            runtime::yield_now().await;
            let bytes = (end.since(start) as usize).saturating_mul(RECORD_BYTES).min(self.read_bytes_max);
            self.chunks[slot] =
                self.cache.read(self.context, Position { partition: self.partition, offset: start }, bytes).await?;
        }
        let Some(chunk) = self.chunks.iter().flatten().find(|chunk| chunk.covers(start)) else { return Ok(Err(end)) };
        let next = chunk.next.min(end);
        if self.counts_removed && chunk.removed > 0 {
            self.cache.count_removed(self.context, self.partition, start..next);
        }
        Ok(chunk.pieces_from(start).first().filter(|piece| piece.offsets.start < end).cloned().ok_or(next))
    }
}
