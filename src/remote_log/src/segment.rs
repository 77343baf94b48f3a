//! One remote segment, in 64 bytes: a broker may know millions.

use bytes::Bytes;
use corelog_base::{BrokerId, LeaderEpoch, Offset, TimestampMs, Uuid};
use corelog_log::format::epochs::EpochStart;
use corelog_remote_storage::SegmentMetadata;

/// Kafka's `RemoteLogSegmentState`. Only a finished segment is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentState {
    CopyStarted = 0,
    CopyFinished = 1,
    DeleteStarted = 2,
    DeleteFinished = 3,
}

impl SegmentState {
    pub(crate) fn from_wire(state: i8) -> Option<Self> {
        let all = [Self::CopyStarted, Self::CopyFinished, Self::DeleteStarted, Self::DeleteFinished];
        all.into_iter().find(|known| *known as i8 == state)
    }

    pub(crate) fn may_become(self, next: Self) -> bool {
        self <= next && (next != Self::DeleteFinished || self >= Self::DeleteStarted)
    }
}

/// What the metadata topic says of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub id: Uuid,
    /// Its base offset.
    pub start: Offset,
    /// The offset after its last record. Kafka's records have the last offset instead.
    pub end: Offset,
    pub max_timestamp: TimestampMs,
    pub size_bytes: u32,
    /// Who uploaded it.
    pub broker: BrokerId,
    pub state: SegmentState,
    /// It is known to have no transaction index.
    pub txn_index_empty: bool,
    pub(crate) first_epoch: LeaderEpoch,
    pub(crate) extra: Option<Box<Extra>>,
}

/// What few segments have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extra {
    pub later_epochs: Vec<EpochStart>,
    pub custom_metadata: Option<Box<[u8]>>,
}

impl Segment {
    pub(crate) fn new(metadata: &SegmentMetadata, state: SegmentState) -> Self {
        let mut epochs: Vec<_> =
            metadata.leader_epochs.iter().map(|&(epoch, start)| EpochStart { epoch, start }).collect();
        epochs.sort_by_key(|entry| entry.epoch);
        let mut segment = Self {
            id: metadata.segment.id,
            start: metadata.segment.start_offset,
            end: Offset(metadata.end_offset.0.saturating_add(1)),
            max_timestamp: metadata.max_timestamp,
            size_bytes: metadata.size_bytes,
            broker: metadata.broker_id,
            state,
            txn_index_empty: metadata.txn_index_empty,
            first_epoch: epochs.first().map_or(LeaderEpoch::UNKNOWN, |first| first.epoch),
            extra: None,
        };
        if let [_, later @ ..] = &epochs[..]
            && !later.is_empty()
        {
            segment.extra = Some(Box::new(Extra { later_epochs: later.to_vec(), custom_metadata: None }));
        }
        segment.set_custom_metadata(metadata.segment.custom_metadata.as_ref());
        segment
    }

    pub(crate) fn set_custom_metadata(&mut self, custom: Option<&Bytes>) {
        if custom.is_some() || self.extra.is_some() {
            self.extra.get_or_insert_default().custom_metadata = custom.map(|bytes| bytes[..].into());
        }
    }

    pub(crate) fn custom_metadata(&self) -> Option<&[u8]> {
        self.extra.as_ref()?.custom_metadata.as_deref()
    }

    pub(crate) fn later_epochs(&self) -> &[EpochStart] {
        self.extra.as_ref().map_or(&[], |extra| &extra.later_epochs)
    }

    /// The leader epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        self.later_epochs().iter().rfind(|entry| entry.start <= offset).map_or(self.first_epoch, |entry| entry.epoch)
    }

    pub fn is_finished(&self) -> bool {
        self.state == SegmentState::CopyFinished
    }
}
