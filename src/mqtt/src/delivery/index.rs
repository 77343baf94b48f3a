//! All filters that a broker has for one Kafka topic, with the offsets of what each has matched. Pure.
//!
//! Invariant: where a partition is covered for a filter, the filter's ranges include every record that it matches. They may
//! include others, so a lack of memory costs reading and loses nothing.

use crate::log::{Position, Ranges};
use crate::topics::Trie;
use crate::usage::lock;
use corelog_base::state_budget::Budget;
use corelog_base::{Offset, TopicIdPartition};
use smallvec::SmallVec;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, Weak};

/// For a filter and a partition.
const RANGES_MAX: usize = 16_384;
/// The same for a filter that no stored session has. Its subscribers are connected, so they need the newest.
const UNSTORED_RANGES_MAX: usize = 64;
/// For all filters of a plan, and at least for each.
const PLANNED_RANGES_MAX: usize = 4096;
const PLANNED_RANGES_MIN: usize = 8;
const SPANS_MAX: usize = 256;
/// What a filter takes for a partition, beside its ranges.
const PARTITION_BYTES: usize = 2 * size_of::<(TopicIdPartition, Ranges)>();

/// The sorted positions of a stored session.
pub type Progress = Mutex<Box<[Position]>>;

/// Who has a filter.
#[derive(Clone)]
pub enum Owner {
    /// A subscription on this core.
    Core(usize),
    Session(Arc<Progress>),
}

/// See the module.
pub struct Index {
    budget: Budget,
    trie: Trie<RefCell<Filter>>,
    /// The number of filters that were ever added.
    generation: u64,
    coverage: BTreeMap<TopicIdPartition, Coverage>,
}

#[derive(Default)]
struct Filter {
    /// The first generation that has it.
    generation: u64,
    /// With the number of subscriptions on each.
    cores: SmallVec<(u32, u32), 2>,
    sessions: u32,
    /// Of the only session, if there has been no other.
    progress: Weak<Progress>,
    /// Sorted.
    matches: Vec<(TopicIdPartition, Ranges)>,
    /// There was no memory for a partition, so any record of one without ranges may match.
    is_incomplete: bool,
}

/// Which filters the records of a partition have been matched against.
#[derive(Default)]
struct Coverage {
    /// From each offset up to the next, the filters of this generation. Generation 0 has none.
    spans: BTreeMap<Offset, u64>,
}

/// Where to read for some filters.
pub struct Plan {
    /// No other record from the first wanted one up to `end` matches.
    pub ranges: Ranges,
    pub end: Offset,
}

impl Plan {
    pub fn all_of(offsets: Range<Offset>) -> Self {
        let mut plan = Self { ranges: Ranges::default(), end: offsets.end };
        plan.ranges.insert(offsets);
        plan
    }
}

