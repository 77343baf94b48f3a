//! A list of a topic's records, newest first, which may be filtered.
//!
//! A search advances only during an HTTP request, for a fraction of a second. So it stops when its page stops asking,
//! and the user's ACLs are checked all along.

use super::page::unreadable;
use super::scan::{Match, Merge, Scan, Step};
use super::{Columns, Filter, Page, RECORDS_PER_PAGE, Reader, Schemas};
use crate::admin::console::partitions::{EARLIEST, LATEST, offsets_at};
use crate::admin::console::{Caller, Error, Result};
use crate::http_server::NoMemory;
use corelog_base::local::Lock;
use corelog_base::state_budget::Charge;
use corelog_base::{Instant, Uuid};
use corelog_metadata::image::TopicImage;
use corelog_ring::{clock, runtime};
use http::StatusCode;
use serde_json::{Value, json};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const PARTITIONS_MAX: usize = 10_000;
/// How long one request searches.
const SLICE: Duration = Duration::from_millis(250);
/// Together they outlast the election of a new leader.
const RETRIES_MAX: u32 = 30;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long one request waits for the user's quota, to read the matches that it shows.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(10);
const WARNINGS_MAX: usize = 10;
/// Up to so many offsets after the end of a time range are searched with it, because timestamps can be out of order.
const LATER_OFFSETS_MAX: u64 = 100_000;
/// An estimate for the largest filter and columns that fit a request, and the warnings.
const QUERY_BYTES: usize = 128 << 10;

type Ranges = Vec<(i32, Range<i64>)>;

/// What all filtered searches of a node share: they read one after the other, at a limited rate.
pub struct Pace {
    turn: Lock,
    bytes_per_second: u64,
    next_read: Cell<Instant>,
}

impl Pace {
    pub fn new(bytes_per_second: u64) -> Self {
        Self { turn: Lock::default(), bytes_per_second: bytes_per_second.max(1), next_read: Cell::default() }
    }

    /// A search may make up for the time between two of its requests, but for no longer pause.
    fn charge(&self, bytes: usize, now: Instant) {
        let earliest = Instant(now.0.saturating_sub(SLICE.as_nanos() as u64));
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        self.next_read.set(self.next_read.get().max(earliest).plus(cost));
    }
}

pub struct Search {
    pub topic_id: Uuid,
    only_partition: Option<i32>,
    filter: Arc<Filter>,
    columns: Columns,
    schemas: Schemas,
    /// The records that existed at the start.
    older: Merge,
    /// The offsets after the end of the time range, which are searched on request.
    later: Ranges,
    /// The records that have arrived since, up to `ends`.
    newer: Merge,
    ends: BTreeMap<i32, i64>,
    offsets: u64,
    bytes_read: u64,
    /// Since the last fetch that succeeded.
    retries: u32,
    /// After a failed fetch, or one that exceeded a quota.
    paused_until: Instant,
    warnings: BTreeSet<String>,
    /// One of the records that the filter could not look into.
    undecoded: Option<String>,
    _memory: Charge,
}

impl Search {
    /// `topic` is from [`Reader::topic`].
    pub async fn start(
        caller: &Caller<'_>,
        topic: &TopicImage,
        partition: Option<i32>,
        filter: Filter,
        columns: Columns,
    ) -> Result<Self> {
        if partition.is_none() && topic.partitions.len() > PARTITIONS_MAX {
            return Err(Error::invalid(format!("The topic has more than {PARTITIONS_MAX} partitions. Choose one.")));
        }
        if let Some(partition) = partition {
            Reader::new(caller, topic, partition)?;
        }
        // One merge is for the older records, and one for the newer.
        let bytes = QUERY_BYTES + 2 * Merge::bytes_max(partition.map_or(topic.partitions.len(), |_| 1));
        let memory = caller.console.searches.borrow_mut().reserve(&caller.principal(), bytes).ok_or(NoMemory)?;
        let mut search = Self {
            topic_id: topic.id,
            only_partition: partition,
            filter: Arc::new(filter),
            columns,
            schemas: Schemas::None,
            older: Merge::default(),
            later: Vec::new(),
            newer: Merge::default(),
            ends: BTreeMap::new(),
            offsets: 0,
            bytes_read: 0,
            retries: 0,
            paused_until: Instant::default(),
            warnings: BTreeSet::new(),
            undecoded: None,
            _memory: memory,
        };
        search.ends = search.current_ends(caller, topic).await;
        // Only now, so that the schemas of all those records are known.
        search.load_schemas(caller, topic).await;
        let ranges = search.ranges(caller, topic).await;
        search.offsets = offsets_in(&ranges);
        search.older = Merge::new(&ranges);
        Ok(search)
    }

