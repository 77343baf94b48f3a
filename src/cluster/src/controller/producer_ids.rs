//! Producer ids, in blocks (KIP-730): an id handed out is never handed out again, also after a crash.

use super::Decision;
use corelog_base::topic::REMOTE_LOG_METADATA_TOPIC;
use corelog_base::{BrokerId, ErrorCode, ProducerId, TimestampMs};
use corelog_metadata::{MetadataImage, recovery};
use corelog_protocol::messages::ProducerIdsRecord;

/// How many ids a broker gets at once.
pub const PRODUCER_ID_BLOCK: i64 = 1000;

/// Ids a broker may hand out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ProducerIdRange {
    next: i64,
    end: i64,
}

impl ProducerIdRange {
    /// The first id that is not taken.
    pub fn start(&self) -> ProducerId {
        ProducerId(self.next)
    }

    /// Takes one id; `None` when the block is used up (or there was none).
    pub fn take(&mut self) -> Option<ProducerId> {
        (self.next < self.end).then(|| {
            self.next += 1;
            ProducerId(self.next - 1)
        })
    }
}

/// Gives `broker` the next block. With tiered storage the ids follow the clock: after a start from a snapshot of the disks, the
/// store knows producers that the metadata does not.
pub fn allocate_producer_ids(
    image: &MetadataImage,
    broker: BrokerId,
    now: TimestampMs,
) -> Decision<Result<ProducerIdRange, ErrorCode>> {
    let Some(registration) = image.broker(broker) else {
        return Decision::unchanged(Err(ErrorCode::BrokerIdNotRegistered));
    };
    let least = image.topic_by_name(REMOTE_LOG_METADATA_TOPIC).map_or(0, |_| recovery::producer_id_at(now));
    let first = image.producer_ids().map_or(0, |block| block.next.0).max(least);
    let Some(end) = first.checked_add(PRODUCER_ID_BLOCK) else {
        return Decision::unchanged(Err(ErrorCode::UnknownServerError));
    };
    let record = ProducerIdsRecord { broker_id: broker.0, broker_epoch: registration.epoch, next_producer_id: end };
    Decision { records: vec![record.into()], response: Ok(ProducerIdRange { next: first, end }) }
}
