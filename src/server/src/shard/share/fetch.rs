//! A share fetch on the owner: the log is read, records are acquired, the bytes leave from the file
//! (`DelayedShareFetch`, `ShareFetchUtils`).

use super::batches::{Placed, aborted_batches, batches_in, batches_in_memory};
use super::queue::{Queue, Turn};
use super::session::SessionId;
use super::{Shard, ShareError, share_settings};
use crate::partition::{Fetched, Partition, ReadAsk, Reader, Watch};
use crate::shard::remote::{ReadLimits, read_remote};
use bytes::Bytes;
use corelog_base::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use corelog_config::ShareGroupSettings;
use corelog_coordinator::share::Key;
use corelog_coordinator::share_partition::{AcquireAsk, AcquireMode, Acquired, Limits, LogBatch};
use corelog_log::FileRange;
use corelog_ring::clock;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A share fetch takes few of the records that it reads, so it asks the remote tier for no more than this.
const REMOTE_READ_BYTES_MAX: u32 = 1 << 20;

/// Who fetches, and how.
#[derive(Clone, Debug)]
pub struct ShareAsk {
    /// The group.
    pub group: Arc<str>,
    /// The member.
    pub member: Arc<str>,
    /// Its session.
    pub session: SessionId,
    /// How exactly the number of records is kept.
    pub mode: AcquireMode,
    /// Records per acknowledgement, at least.
    pub batch_size: i64,
}

/// What is left of a fetch's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareBudget {
    /// Records.
    pub records: i64,
    /// Bytes; the first batch may be larger.
    pub bytes: u32,
}

/// What a share consumer is told of one partition.
#[derive(Clone, Debug, Default)]
pub struct ShareFetched {
    /// Why nothing was acquired, where that is an error.
    pub error: Option<ShareError>,
    /// The bytes of the batches that hold the acquired records.
    pub records: Option<FileRange>,
    /// Instead of `records`, where they are from the remote tier.
    pub remote: Bytes,
    /// What was acquired.
    pub acquired: Vec<Acquired>,
}

impl ShareFetched {
    /// Nothing acquired, because of `error`.
    pub fn failed(error: impl Into<ShareError>) -> Self {
        Self { error: Some(error.into()), ..Self::default() }
    }

    /// Bytes of records.
    pub fn bytes(&self) -> u32 {
        self.records.as_ref().map_or(self.remote.len() as u32, |range| range.len)
    }

    /// True where the answer need not wait.
    pub fn is_something(&self) -> bool {
        self.error.is_some() || !self.acquired.is_empty()
    }
}

/// The group's numbers as share partitions take them.
pub fn limits(settings: &ShareGroupSettings) -> Limits {
    Limits {
        delivery_count_max: i16::try_from(settings.delivery_count_limit).unwrap_or(i16::MAX),
        record_locks_max: i64::from(settings.partition_max_record_locks),
        lock_duration: Duration::from_millis(u64::try_from(settings.record_lock_duration_ms).unwrap_or(0)),
        renews: settings.renew_enabled,
        has_dead_letters: settings.dead_letter_topic.is_some(),
    }
}

/// One round over partitions of this core, in order, within `budget`; what is left of it comes back. `watch` is told
/// when another round may find more.
pub async fn share_fetch(
    shard: Rc<Shard>,
    ask: ShareAsk,
    items: Vec<(usize, TopicIdPartition)>,
    mut budget: ShareBudget,
    watch: Option<Rc<Watch>>,
) -> (Vec<(usize, ShareFetched)>, ShareBudget) {
    let settings = share_settings(&shard, &ask.group);
    // What is here when the call comes does not change its core before it is answered.
    let _here: Vec<_> = items.iter().filter_map(|(_, id)| shard.partition(id)).collect();
    let mut answers = Vec::new();
    let changed = watch.as_ref().filter(|watch| watch.was_read()).map(|watch| watch.take_changed());
    for (slot, id) in items {
        // In later rounds only what changed is looked at.
        if changed.as_ref().is_some_and(|changed| !changed.contains(&slot)) {
            continue;
        }
        if budget.records <= 0 || budget.bytes == 0 {
            break;
        }
        let fetched = fetch_partition(&shard, &ask, &settings, id, budget, watch.as_ref(), slot).await;
        let fetched = fetched.unwrap_or_else(ShareFetched::failed);
        budget.records -= fetched.acquired.iter().map(Acquired::count).sum::<i64>();
        budget.bytes = budget.bytes.saturating_sub(fetched.bytes());
        if fetched.is_something() {
            answers.push((slot, fetched));
        }
    }
    if let Some(watch) = &watch {
        watch.set_read();
    }
    (answers, budget)
}

async fn fetch_partition(
    shard: &Rc<Shard>,
    ask: &ShareAsk,
    settings: &ShareGroupSettings,
    id: TopicIdPartition,
    budget: ShareBudget,
    watch: Option<&Rc<Watch>>,
    slot: usize,
) -> Result<ShareFetched, ShareError> {
    let Some((queue, partition, _turn)) = take_turn(shard, ask, id, watch, slot)? else {
        return Ok(ShareFetched::default());
    };
    let mut before = None;
    loop {
        let from = next_to_read(&queue, &partition, settings);
        // What was read and is for nobody (aborted, not in the log) is passed over.
        let Some(from) = from.filter(|from| before.is_none_or(|before| *from > before)) else {
            return Ok(ShareFetched::default());
        };
        before = Some(from);
        let fetched = read(shard, &partition, settings, from, budget.bytes).await;
        let empty = fetched.is_empty();
        let acquired = match fetched.error {
            ErrorCode::None => acquire(ask, &queue, &partition, from, budget, fetched).await?,
            // The log was shortened meanwhile: the next round looks at its new start.
            ErrorCode::OffsetOutOfRange => ShareFetched::default(),
            // A new leader's high watermark has not reached the start offset yet.
            ErrorCode::OffsetNotAvailable => ShareFetched::default(),
            error => return Err(error.into()),
        };
        if empty || acquired.is_something() {
            return Ok(acquired);
        }
    }
}

