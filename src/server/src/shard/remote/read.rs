//! Fetches from the remote tier, on the core that owns the partition.
//!
//! A fetch never awaits the store, so its other partitions are not held up. It starts a task and gets no records. The task
//! leaves its result here and wakes the partition's watches, and the same fetch or the client's next one takes it.

use super::aborted::aborted_transactions;
use super::{ReadFailure, RemoteLogs, skip_gap, with_lineage};
use crate::partition::{ConsumerAsk, Fetched, Partition, ReadAsk, Reader};
use crate::shard::Shard;
use bytes::Bytes;
use corelog_base::local::{Sender, oneshot};
use corelog_base::{ErrorCode, Offset, TopicIdPartition};
use corelog_cluster::peer::before;
use corelog_remote_storage::{ErrorKind, ListedSegment, READ_AHEAD_SEGMENTS, ReadRequest, catalog};
use corelog_ring::{clock, runtime};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// One read returns at most so much, apart from a larger first batch, and is charged at least the next.
const READ_BYTES_MAX: u32 = 8 << 20;
const CHARGE_BYTES_MIN: usize = 16 << 10;
/// Remote records in memory get this part of the memory for requests, within the next bounds.
const BUDGET_PART: usize = 4;
const BUDGET_BYTES: (usize, usize) = (16 << 20, 1 << 30);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A result that no fetch takes is dropped after this time.
const RESULT_KEPT_FOR: Duration = Duration::from_secs(5);
/// Clients fetch again at once after an error, so a failure is told only after this time.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);
pub(super) const BUSY_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    id: TopicIdPartition,
    offset: Offset,
    is_committed: bool,
    truncations: u64,
}

#[derive(Clone)]
enum Outcome {
    Records(Bytes, Vec<(i64, i64)>),
    /// The remote tier has no record from the fetch offset to this one, as after compaction.
    SkipTo(Offset),
    Failed(ErrorCode),
}

/// The reads of one core: `None` while they run. Dropping the sender ends the task that would drop the result.
#[derive(Default)]
pub(super) struct Reads(RefCell<BTreeMap<Key, Option<Finished>>>);

type Finished = (Outcome, Sender<()>);

/// What a fetch allows for one of its partitions.
pub struct ReadLimits<'a> {
    /// The first batch is returned whatever its size.
    pub at_least_one: bool,
    /// A follower may serve it.
    pub or_follower: bool,
    /// The bytes that further reads of this fetch may ask for. Local partitions do not depend on it.
    pub pending_bytes_left: &'a mut u32,
}

/// Completes `told`, the OFFSET_MOVED_TO_TIERED_STORAGE that the partition has answered to a consumer's `ask`.
pub async fn read_remote(
    shard: &Rc<Shard>,
    partition: &Partition,
    ask: ReadAsk,
    told: Fetched,
    limits: ReadLimits<'_>,
) -> Fetched {
    let Some(logs) = shard.shared.remote_logs.get() else { return Fetched::failed(ErrorCode::KafkaStorageError) };
    let (reads, is_committed) = (&shard.remote.reads.0, ask.reader == Reader::CommittedConsumer);
    let key = Key { id: partition.id, offset: ask.offset, is_committed, truncations: partition.truncations() };
    let told = Fetched { error: ErrorCode::None, ..told };
    let known = reads.borrow().get(&key).map(|read| read.as_ref().map(|(outcome, _)| outcome.clone()));
    let Some(Some(outcome)) = known else {
        if known.is_none() && (*limits.pending_bytes_left > 0 || limits.at_least_one && ask.max_bytes == 0) {
            let upto = Offset(if is_committed { told.last_stable_offset } else { told.high_watermark });
            start(shard, logs, key, ask.max_bytes.min(READ_BYTES_MAX), upto);
        }
        *limits.pending_bytes_left = limits.pending_bytes_left.saturating_sub(ask.max_bytes.min(READ_BYTES_MAX));
        return Fetched { remote: Some(Box::default()), ..told };
    };
    let fetched = match outcome {
        Outcome::Failed(error) => Fetched::failed(error),
        Outcome::Records(records, aborted) => {
            let mut fetched =
                Fetched { remote: Some(Box::new(records)), aborted: is_committed.then_some(aborted), ..told };
            fetched.limit_remote(ask.max_bytes, limits.at_least_one);
            if fetched.is_empty() {
                // The result stays for a fetch that has room for it.
                return Fetched { remote: None, ..fetched };
            }
            fetched
        }
        Outcome::SkipTo(offset) => {
            let ask = ConsumerAsk { read: ReadAsk { offset, ..ask }, or_follower: limits.or_follower, same_rack: None };
            Some(partition.read_for_consumer(ask, limits.at_least_one).await)
                .filter(|it| !it.is_moved())
                .unwrap_or(told)
        }
    };
    // Another fetch may have taken the result, and a third have started a read, while this one read locally.
    if reads.borrow().get(&key).is_some_and(Option::is_some) {
        reads.borrow_mut().remove(&key);
    }
    fetched
}