impl Index {
    pub fn new(budget: Budget) -> Self {
        Self { budget, trie: Trie::default(), generation: 0, coverage: BTreeMap::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.trie.is_empty()
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    pub fn add(&mut self, text: &str, owner: &Owner) {
        if self.trie.get(text).is_none() {
            self.generation += 1;
            self.trie.insert(text, Filter { generation: self.generation, ..Filter::default() }.into());
        }
        let Some(mut filter) = self.trie.get(text).map(RefCell::borrow_mut) else { return };
        match owner {
            Owner::Core(core) => match filter.cores.iter_mut().find(|(it, _)| *it as usize == *core) {
                Some((_, count)) => *count += 1,
                None => filter.cores.push((*core as u32, 1)),
            },
            Owner::Session(progress) => {
                filter.progress = if filter.sessions == 0 { Arc::downgrade(progress) } else { Weak::new() };
                filter.sessions += 1;
            }
        }
    }

    pub fn remove(&mut self, text: &str, owner: &Owner) {
        let Some(mut filter) = self.trie.get(text).map(RefCell::borrow_mut) else { return };
        match owner {
            Owner::Core(core) => filter.cores.retain_mut(|(it, count)| {
                *count -= u32::from(*it as usize == *core);
                *count > 0
            }),
            Owner::Session(_) => filter.sessions -= 1,
        }
        if filter.sessions == 0 && filter.cores.is_empty() {
            self.budget.replace(filter.matches.iter().map(|(_, it)| PARTITION_BYTES + it.bytes()).sum(), 0);
            drop(filter);
            self.trie.remove(text, 0, &|_| {});
        }
    }

    /// Notes a record for the filters that match `name`, and visits the cores of each.
    pub fn insert(&self, name: &str, position: Position, mut visit: impl FnMut(usize)) {
        self.trie.for_each_match(name, &mut |filter| {
            let mut filter = filter.borrow_mut();
            filter.insert(position, &self.budget);
            filter.cores.iter().for_each(|(core, _)| visit(*core as usize));
        });
    }

    /// All records in `offsets` have been inserted since the index had `generation`.
    pub fn cover(&mut self, partition: TopicIdPartition, offsets: Range<Offset>, generation: u64) {
        if !offsets.is_empty() {
            self.coverage.entry(partition).or_default().set(offsets, generation);
        }
    }

    /// After a truncation.
    pub fn uncover(&mut self, partition: TopicIdPartition) {
        self.coverage.remove(&partition);
    }

    /// For a beginning of `wanted`. Each filter has the offset at which its subscription began. The error is a beginning
    /// of `wanted` that has to be covered first.
    pub fn plan<'a>(
        &self,
        partition: TopicIdPartition,
        wanted: Range<Offset>,
        filters: impl Iterator<Item = (&'a str, Offset)>,
    ) -> Result<Plan, Range<Offset>> {
        let (Range { start, mut end }, mut begun) = (wanted, Vec::new());
        for (text, first) in filters {
            if first > start {
                end = end.min(first);
            } else {
                begun.extend(self.trie.get(text).map(RefCell::borrow));
            }
        }
        if let Some(generation) = begun.iter().map(|it| it.generation).max() {
            end = self.coverage.get(&partition).ok_or(start..end)?.end_of(start..end, generation)?;
        }
        let (count_max, mut all) = (PLANNED_RANGES_MIN.max(PLANNED_RANGES_MAX / begun.len().max(1)), Vec::new());
        for filter in begun {
            let Ok(index) = filter.find(partition) else {
                all.extend(filter.is_incomplete.then_some(start..end));
                continue;
            };
            let mut ranges = filter.matches[index].1.starting_at(start);
            all.extend(ranges.by_ref().take(count_max));
            end = ranges.next().map_or(end, |next| next.start.min(end));
        }
        all.sort_unstable_by_key(|it| it.start);
        let mut ranges = Ranges::default();
        all.into_iter().filter(|it| it.start < end).for_each(|it| ranges.insert(it.start..it.end.min(end)));
        Ok(Plan { ranges, end })
    }
}

impl Filter {
    fn find(&self, partition: TopicIdPartition) -> Result<usize, usize> {
        self.matches.binary_search_by_key(&partition, |(it, _)| *it)
    }

    fn insert(&mut self, Position { partition, offset }: Position, budget: &Budget) {
        let index = match self.find(partition) {
            Ok(index) => index,
            Err(index) => {
                self.is_incomplete |= !budget.has_room(PARTITION_BYTES);
                if self.is_incomplete {
                    return;
                }
                budget.replace(0, PARTITION_BYTES);
                self.matches.reserve_exact(usize::from(self.matches.is_empty()));
                self.matches.insert(index, (partition, Ranges::default()));
                index
            }
        };
        let ranges = &mut self.matches[index].1;
        let before = ranges.bytes();
        if ranges.is_full() {
            let needed_from = match self.progress.upgrade() {
                Some(progress) => lock(&progress).iter().find(|it| it.partition == partition).map(|it| it.offset),
                None if self.sessions > 0 || ranges.count() < UNSTORED_RANGES_MAX => None,
                None => ranges.starting_at(Offset::ZERO).nth(ranges.count() / 2).map(|it| it.start),
            };
            ranges.join_before(needed_from.unwrap_or_default());
        }
        // Growth ends early, and sooner for a long list, so that a new filter or partition still finds room.
        if ranges.is_full() && (ranges.count() >= RANGES_MAX || !budget.has_room(budget.limit() / 8 + 8 * before)) {
            ranges.coarsen();
        }
        ranges.insert(offset..offset.plus(1));
        if ranges.bytes() != before {
            budget.replace(before, ranges.bytes());
        }
    }
}

impl Coverage {
    fn generation_at(&self, offset: Offset) -> u64 {
        self.spans.range(..=offset).next_back().map_or(0, |(_, it)| *it)
    }

    /// How far `offsets` are covered for a generation. The error is the gap that they begin with.
    fn end_of(&self, offsets: Range<Offset>, generation: u64) -> Result<Offset, Range<Offset>> {
        let is_covered = self.generation_at(offsets.start) >= generation;
        let change = self.spans.range(offsets.clone()).find(|(_, it)| (**it >= generation) != is_covered);
        let end = change.map_or(offsets.end, |(offset, _)| *offset);
        if is_covered { Ok(end) } else { Err(offsets.start..end) }
    }

    fn set(&mut self, Range { start, end }: Range<Offset>, generation: u64) {
        let (before, after) = (self.generation_at(start.plus(-1)), self.generation_at(end));
        while let Some((&offset, _)) = self.spans.range(start..=end).next() {
            self.spans.remove(&offset);
        }
        self.spans.extend((before != generation).then_some((start, generation)));
        self.spans.extend((after != generation).then_some((end, after)));
        while self.spans.len() > SPANS_MAX {
            // The shortest two neighbours become one. The new span stays, or a reader would never get beyond it.
            let spans = Vec::from_iter(self.spans.iter().map(|(offset, it)| (*offset, *it)));
            let others = spans.windows(3).filter(|it| it[2].0 <= start || it[0].0 >= end);
            let Some([first, second, _]) = others.min_by_key(|it| it[2].0.since(it[0].0)) else { return };
            self.spans.remove(&second.0);
            self.spans.insert(first.0, first.1.min(second.1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    const PARTITION: TopicIdPartition = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };

    fn scan(index: &mut Index, log: &[String], offsets: Range<Offset>) {
        for at in offsets.start.0..offsets.end.0 {
            index.insert(&log[at as usize], Position { partition: PARTITION, offset: Offset(at) }, |_| {});
        }
        index.cover(PARTITION, offsets, index.generation());
    }

    /// The offsets that a session reads, and how many were scanned for it.
    fn read(index: &mut Index, log: &[String], filter: &str, mut from: Offset) -> (Vec<i64>, i64) {
        let (end, mut offsets, mut scanned) = (Offset(log.len() as i64), Vec::new(), 0);
        while from < end {
            match index.plan(PARTITION, from..end, [(filter, Offset::ZERO)].into_iter()) {
                Ok(plan) => {
                    offsets.extend(plan.ranges.starting_at(from).flat_map(|it| it.start.0..it.end.0));
                    from = plan.end;
                }
                Err(gap) => {
                    scanned += gap.end.since(gap.start);
                    scan(index, log, gap);
                }
            }
        }
        (offsets, scanned)
    }

    #[test]
    fn a_fleet_shares_one_scan_and_each_device_reads_its_own_record() {
        let (mut index, log) = (Index::new(Budget::default()), Vec::from_iter((0..5000).map(|it| it.to_string())));
        log[4900..].iter().for_each(|name| index.add(name, &Owner::Session(Arc::default())));
        let (offsets, scanned): (Vec<_>, Vec<_>) =
            (0..100).map(|device| read(&mut index, &log, &log[4900 + device], Offset(99 - device as i64))).unzip();
        assert_eq!((offsets.concat(), scanned.iter().sum()), (Vec::from_iter(4900..5000), 5000));
    }

    #[test]
    fn a_plan_misses_no_match_however_little_memory_there_is() {
        for seed in 0..12 {
            let (random, limit) = (&mut StdRng::seed_from_u64(seed), [0, 4000, 1 << 20][seed as usize % 3]);
            let budget = Budget::default().part("index", limit);
            let (mut index, mut log, mut filters) = (Index::new(budget.clone()), Vec::new(), Vec::new());
            for step in 0..600 {
                let position = Position { partition: PARTITION, offset: Offset(log.len() as i64) };
                let owner = if random.random() {
                    Owner::Core(0)
                } else {
                    Owner::Session(Arc::new(Mutex::new([position].into())))
                };
                index.add(&step.to_string(), &owner);
                filters.push((step.to_string(), owner));
                log.extend((0..10).map(|_| random.random_range(0..40).to_string()));
                if random.random_ratio(9, 10) {
                    scan(&mut index, &log, position.offset..position.offset.plus(10));
                }
                assert!(
                    budget.used() <= limit + 64 && index.coverage.values().all(|it| it.spans.len() <= SPANS_MAX),
                    "seed {seed}"
                );
            }
            for (filter, _) in &filters[..40] {
                let from = random.random_range(0..log.len() as i64);
                let (offsets, _) = read(&mut index, &log, filter, Offset(from));
                let matches = |at: &i64| log[*at as usize] == *filter;
                assert!(
                    offsets.into_iter().filter(matches).eq((from..log.len() as i64).filter(matches)),
                    "seed {seed}"
                );
            }
            filters.iter().for_each(|(filter, owner)| index.remove(filter, owner));
            assert!(index.is_empty() && budget.used() == 0, "seed {seed}");
        }
    }
}