type QueueTurn = (Rc<Queue>, Rc<Partition>, Turn);

/// Joins the group's queue of a partition, and registers `watch`. `None` while another fetch reads for that queue.
pub(super) fn take_turn(
    shard: &Rc<Shard>,
    ask: &ShareAsk,
    id: TopicIdPartition,
    watch: Option<&Rc<Watch>>,
    slot: usize,
) -> Result<Option<QueueTurn>, ShareError> {
    let (queue, partition) = shard.share_queues.get_or_begin(shard, &Key::new(&ask.group, id))?;
    queue.join(&ask.member, ask.session);
    if let Some(watch) = watch {
        queue.watches.add_once(watch, slot);
        partition.watches.add_once(watch, slot);
    }
    if let Some(error) = queue.ended() {
        shard.share_queues.end(&queue, error);
        return Err(error.into());
    }
    let turn = queue.take_turn();
    if let (None, Some(watch)) = (&turn, watch) {
        queue.turned_away.add_once(watch, slot);
    }
    Ok(turn.map(|turn| (queue, partition, turn)))
}

/// Where the log is to be read, unless nothing could be acquired.
pub(super) fn next_to_read(queue: &Queue, partition: &Partition, settings: &ShareGroupSettings) -> Option<Offset> {
    let start = partition.start_offset();
    let from = queue.with(|share| {
        share.set_limits(limits(settings));
        share.log_start_moved(start);
        share.can_acquire().then(|| share.next_fetch_offset())
    });
    from.flatten()
}

pub(super) async fn read(
    shard: &Rc<Shard>,
    partition: &Rc<Partition>,
    settings: &ShareGroupSettings,
    offset: Offset,
    max_bytes: u32,
) -> Fetched {
    let reader = if settings.read_committed { Reader::CommittedConsumer } else { Reader::Consumer };
    let unknown = LeaderEpoch::UNKNOWN;
    let ask = ReadAsk { offset, max_bytes, current_leader_epoch: unknown, last_fetched_epoch: unknown, reader };
    let mut fetched = partition.read(ask.clone(), true).await;
    if fetched.is_moved() {
        let ask = ReadAsk { max_bytes: max_bytes.min(REMOTE_READ_BYTES_MAX), ..ask };
        let limits = ReadLimits { at_least_one: true, or_follower: false, pending_bytes_left: &mut { max_bytes } };
        fetched = Box::pin(read_remote(shard, partition, ask, fetched, limits)).await;
    }
    shard.maintenance.open_files.track(&shard.shared, partition);
    fetched
}

async fn acquire(
    ask: &ShareAsk,
    queue: &Rc<Queue>,
    partition: &Partition,
    from: Offset,
    budget: ShareBudget,
    fetched: Fetched,
) -> Result<ShareFetched, ShareError> {
    if fetched.is_empty() {
        return Ok(ShareFetched::default());
    }
    // Between `from` and what is new there may be records that others hold.
    let Some(new_from) = queue.with(|share| share.end_offset()) else { return Ok(ShareFetched::default()) };
    let (upto, remote) = (from.max(new_from).plus(budget.records), fetched.remote.unwrap_or_default());
    let placed = match &fetched.records {
        Some(range) => batches_in(range, upto).await,
        None => Ok(batches_in_memory(&remote, upto)),
    };
    let placed = placed.map_err(|error| {
        tracing::error!(
            topic = %partition.name.topic, partition = %partition.name, %error,
            "share fetch failed: cannot read a segment"
        );
        ErrorCode::KafkaStorageError
    })?;
    let aborted = aborted_batches(&placed, fetched.aborted.as_deref().unwrap_or_default());
    let batches: Vec<LogBatch> = placed.iter().map(|placed| placed.batch).collect();
    let now = clock::now().mono;
    if !queue.is_user(&ask.member, ask.session) {
        // The session ended while the log was read: nobody would release what it acquired now.
        return Ok(ShareFetched::default());
    }
    let acquired = queue.with(|share| {
        let ask = AcquireAsk {
            member: &ask.member,
            mode: ask.mode,
            batch_size: ask.batch_size,
            records_max: budget.records,
            fetch_offset: from,
            batches: &batches,
            aborted: &aborted,
        };
        share.acquire(ask, now)
    });
    let acquired = acquired.unwrap_or_default();
    let mut answer = ShareFetched::default();
    match (around(&placed, &acquired), fetched.records) {
        (None, _) => {}
        (Some((at, len)), Some(range)) => {
            answer.records = Some(FileRange::new(range.file, range.position + u64::from(at), len))
        }
        (Some((at, len)), None) => answer.remote = remote.slice(at as usize..(at + len) as usize),
    }
    Ok(ShareFetched { acquired, ..answer })
}

/// Position and length of the batches from the first acquired record to the last.
fn around(placed: &[Placed], acquired: &[Acquired]) -> Option<(u32, u32)> {
    let (first, last) = (acquired.first()?.first, acquired.last()?.last);
    let begin = placed.iter().find(|p| p.batch.last >= first)?.at;
    let end = placed.iter().rev().find(|p| p.batch.base <= last)?.end;
    Some((begin, end.checked_sub(begin)?))
}