    /// The next records towards the oldest. When those are done, it goes on with the later offsets.
    pub async fn older(&mut self, caller: &Caller<'_>, topic: &TopicImage) -> Value {
        let mut merge = std::mem::take(&mut self.older);
        if merge.is_done() {
            self.offsets = self.offsets.saturating_add(offsets_in(&self.later));
            merge = Merge::new(&std::mem::take(&mut self.later));
        }
        let matches = self.advance(caller, topic, &mut merge).await;
        let mut view = self.describe(caller, topic, &matches, merge.is_done()).await;
        view["offsets"] = self.offsets.into();
        view["remaining"] = merge.remaining_offsets().into();
        view["later"] = offsets_in(&self.later).into();
        self.older = merge;
        view
    }

    /// The newest of the records that have arrived. Once a page is full, the rest of them is skipped.
    pub async fn newer(&mut self, caller: &Caller<'_>, topic: &TopicImage) -> Value {
        let mut merge = std::mem::take(&mut self.newer);
        if merge.is_done() {
            let ends = self.current_ends(caller, topic).await.into_iter();
            let arrived = ends.map(|(index, end)| (index, self.ends.insert(index, end).unwrap_or(0)..end));
            merge = Merge::new(&arrived.collect::<Ranges>());
            if !merge.is_done() {
                self.load_schemas(caller, topic).await;
            }
        }
        let matches = self.advance(caller, topic, &mut merge).await;
        let skips = matches.len() == RECORDS_PER_PAGE && !merge.is_done();
        self.newer = if skips { Merge::default() } else { merge };
        let mut view = self.describe(caller, topic, &matches, self.newer.is_done()).await;
        view["skipped"] = skips.into();
        view
    }

    async fn load_schemas(&mut self, caller: &Caller<'_>, topic: &TopicImage) {
        match Schemas::of_topic(caller, &topic.name).await {
            Ok(schemas) => self.schemas = schemas,
            Err(error) => self.warn(error.message),
        }
    }

    fn warn(&mut self, text: String) {
        if self.warnings.len() < WARNINGS_MAX {
            self.warnings.insert(text);
        }
    }

    async fn current_ends(&mut self, caller: &Caller<'_>, topic: &TopicImage) -> BTreeMap<i32, i64> {
        let wanted = topic.partitions.keys().copied().filter(|it| self.only_partition.is_none_or(|only| only == *it));
        let wanted = wanted.take(PARTITIONS_MAX).collect();
        self.offsets_at(caller, topic, wanted, LATEST).await
    }

    async fn offsets_at(
        &mut self,
        caller: &Caller<'_>,
        topic: &TopicImage,
        partitions: Vec<i32>,
        timestamp: i64,
    ) -> BTreeMap<i32, i64> {
        let offsets = offsets_at(caller, topic, partitions, timestamp).await;
        offsets.errors.iter().for_each(|error| self.warn(format!("Some records are missing. {}", error.message)));
        offsets.found
    }

