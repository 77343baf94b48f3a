//! A partition as its coordinator sees it, in one leader epoch.

use crate::partition::{Partition, ReadAsk, Reader, Watch};
use crate::shard::Shard;
use crate::shard::coordination::within;
use bytes::Bytes;
use corelog_base::local::Event;
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Offset, TopicIdPartition, TopicPartition, Uuid};
use corelog_coordinator::machine::Batch;
use corelog_coordinator::{CoordinatorLog, Pending};
use corelog_log::{AppendOrigin, Verification};
use std::cell::Cell;
use std::rc::{Rc, Weak};
use std::time::Duration;

const DEFAULT_MAX_MESSAGE_BYTES: usize = 1_048_588;

/// How much of a partition one read of loading takes.
const LOAD_BYTES: u32 = 1 << 20;
/// A failed write shortens the log without firing its watches, so a waiting load also looks at this interval.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Replaces the coordinator of a partition by one that loads the log again.
type Reload = fn(&Rc<Shard>, &Rc<Partition>, LeaderEpoch);

/// See the module.
pub(in crate::shard) struct PartitionLog {
    shard: Weak<Shard>,
    /// Weak: a partition that is closed must not be kept by its coordinator.
    partition: Weak<Partition>,
    id: TopicIdPartition,
    epoch: LeaderEpoch,
    reload: Reload,
    /// Of the log, at the last read of the current load.
    load_generation: Rc<Cell<Option<u64>>>,
}

impl PartitionLog {
    /// The log of `partition`, which it does not keep open.
    pub fn of(shard: &Rc<Shard>, partition: &Rc<Partition>, epoch: LeaderEpoch, reload: Reload) -> Self {
        Self {
            shard: Rc::downgrade(shard),
            partition: Rc::downgrade(partition),
            id: partition.id,
            epoch,
            reload,
            load_generation: Rc::default(),
        }
    }
}

/// The partition, while this broker leads it in `epoch`.
fn led(partition: &Weak<Partition>, epoch: LeaderEpoch) -> Option<Rc<Partition>> {
    partition.upgrade().filter(|partition| partition.leads() == Some(epoch))
}

/// Waits until the high watermark has reached the log end. Above a new leader's high watermark lie both records that
/// the previous leader acknowledged and records that can still be truncated: they may be neither skipped nor served.
async fn until_committed(partition: &Weak<Partition>, epoch: LeaderEpoch) -> Result<Rc<Partition>, ErrorCode> {
    loop {
        let partition = led(partition, epoch).ok_or(ErrorCode::NotLeaderOrFollower)?;
        if partition.high_watermark() >= partition.end_offset() {
            return Ok(partition);
        }
        let changed = Rc::new(Event::default());
        let watch = Watch::notifying(changed.clone());
        partition.watches.add(&watch, 0);
        drop(partition);
        within(RECHECK_INTERVAL, changed.listen()).await;
    }
}

impl CoordinatorLog for PartitionLog {
    fn append(&self, batch: Bytes, of: Batch) -> Pending<Result<Offset, ErrorCode>> {
        // A partition takes its new epoch before the coordinator of the old one has resigned.
        let Some(shard) = led(&self.partition, self.epoch).and_then(|_| self.shard.upgrade()) else {
            return Box::pin(std::future::ready(Err(ErrorCode::NotLeaderOrFollower)));
        };
        // Without a deadline: what may still be committed must not be given up.
        let terms = match of {
            Batch::Own | Batch::Marker(.., false) => (AppendOrigin::Coordinator, Verification::Off),
            Batch::Marker(.., true) => (AppendOrigin::RaisedMarker, Verification::Off),
            Batch::Transactional(_, _, verification) => (AppendOrigin::Coordinator, verification),
        };
        let appending = shard.append_internal(&self.id, batch, terms, Instant(u64::MAX));
        let base = appending.base_offset();
        let replicated = appending.is_accepted() && shard.is_member();
        let (partition, epoch, reload) = (self.partition.clone(), self.epoch, self.reload);
        Box::pin(async move {
            match appending.finish().await.error {
                // It is committed: that it would be refused now changes nothing of what the log says.
                ErrorCode::None | ErrorCode::NotEnoughReplicasAfterAppend => Ok(base),
                error => {
                    // The batch may still be in the log and commit later; then only the log knows the state.
                    if replicated && let Some(partition) = led(&partition, epoch).filter(|p| p.end_offset() > base) {
                        reload(&shard, &partition, epoch);
                    }
                    Err(error)
                }
            }
        })
    }

    fn batch_bytes_max(&self) -> usize {
        let bytes = self.partition.upgrade().map(|partition| partition.with_log(|log| log.config().max_message_bytes));
        // Without the partition an append fails with a retriable error, which no limit must forestall.
        bytes.map_or(DEFAULT_MAX_MESSAGE_BYTES, |bytes| bytes as usize)
    }

    fn file_of(&self, offset: Offset) -> String {
        self.partition.upgrade().map_or_else(String::new, |partition| partition.file_of(offset).display().to_string())
    }

    fn start_offset(&self) -> Offset {
        // A load begins here.
        self.load_generation.set(None);
        self.partition.upgrade().map_or(Offset(0), |partition| partition.start_offset())
    }

    fn read(&self, from: Offset) -> Pending<Result<Bytes, ErrorCode>> {
        let partition = self.partition.clone();
        let shard = self.shard.clone();
        let (epoch, load_generation) = (self.epoch, self.load_generation.clone());
        Box::pin(async move {
            let partition = until_committed(&partition, epoch).await?;
            let ask = ReadAsk {
                offset: from,
                max_bytes: LOAD_BYTES,
                current_leader_epoch: LeaderEpoch::UNKNOWN,
                last_fetched_epoch: LeaderEpoch::UNKNOWN,
                reader: Reader::Consumer,
            };
            let fetched = partition.read(ask, true).await;
            shard.upgrade().into_iter().for_each(|shard| shard.maintenance.open_files.track(&shard.shared, &partition));
            if fetched.error != ErrorCode::None {
                return Err(fetched.error);
            }
            let (generation, removed_before) =
                partition.with_log(|log| (log.generation(), log.gaps().tombstones_removed_before));
            // A replica that was away gets tombstones that have expired, so its first compaction can remove those of records that
            // the load has already read.
            if load_generation.replace(Some(generation)).is_some_and(|earlier| earlier != generation)
                && from < removed_before
            {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
            let Some(range) = fetched.records else { return Ok(Bytes::new()) };
            range.file.read(range.position, range.len as usize).await.map_err(|error| {
                tracing::error!(
                    topic = %partition.name.topic, partition = %partition.name, %error,
                    "a coordinator's log cannot be read"
                );
                ErrorCode::KafkaStorageError
            })
        })
    }

    fn own_end_after_crash(&self) -> Option<Offset> {
        // What a member lost in a crash is on other replicas: its own log ends say nothing about committed offsets.
        if self.shard.upgrade()?.is_member() {
            return None;
        }
        let name = self.partition.upgrade()?.name.clone();
        self.end_after_crash(&name).map(|(_, end)| end)
    }

    fn end_after_crash(&self, partition: &TopicPartition) -> Option<(Uuid, Offset)> {
        self.shard.upgrade()?.shared.log_dirs.end_after_crash(partition)
    }
}
