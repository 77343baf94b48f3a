//! Reads what each restored log needs besides its manifests. A damaged object costs only its own segment.

use super::bucket::{Requests, TopicSegments};
use super::partition::{CatalogStart, LastIndexes, RemoteLog, last_candidates, last_segment};
use super::plan::Plan;
use corelog_base::{LeaderEpoch, Offset, TopicIdPartition};
use corelog_log::format::snapshot;
use corelog_remote_storage::catalog::BrokerCatalog;
use corelog_remote_storage::{ErrorKind, IndexType, RemoteStorage, SegmentMetadata, StorageError};
use std::collections::BTreeMap;

/// The bytes may have been changed on their way, and a segment that is skipped stays lost.
const READS_MAX: usize = 3;

/// Any other error may pass, so it ends the restore.
fn is_damage(error: &StorageError) -> bool {
    matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound)
}

async fn read_indexes(storage: &RemoteStorage, of: &SegmentMetadata) -> Result<LastIndexes, StorageError> {
    let read = |index| storage.read_index(of.segment.clone(), index);
    LastIndexes::decode(&read(IndexType::LeaderEpoch).await?, &read(IndexType::ProducerSnapshot).await?)
}

impl Plan {
    pub(super) async fn add_logs(
        &mut self,
        storage: &RemoteStorage,
        chosen: BTreeMap<String, TopicSegments>,
        catalog: &BrokerCatalog,
        is_catalog_chosen: bool,
    ) -> Result<(), String> {
        let partitions: Vec<_> = chosen.into_values().flat_map(BTreeMap::into_values).collect();
        let last: Vec<_> = partitions.iter().filter_map(|all| Some(last_segment(all)?.segment.clone())).collect();
        let mut histories = Requests::new(&last, |segment| storage.read_index(segment.clone(), IndexType::LeaderEpoch));
        let mut snapshots =
            Requests::new(&last, |segment| storage.read_index(segment.clone(), IndexType::ProducerSnapshot));
        for segments in partitions {
            let Some(((last, history), (_, snapshot))) = histories.next().await.zip(snapshots.next().await) else {
                break;
            };
            let (starts, index) =
                (catalog.log_starts.get(&last.partition.topic_id.to_string()), last.partition.partition);
            let offset = Offset(starts.and_then(|starts| starts.get(&index)).copied().unwrap_or(0));
            let log_start = CatalogStart { offset, is_chosen: is_catalog_chosen, is_known: self.source.is_some() };
            for (end, _) in last_candidates(&segments).iter().filter(|(_, it)| it.segment.id != last.id) {
                self.notes.push(format!(
                    "{}-{index} also has a history up to offset {}, which was uploaded earlier. It stays in the bucket.",
                    last.topic, end.offset
                ));
            }
            let indexes = history.and_then(|history| LastIndexes::decode(&history, &snapshot?));
            let mut log =
                self.build_log(storage, segments, indexes, log_start).await.map_err(|error| error.to_string())?;
            self.reopen_holes_after_transactions(storage, &mut log).await.map_err(|error| error.to_string())?;
            if let Some(topic) = self.topics.get_mut(&*last.topic) {
                topic.logs.insert(index, log);
            }
        }
        // Retention has taken all segments of these, but their offsets must not be used again.
        for topic in self.topics.values_mut().filter(|topic| topic.is_tiered()) {
            let id = topic.id.to_string();
            let starts = catalog.log_starts.get(&id).into_iter().flatten();
            for (index, start) in starts.filter(|(index, start)| **start > 0 && (0..topic.partitions).contains(index)) {
                let epoch = catalog.leader_epochs.get(&id).and_then(|epochs| epochs.get(index)).copied().unwrap_or(0);
                topic.logs.entry(*index).or_insert_with(|| RemoteLog::empty(Offset(*start), LeaderEpoch(epoch)));
            }
        }
        Ok(())
    }

    /// `indexes` are those of the last segment. Where they are damaged, the segment before it takes its place.
    async fn build_log(
        &mut self,
        storage: &RemoteStorage,
        mut segments: Vec<SegmentMetadata>,
        mut indexes: Result<LastIndexes, StorageError>,
        log_start: CatalogStart,
    ) -> Result<RemoteLog, StorageError> {
        let mut damaged = Vec::new();
        loop {
            for _ in 1..READS_MAX {
                if let Some(last) = last_segment(&segments).filter(|_| indexes.as_ref().is_err_and(is_damage)) {
                    indexes = read_indexes(storage, last).await;
                }
            }
            let error = match indexes {
                Err(error) if is_damage(&error) => error,
                intact => return Ok(RemoteLog::new(segments, Some(intact?), &damaged, log_start)),
            };
            let id = last_segment(&segments).map(|last| last.segment.id);
            damaged.extend(segments.extract_if(.., |it| Some(it.segment.id) == id));
            self.notes.extend(damaged.last().map(|last| format!("Skipped {}: {error}", last.segment)));
            let Some(last) = last_segment(&segments) else {
                return Ok(RemoteLog::new(segments, None, &damaged, log_start));
            };
            indexes = read_indexes(storage, last).await;
        }
    }

    /// An abort is on record only in the segment of its marker. Only at a gap does a broker know that the marker may be lost.
    async fn reopen_holes_after_transactions(
        &mut self,
        storage: &RemoteStorage,
        log: &mut RemoteLog,
    ) -> Result<(), StorageError> {
        for hole in log.holes.iter().filter(|hole| hole.end < log.end) {
            let Some(before) = log.segments.iter_mut().find(|it| it.end_offset.plus(1) == hole.end) else { continue };
            let producers = match storage.read_index(before.segment.clone(), IndexType::ProducerSnapshot).await {
                Err(error) if !is_damage(&error) => return Err(error),
                read => read.ok().and_then(|bytes| snapshot::entries(&bytes)),
            };
            if producers.is_none_or(|producers| producers.iter().any(|(_, it)| it.txn_first_offset.is_some())) {
                before.end_offset = hole.start.plus(-1);
                before.leader_epochs.retain(|(_, start)| *start < hole.start);
                self.notes.push(format!(
                    "Transactions of {}-{} that were open at offset {} count as aborted until the missing segments are put back.",
                    before.segment.topic, before.segment.partition.partition, hole.start
                ));
            }
        }
        Ok(())
    }

    /// The segments that lack an object, and are outside of what comes back.
    pub(super) fn note_incomplete(&mut self, incomplete: &BTreeMap<TopicIdPartition, Vec<Offset>>) {
        let by_id: BTreeMap<_, _> = self.topics.iter().map(|(name, topic)| (topic.id, (name, topic))).collect();
        for (id, starts) in incomplete {
            let Some((name, topic)) = by_id.get(&id.topic_id) else { continue };
            let restored = topic.logs.get(&id.partition).map_or(Offset::ZERO..Offset::ZERO, |log| log.start..log.end);
            let mut starts =
                Vec::from_iter(starts.iter().filter(|start| !restored.contains(start)).map(Offset::to_string));
            starts.dedup();
            if !starts.is_empty() {
                let (index, starts) = (id.partition, starts.join(", "));
                self.notes
                    .push(format!("Skipped the segments of {name}-{index} that lack an object, at offsets {starts}."));
            }
        }
    }
}