    /// The time index tells where the time range begins, and where it probably ends.
    async fn ranges(&mut self, caller: &Caller<'_>, topic: &TopicImage) -> Ranges {
        let (from, until) = (*self.filter.times.start(), *self.filter.times.end());
        let partitions = self.ends.keys().copied().collect();
        let starts = self.offsets_at(caller, topic, partitions, if from > 0 { from } else { EARLIEST }).await;
        let starts = starts.into_iter().filter(|(_, start)| *start >= 0);
        let mut ranges: Ranges =
            starts.filter_map(|(index, start)| Some((index, start..*self.ends.get(&index)?))).collect();
        if until == i64::MAX {
            return ranges;
        }
        let firsts = offsets_at(caller, topic, ranges.iter().map(|it| it.0), until.max(0) + 1).await.found;
        let split = |(index, range): &(i32, Range<i64>)| {
            firsts
                .get(index)
                .filter(|first| **first >= 0)
                .map_or(range.end, |first| *first.max(&range.start).min(&range.end))
        };
        let later: Ranges = ranges.iter().map(|it| (it.0, split(it)..it.1.end)).collect();
        if offsets_in(&later) > LATER_OFFSETS_MAX {
            ranges.iter_mut().zip(&later).for_each(|((_, range), (_, later))| range.end = later.start);
            self.later = later;
        }
        ranges
    }

    /// Until a page is full or the time is up.
    async fn advance(&mut self, caller: &Caller<'_>, topic: &TopicImage, merge: &mut Merge) -> Vec<Match> {
        let background = (!self.filter.is_empty()).then(|| caller.in_background());
        let pace = background.as_ref().map(|_| &caller.console.search_pace);
        let (deadline, mut matches) = (clock::mono().plus(SLICE), Vec::new());
        let mut has_read = false;
        while matches.len() < RECORDS_PER_PAGE {
            let scan = match merge.step() {
                None => break,
                Some(Step::Found(found)) => {
                    matches.push(found);
                    continue;
                }
                Some(Step::Read(scan)) => scan,
            };
            let _turn = match pace {
                Some(pace) => Some(pace.turn.lock().await),
                None => None,
            };
            let not_before = pace.map_or(self.paused_until, |pace| pace.next_read.get().max(self.paused_until));
            // A request that has waited for its turn still reads once, or it might never get anywhere.
            let (now, is_paused) = (clock::mono(), self.paused_until > deadline);
            if is_paused || not_before > deadline.max(now.plus(SLICE)) || (has_read && now.max(not_before) >= deadline)
            {
                merge.put(scan);
                break;
            }
            if not_before > now {
                runtime::sleep_until(not_before).await;
            }
            let before = self.bytes_read;
            if let Some(scan) = self.read(background.as_ref().unwrap_or(caller), topic, scan).await {
                merge.put(scan);
            }
            pace.inspect(|pace| pace.charge((self.bytes_read - before) as usize, clock::mono()));
            has_read = true;
        }
        matches
    }

    /// One fetch. `None` if the partition is given up.
    async fn read(&mut self, caller: &Caller<'_>, topic: &TopicImage, mut scan: Scan) -> Option<Scan> {
        let (partition, (offset, bytes)) = (scan.partition, scan.next_fetch());
        let fetch = async { Reader::new(caller, topic, partition)?.fetch(offset, bytes, false).await };
        let (fetched, throttle_time_ms) = match fetch.await {
            Ok(fetched) => fetched,
            Err(error) => return self.recover(caller, topic, scan, error).await,
        };
        self.paused_until = clock::mono().plus_ms(throttle_time_ms.into());
        if fetched.records.is_empty() && throttle_time_ms > 0 {
            return Some(scan);
        }
        self.retries = 0;
        self.bytes_read += fetched.records.len() as u64;
        let (filter, schemas, share) = (self.filter.clone(), self.schemas.clone(), caller.console.memory.0.clone());
        let job = move || {
            let deadline = clock::mono().plus(SLICE);
            (scan.add(&fetched.records, &filter, &schemas, &share, &|| clock::mono() >= deadline), scan)
        };
        let scanned = caller.isolate(job).await;
        let (problem, mut scan) =
            scanned.map_err(|error| self.warn(format!("Some records are missing. {}", error.message))).ok()?;
        if let Some((offset, why)) = scan.undecoded.take() {
            self.undecoded.get_or_insert_with(|| format!("{partition}:{offset}: {why}"));
        }
        if let Some(why) = problem {
            self.warn(format!("Records of partition {partition} were skipped: {why}."));
        }
        Some(scan)
    }