/// Starts nothing while the memory for remote records is used up. The client fetches again.
fn start(shard: &Rc<Shard>, logs: &Arc<RemoteLogs>, key: Key, max_bytes: u32, upto: Offset) {
    let budget = (shard.shared.request_budget.usage().limit_bytes / BUDGET_PART).clamp(BUDGET_BYTES.0, BUDGET_BYTES.1);
    if logs.read_bytes.load(Ordering::Relaxed) >= budget {
        return;
    }
    let reserved = Charge::new(&logs.read_bytes, max_bytes as usize);
    shard.remote.reads.0.borrow_mut().insert(key, None);
    let read = Read { shard: shard.clone(), logs: logs.clone(), key, max_bytes, upto };
    runtime::spawn(read.run(reserved)).detach();
}

/// Counts against the memory for remote records until it is dropped.
struct Charge(Arc<AtomicUsize>, usize);

impl Charge {
    fn new(used: &Arc<AtomicUsize>, bytes: usize) -> Self {
        let bytes = bytes.max(CHARGE_BYTES_MIN);
        used.fetch_add(bytes, Ordering::Relaxed);
        Self(used.clone(), bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// Records that stay charged until their response is sent.
struct Charged {
    records: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.records
    }
}

struct Read {
    shard: Rc<Shard>,
    logs: Arc<RemoteLogs>,
    key: Key,
    max_bytes: u32,
    /// The high watermark or the last stable offset.
    upto: Offset,
}

impl Read {
    async fn run(self, reserved: Charge) {
        let (reads, key) = (&self.shard.remote.reads.0, self.key);
        let allowed = self.logs.fetch_quota.until_allowed(|| self.shard.live().remote_log.fetch_rate);
        if before(clock::mono().plus(READ_TIMEOUT), allowed).await.is_some() {
            let outcome = self.outcome().await;
            drop(reserved);
            let (taken, until_taken) = oneshot();
            reads.borrow_mut().insert(key, Some((outcome, taken)));
            self.shard.partition(&key.id).inspect(|partition| partition.watches.fire());
            if before(clock::mono().plus(RESULT_KEPT_FOR), until_taken).await.is_some() {
                return;
            }
        }
        reads.borrow_mut().remove(&key);
    }

    async fn outcome(&self) -> Outcome {
        let (status, id) = (&self.logs.status, self.key.id);
        let (began, place) = (clock::mono(), (id, self.key.offset));
        let read = before(began.plus(READ_TIMEOUT), self.download()).await.unwrap_or(Err(ReadFailure::TimedOut));
        status.note_read(place, clock::mono().since(began), read.is_ok());
        let bytes = if let Ok(Outcome::Records(records, _)) = &read { records.len() as u64 } else { 0 };
        self.logs.fetch_quota.charge(bytes, self.shard.live().remote_log.fetch_rate);
        status.count(id.topic_id, |counts| {
            counts.fetches += 1;
            counts.fetch_errors += u64::from(read.is_err());
            counts.fetched_bytes += bytes;
        });
        let failure = match read {
            Ok(outcome) => return outcome,
            Err(failure) => failure,
        };
        // Retention may have deleted the segment meanwhile.
        let partition = self.shard.partition(&id).filter(|partition| partition.start_offset() <= self.key.offset);
        if let Some(name) =
            partition.map(|it| it.name.clone()).filter(|_| failure.code() == ErrorCode::KafkaStorageError)
        {
            tracing::warn!(topic = %name.topic, partition = %name, error = %failure, "cannot read from the remote tier");
            status.set_read_error(place, format!("cannot read offset {} of {name}: {failure}", self.key.offset));
        }
        runtime::sleep(FAILURE_PAUSE).await;
        Outcome::Failed(failure.code())
    }

    async fn download(&self) -> Result<Outcome, ReadFailure> {
        let mut offset = self.key.offset;
        loop {
            offset = skip_gap(&self.shard, &self.logs, self.key.id, offset)?;
            let Some(request) = self.request(offset)? else { return Ok(Outcome::SkipTo(offset)) };
            let (segment, topic, end) = (request.segment.id, request.segment.topic.clone(), request.end_offset);
            let batches = match self.logs.storage.read_batches(request).await {
                Err(error) if error.kind == ErrorKind::Busy => {
                    runtime::sleep(BUSY_PAUSE).await;
                    continue;
                }
                Err(error) if error.kind == ErrorKind::NotFound && self.may_skip_missing(&topic, offset).await => {
                    offset = end;
                    continue;
                }
                read => read.inspect_err(|error| self.logs.unreadable.note(segment, error))?,
            };
            if batches.records.is_empty() {
                offset = end;
                continue;
            }
            let aborted = match self.key.is_committed && has_transactions(&batches.records) {
                true => aborted_transactions(&self.shard, &self.logs, self.key.id, offset..batches.next_offset).await?,
                false => Vec::new(),
            };
            let charge = Charge::new(&self.logs.read_bytes, batches.records.len());
            return Ok(Outcome::Records(
                Bytes::from_owner(Charged { records: batches.records, _charge: charge }),
                aborted,
            ));
        }
    }

    /// Whether `offset` lies before the store's first segment, in a read-only copy or after a recovery. Another history may have
    /// deleted it. A store without a catalog may be the wrong one.
    async fn may_skip_missing(&self, topic: &str, offset: Offset) -> bool {
        let (storage, id, is_copy) = (&self.logs.storage, self.key.id, self.logs.ownership.is_copy());
        let is_inherited = self.shard.partition(&id).and_then(|it| it.inherited_end()).is_some_and(|end| offset < end);
        let starts_later = |listed: Vec<ListedSegment>| listed.iter().all(|it| it.segment.start_offset > offset);
        let skips = (is_copy || is_inherited)
            && storage.list_segments(topic, id).await.is_ok_and(starts_later)
            && catalog::list(storage).await.is_ok_and(|series| !series.is_empty());
        if skips && !is_copy {
            let problem = format!(
                "consumers skip the first segments of {topic}-{}, which the object store lacks. Put them back, or give them up \
                 with DeleteRecords",
                id.partition
            );
            tracing::warn!(%topic, "{problem}");
            self.logs.status.set_read_error((id, Offset(-1)), problem);
        }
        skips
    }

    /// `None` where `offset` is not to be read from the remote tier.
    fn request(&self, offset: Offset) -> Result<Option<ReadRequest>, ReadFailure> {
        with_lineage(&self.shard, &self.logs, self.key.id, |log, lineage| {
            if !log.is_remote(offset) || offset >= self.upto {
                return Ok(None);
            }
            let mut chain = lineage.chain(offset).take_while(|span| log.is_remote(span.from));
            let first = self.logs.unreadable.avoid(lineage, chain.next().ok_or(ReadFailure::NoSegment(offset))?);
            Ok(Some(ReadRequest {
                segment: lineage.segments.locate(first.segment),
                offset,
                max_bytes: self.max_bytes as usize,
                min_one_batch: true,
                end_offset: first.end.min(self.upto),
                following: chain.take(READ_AHEAD_SEGMENTS).map(|span| lineage.segments.locate(span.segment)).collect(),
            }))
        })?
    }
}

/// Batches after one in an old message format are not looked at, and may be transactional.
fn has_transactions(records: &[u8]) -> bool {
    corelog_record::batches(records).any(|batch| batch.map_or(true, |batch| batch.header().is_transactional()))
}
