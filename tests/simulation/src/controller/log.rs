//! The raft leader's `__cluster_metadata`: appends, snapshots, and the answers to observers.

use crate::coverage::count;
use crate::random::pick;
use crate::wire::encode;
use bytes::Bytes;
use corelog::base::{ErrorCode, LeaderEpoch, Offset};
use corelog::metadata::features::METADATA_VERSION_LATEST;
use corelog::metadata::image::Provenance;
use corelog::metadata::loader::Loader;
use corelog::metadata::{MetadataImage, MetadataRecord};
use corelog::protocol::Message;
use corelog::protocol::messages::*;
use corelog::record::{BatchBuilder, ControlType};
use corelog::ring::clock;

#[derive(Default)]
pub struct MetadataLog {
    pub epoch: i32,
    pub high_watermark: i64,
    batches: Vec<Chunk>,
    /// Stands for the log before its end offset.
    snapshot: Chunk,
    /// Applied to the image, and part of the next batch.
    pending: Vec<MetadataRecord>,
    loader: Loader,
}

#[derive(Default)]
struct Chunk {
    end_offset: i64,
    epoch: i32,
    bytes: Bytes,
}

impl MetadataLog {
    pub fn image(&self) -> &MetadataImage {
        self.loader.image()
    }

    fn end_offset(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.end_offset)
    }

    pub fn next_offset(&self) -> i64 {
        self.end_offset() + self.pending.len() as i64
    }

    pub fn append(&mut self, record: impl Into<MetadataRecord>) {
        let records = [record.into()];
        let (offset, epoch) = (Offset(self.next_offset()), LeaderEpoch(self.epoch));
        self.loader
            .apply(&records, Provenance { offset, epoch, timestamp: clock::now().wall })
            .expect("a valid record");
        self.pending.extend(records);
    }

    /// Commits the pending records as one batch. False if there are none.
    pub fn commit(&mut self) -> bool {
        let records = std::mem::take(&mut self.pending);
        if !records.is_empty() {
            self.write_uncommitted(&records);
            self.high_watermark = self.end_offset();
        }
        !records.is_empty()
    }

    pub fn write_uncommitted(&mut self, records: &[MetadataRecord]) {
        let bytes = self.data_batch(self.end_offset(), records);
        self.batches.push(Chunk { end_offset: self.end_offset() + records.len() as i64, epoch: self.epoch, bytes });
    }

    /// The new leader does not have what was not committed.
    pub fn begin_epoch(&mut self, leader_id: i32) {
        self.batches.retain(|batch| batch.end_offset <= self.high_watermark);
        self.epoch += 1;
        let message = LeaderChangeMessage { leader_id, ..Default::default() };
        let bytes = self.control_batch(self.high_watermark, ControlType::LeaderChange, &message);
        self.high_watermark += 1;
        self.batches.push(Chunk { end_offset: self.high_watermark, epoch: self.epoch, bytes });
    }

    pub fn take_snapshot(&mut self) {
        let records = self.image().records();
        let header = SnapshotHeaderRecord { version: 0, last_contained_log_timestamp: clock::now().wall.0 };
        let parts = [
            self.control_batch(0, ControlType::SnapshotHeader, &header),
            self.data_batch(1, &records),
            self.control_batch(1 + records.len() as i64, ControlType::SnapshotFooter, &SnapshotFooterRecord::default()),
        ];
        self.snapshot = Chunk { end_offset: self.high_watermark, epoch: self.epoch, bytes: parts.concat().into() };
    }

    fn data_batch(&self, offset: i64, records: &[MetadataRecord]) -> Bytes {
        let mut batch = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(self.epoch));
        for record in records {
            let value = record.encode_for(METADATA_VERSION_LATEST).expect("a record of this version");
            batch.append(clock::now().wall, None, Some(&value), &[]);
        }
        batch.build()
    }

    fn control_batch(&self, offset: i64, kind: ControlType, message: &impl Message) -> Bytes {
        let mut batch = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(self.epoch)).control();
        batch.append_control(clock::now().wall, kind, &encode(message, 0));
        batch.build()
    }

    pub fn has_news_for(&self, request: &fetch_request::FetchPartition) -> bool {
        request.fetch_offset != self.end_offset()
            || request.last_fetched_epoch != self.epoch
            || request.high_watermark < self.high_watermark
    }

    pub fn fetch(&self, request: &fetch_request::FetchPartition) -> fetch_response::PartitionData {
        let (offset, epoch) = (request.fetch_offset, request.last_fetched_epoch);
        assert!((0..=self.epoch).contains(&epoch), "invalid metadata fetch: {request:?}");
        let mut response = fetch_response::PartitionData {
            high_watermark: self.high_watermark,
            log_start_offset: self.snapshot.end_offset,
            ..Default::default()
        };
        let epoch_end = self.batches.iter().rfind(|batch| batch.epoch <= epoch);
        if offset < self.snapshot.end_offset || epoch < self.snapshot.epoch {
            let Chunk { end_offset, epoch, .. } = self.snapshot;
            response.snapshot_id = fetch_response::SnapshotId { end_offset, epoch };
        } else if let Some(end) = epoch_end.filter(|end| end.epoch != epoch || end.end_offset < offset) {
            count("metadata logs truncated");
            response.diverging_epoch = fetch_response::EpochEndOffset { epoch: end.epoch, end_offset: end.end_offset };
        } else {
            let batches = self.batches.iter().filter(|batch| batch.end_offset > offset).take(pick(&[1, 5, 1000]));
            response.records =
                Some(Bytes::from(batches.map(|batch| &batch.bytes[..]).collect::<Vec<_>>().concat()).into());
        }
        response
    }

    pub fn fetch_snapshot(
        &self,
        request: &fetch_snapshot_request::PartitionSnapshot,
    ) -> Result<fetch_snapshot_response::PartitionSnapshot, ErrorCode> {
        let Chunk { end_offset, epoch, ref bytes } = self.snapshot;
        if (request.snapshot_id.end_offset, request.snapshot_id.epoch) != (end_offset, epoch) {
            return Err(ErrorCode::SnapshotNotFound);
        }
        let end = bytes.len().min(request.position as usize + pick(&[500, 1 << 20]));
        if end == bytes.len() {
            count("metadata snapshots fetched");
        }
        Ok(fetch_snapshot_response::PartitionSnapshot {
            snapshot_id: fetch_snapshot_response::SnapshotId { end_offset, epoch },
            size: bytes.len() as i64,
            position: request.position,
            unaligned_records: bytes.slice(request.position as usize..end).into(),
            ..Default::default()
        })
    }
}