    async fn recover(&mut self, caller: &Caller<'_>, topic: &TopicImage, mut scan: Scan, error: Error) -> Option<Scan> {
        if error.status == StatusCode::SERVICE_UNAVAILABLE {
            if self.retries < RETRIES_MAX {
                self.retries += 1;
                self.paused_until = clock::mono().plus(RETRY_DELAY);
                return Some(scan);
            }
        } else if let Ok(reader) = Reader::new(caller, topic, scan.partition)
            && let Ok(start) = reader.offset_at(EARLIEST).await
            && start > scan.next_fetch().0
        {
            scan.raise_start(start);
            return Some(scan);
        }
        self.warn(format!("Some records are missing. {}", error.message));
        None
    }

    async fn describe(&self, caller: &Caller<'_>, topic: &TopicImage, matches: &[Match], is_done: bool) -> Value {
        let mut by_partition = BTreeMap::<_, BTreeSet<_>>::new();
        for found in matches {
            by_partition.entry(found.partition).or_default().insert(found.offset);
        }
        let (mut records, deadline) = (BTreeMap::new(), clock::mono().plus(QUOTA_WAIT_MAX));
        for (partition, offsets) in by_partition {
            for (offset, mut record) in self.records_at(caller, topic, partition, offsets, deadline).await {
                record["partition"] = partition.into();
                records.insert((partition, offset), record);
            }
        }
        let mut view = json!({
            "done": is_done,
            "bytes": self.bytes_read,
            "wait_ms": self.wait(caller).as_millis() as u64,
            "warnings": self.warnings,
            "undecoded": self.undecoded,
            "columns": self.columns.titles(),
        });
        // What has been compacted away meanwhile is left out. Errors about whole batches come last.
        let found: Vec<_> = matches.iter().filter_map(|it| records.remove(&(it.partition, it.offset))).collect();
        view["records"] = found.into_iter().chain(records.into_values()).collect();
        view
    }

    /// How long the page should wait before it asks again.
    fn wait(&self, caller: &Caller<'_>) -> Duration {
        let paced =
            if self.filter.is_empty() { Instant::default() } else { caller.console.search_pace.next_read.get() };
        self.paused_until.max(paced).since(clock::mono())
    }

    /// Matches are kept as offsets only, and read again when they are shown.
    async fn records_at(
        &self,
        caller: &Caller<'_>,
        topic: &TopicImage,
        partition: i32,
        mut offsets: BTreeSet<i64>,
        deadline: Instant,
    ) -> Vec<(i64, Value)> {
        let mut records = Vec::new();
        while let Some(&first) = offsets.first() {
            let read = async {
                Reader::new(caller, topic, partition)?
                    .fill(Page::of(offsets.clone()), &self.schemas, &self.columns)
                    .await
            };
            match read.await {
                Ok(page) => {
                    offsets = offsets.split_off(&page.remaining.start.max(first + 1));
                    records.extend(page.records);
                }
                Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE && clock::mono() < deadline => {
                    runtime::sleep(RETRY_DELAY).await;
                }
                Err(error) => {
                    records.extend(offsets.iter().map(|offset| (*offset, unreadable(*offset, &error.message))));
                    break;
                }
            }
        }
        records
    }
}

fn offsets_in(ranges: &Ranges) -> u64 {
    let lengths = ranges.iter().map(|(_, range)| range.end.saturating_sub(range.start).max(0).unsigned_abs());
    lengths.fold(0, u64::saturating_add)
}
