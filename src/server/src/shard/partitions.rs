//! The partitions of this core, as handlers reach them.

use super::replication::admission;
use super::{Produces, Shard, registry};
use crate::partition::{AppendAsk, AppendOutcome, Appending, CheckStep, Partition, prefetch_all};
use bytes::Bytes;
use corelog_base::{ErrorCode, Instant, Now, TopicIdPartition};
use corelog_log::{Access, AppendOrigin, Verification};
use corelog_record::BatchHeader;
use corelog_ring::runtime;
use std::rc::Rc;

/// Prepares the use of these partitions: see [`corelog_ring::prefetch`].
pub fn prefetch_partitions(shard: &Shard, ids: impl Iterator<Item = (TopicIdPartition, Access)>) {
    let partitions = shard.replicas.open();
    prefetch_all(ids.filter_map(|(id, access)| Some((partitions.get(&id)?, access))));
}

/// Whether the log already has this batch. A temporary error must not refuse such a retry: the producer's next batches
/// could push it out of the five that the log remembers, and the producer would then write it again under a new epoch.
fn is_retry(partition: &Partition, header: Option<BatchHeader>) -> bool {
    header.is_some_and(|header| partition.with_log(|log| log.producers().is_repeat(&header)))
}

impl Shard {
    /// The partition when this core owns it and has it open.
    pub fn partition(&self, id: &TopicIdPartition) -> Option<Rc<Partition>> {
        self.replicas.open().get(id).cloned()
    }

    /// The error for a partition that is not open here: its disk failed, it is being opened or
    /// deleted, or it does not exist.
    pub fn why_absent(&self, id: &TopicIdPartition) -> ErrorCode {
        if self.replicas.is_offline(id) {
            ErrorCode::KafkaStorageError
        } else if self.image().partition(id).is_some() {
            ErrorCode::NotLeaderOrFollower
        } else {
            ErrorCode::UnknownTopicOrPartition
        }
    }

    /// The ordered step of a client's produce.
    pub fn append(self: &Rc<Self>, id: &TopicIdPartition, mut ask: AppendAsk, now: Now) -> Appending {
        let header = BatchHeader::of(&ask.records).copied();
        let refuse = |error| {
            admission::note_outcome(self, id, header, error, now.mono);
            Appending::failed(AppendOutcome::failed(error))
        };
        let Some(partition) = self.partition(id) else { return refuse(self.why_absent(id)) };
        if self.is_member() && partition.may_overtake_first_batch(&ask.records, now.mono) {
            return refuse(ErrorCode::NotLeaderOrFollower);
        }
        // A batch that is queued is checked when its turn comes.
        if !partition.has_queued_appends()
            && let Some(refused) = admission::refusal(self, &partition, header, now.mono)
        {
            return refused;
        }
        if !partition.charge_backlog(&mut ask.records, self.shared.log_dirs.dirs())
            && partition.may_refuse_for_backlog(&ask, now.mono)
            && partition.leads().is_some()
            && !is_retry(&partition, header)
        {
            let name = &partition.name;
            tracing::warn!(topic = %name.topic, partition = %name, "refusing writes: the log dir's backlog is full");
            return refuse(ErrorCode::KafkaStorageError);
        }
        let bytes = ask.records.len();
        self.placement.meter.record(&partition, bytes);
        let appending = partition.append(ask, now);
        if !appending.is_accepted() && !appending.is_queued() {
            admission::note_outcome(self, id, header, appending.error(), now.mono);
        }
        self.note_append(&partition, &appending, bytes);
        if partition.take_check_due() {
            runtime::spawn(self.clone().check_in_order(partition)).detach();
        }
        appending
    }

    fn note_append(&self, partition: &Rc<Partition>, appending: &Appending, bytes: usize) {
        let stats = &self.stats;
        if appending.is_accepted() {
            stats.batches_appended.set(stats.batches_appended.get() + 1);
            self.maintenance.flusher.mark_dirty(partition);
        } else if appending.is_queued() || appending.is_unsure() {
            // Counted when it has had its turn, or the transaction's coordinator has been asked.
            return;
        } else {
            if partition.with_log(|log| log.is_inconsistent()) {
                // The flusher takes it offline.
                self.maintenance.flusher.mark_dirty(partition);
            }
            stats.produces_failed.set(stats.produces_failed.get() + 1);
            stats.produced.count(partition.id.topic_id, Produces { failed: 1, ..Produces::default() });
        }
        self.count_append(partition, appending, bytes);
    }

    fn count_append(&self, partition: &Partition, appending: &Appending, bytes: usize) {
        let bytes = if appending.is_accepted() { bytes as u64 } else { 0 };
        let records = partition.counts.produced(bytes, partition.end_offset());
        self.stats.produces.set(self.stats.produces.get() + 1);
        self.stats.bytes_in.set(self.stats.bytes_in.get() + bytes);
        self.stats.records_in.set(self.stats.records_in.get() + records);
    }

    /// Goes through the appends of a partition that wait for a check: those that take long are checked on the blocking
    /// pool, one after the other.
    async fn check_in_order(self: Rc<Self>, partition: Rc<Partition>) {
        while let Some(mut queued) = partition.next_queued() {
            let header = queued.header();
            if let Some(refused) = admission::refusal_after_handover(&self, &partition, header).await {
                queued.tell(refused);
                continue;
            }
            let step = partition.check_queued(&mut queued, self.now()).await;
            let was_checked_here = matches!(step, CheckStep::Done(_));
            let appending = match step {
                CheckStep::Done(appending) => appending,
                CheckStep::Checked(checked) => {
                    let refusal = match &checked {
                        Ok(checked) if !is_retry(&partition, header) => {
                            registry::refusal(&self, &partition, checked, queued.deadline()).await
                        }
                        _ => None,
                    };
                    refusal.map_or_else(|| partition.finish_check(&queued, checked, self.now()), Appending::failed)
                }
            };
            admission::note_outcome(&self, &partition.id, header, appending.error(), self.now().mono);
            self.note_append(&partition, &appending, queued.bytes());
            queued.tell(appending);
            if was_checked_here {
                runtime::yield_now().await;
            }
        }
    }

    /// The ordered step of a coordinator's append; finished when it is committed.
    pub fn append_internal(
        self: &Rc<Self>,
        id: &TopicIdPartition,
        batch: Bytes,
        terms: (AppendOrigin, Verification),
        deadline: Instant,
    ) -> Appending {
        let Some(partition) = self.partition(id) else {
            return Appending::failed(AppendOutcome::failed(self.why_absent(id)));
        };
        let bytes = batch.len();
        self.placement.meter.record(&partition, bytes);
        let appending = partition.append_internal(batch, terms, deadline, self.now());
        self.count_append(&partition, &appending, bytes);
        if appending.is_accepted() {
            self.maintenance.flusher.mark_dirty(&partition);
        }
        appending
    }

    /// How many partitions of this core are on a failed directory.
    pub fn offline_partitions(&self) -> usize {
        self.replicas.offline_count()
    }

    /// Partitions open on this core.
    pub fn open_partitions(&self) -> Vec<Rc<Partition>> {
        self.replicas.open().values().cloned().collect()
    }
}
