//! The sticky task assignor (`StickyTaskAssignor`): first every active task to who has it, then to who has its
//! state, then to the process with the least to do; standby tasks likewise, never two roles of a task in one process.
//! No member gets more than its part while somebody has room. Racks and tags play no part, as in Apache Kafka 4.3.

use super::configure::ConfiguredSubtopology;
use super::process::Process;
use super::tasks::{TaskSets, Tasks};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

/// A task: subtopology and partition number.
pub type Task = (Arc<str>, i32);

/// A task's position among all tasks in order. The assignor works on these, so it compares and hashes no names.
pub type TaskIndex = usize;

/// A member as the assignor sees it.
pub struct Candidate<'a> {
    /// Its id.
    pub id: Arc<str>,
    /// The process it is a thread of.
    pub process: Arc<str>,
    /// Its target until now.
    pub before: &'a Tasks,
    /// The tasks whose state it has on disk, in order, with the sums of their offsets.
    pub local_state: &'a [(Task, i64)],
}

/// Where a member is: its process, and its place within.
type Place = (usize, usize);

/// How many tasks each member may have while others have room; less is left for the rest when somebody is full.
struct Quota {
    tasks: usize,
    members: usize,
    each: usize,
}

impl Quota {
    fn new(tasks: usize, members: usize) -> Self {
        Self { tasks, members, each: tasks.div_ceil(members.max(1)) }
    }

    /// A member has `count` tasks now.
    fn reached(&mut self, count: usize) {
        if count == self.each && self.members > 0 {
            self.members -= 1;
            self.tasks = self.tasks.saturating_sub(count);
            self.each = if self.members == 0 { 0 } else { self.tasks.div_ceil(self.members) };
        }
    }
}

/// All tasks of a topology.
#[derive(Default)]
struct TaskTable<'a> {
    tasks: Vec<Task>,
    stateful: Vec<TaskIndex>,
    by_subtopology: HashMap<&'a str, Range<TaskIndex>>,
}

impl<'a> TaskTable<'a> {
    fn new(subtopologies: &'a BTreeMap<Arc<str>, ConfiguredSubtopology>) -> Self {
        let mut table = Self::default();
        for (id, subtopology) in subtopologies {
            let first = table.tasks.len();
            table.tasks.extend((0..subtopology.tasks).map(|partition| (id.clone(), partition)));
            table.by_subtopology.insert(id, first..table.tasks.len());
            if subtopology.is_stateful {
                table.stateful.extend(first..table.tasks.len());
            }
        }
        table
    }

    /// Maps a partition of `subtopology` to its task, if the topology has that.
    fn finder(&self, subtopology: &str) -> impl Fn(&i32) -> Option<TaskIndex> + use<> {
        let all = self.by_subtopology.get(subtopology).cloned().unwrap_or_default();
        move |partition| all.clone().nth(usize::try_from(*partition).ok()?)
    }

    fn indexes(&self, tasks: &TaskSets) -> impl Iterator<Item = TaskIndex> {
        tasks.iter().flat_map(|(subtopology, partitions)| partitions.iter().filter_map(self.finder(subtopology)))
    }

    /// As the partitions were spread by ranges, equal numbers come together.
    fn by_partition(&self, mut tasks: Vec<TaskIndex>) -> Vec<TaskIndex> {
        tasks.sort_by_key(|task| self.tasks[*task].1);
        tasks
    }
}

/// A member with the state of a task. At equal load a standby comes first, and then the state with the least to restore.
#[derive(Clone, Copy)]
struct LocalState {
    place: Place,
    is_standby: bool,
    offset: i64,
}

struct Assignment {
    processes: Vec<Process>,
    active: Quota,
    all: Quota,
    // By task.
    had_active: Vec<Option<Place>>,
    has_state: Vec<Vec<LocalState>>,
    /// The processes that have got it, in any role.
    holders: Vec<Vec<usize>>,
}

/// The target of each member.
pub fn assign(
    members: &[Candidate],
    subtopologies: &BTreeMap<Arc<str>, ConfiguredSubtopology>,
    standbys: usize,
) -> BTreeMap<Arc<str>, Tasks> {
    let table = TaskTable::new(subtopologies);
    let mut assignment = Assignment::new(members, &table, standbys);
    if !members.is_empty() {
        assignment.give_active(table.by_partition((0..table.tasks.len()).collect()));
        if standbys > 0 {
            assignment.give_standby(table.by_partition(table.stateful.clone()), standbys);
        }
    }
    assignment.processes.into_iter().flat_map(|process| process.into_targets(&table.tasks)).collect()
}

impl Assignment {
    fn new(members: &[Candidate], table: &TaskTable, standbys: usize) -> Self {
        let mut by_process: BTreeMap<&Arc<str>, Vec<&Candidate>> = BTreeMap::new();
        for member in members {
            by_process.entry(&member.process).or_default().push(member);
        }
        let count = table.tasks.len();
        let mut assignment = Self {
            processes: Vec::with_capacity(by_process.len()),
            active: Quota::new(count, members.len()),
            all: Quota::new(count + table.stateful.len().saturating_mul(standbys), members.len()),
            had_active: vec![None; count],
            has_state: vec![Vec::new(); count],
            holders: vec![Vec::new(); count],
        };
        for (at, members) in by_process.values().enumerate() {
            for (index, member) in members.iter().enumerate() {
                assignment.note_previous(member, (at, index), table);
            }
            assignment.processes.push(Process::new(members.iter().map(|member| member.id.clone())));
        }
        assignment
    }

    fn note_previous(&mut self, member: &Candidate, place: Place, table: &TaskTable) {
        table.indexes(&member.before.active).for_each(|task| self.had_active[task] = Some(place));
        for task in table.indexes(&member.before.standby) {
            self.has_state[task].push(LocalState { place, is_standby: true, offset: 0 });
        }
        for ((subtopology, partition), offset) in member.local_state {
            let Some(task) = table.finder(subtopology)(partition) else { continue };
            match self.has_state[task].last_mut() {
                Some(standby) if standby.place == place => standby.offset = *offset,
                _ => self.has_state[task].push(LocalState { place, is_standby: false, offset: *offset }),
            }
        }
    }

    fn give_active(&mut self, mut tasks: Vec<TaskIndex>) {
        tasks.retain(|&task| !self.give_back(task, self.had_active[task], true));
        tasks.retain(|&task| !self.give_back(task, self.least_loaded_with_state(task), true));
        tasks.sort_unstable();
        self.give_to_least_loaded(tasks.into_iter().map(|task| (task, 1)), true);
    }

    fn give_standby(&mut self, tasks: Vec<TaskIndex>, standbys: usize) {
        let mut left = Vec::new();
        for task in tasks.into_iter().rev() {
            let stayed = (0..standbys).take_while(|_| self.keep_standby(task)).count();
            if stayed < standbys {
                left.push((task, standbys - stayed));
            }
        }
        left.sort_unstable();
        self.give_to_least_loaded(left.into_iter().rev(), false);
    }

    /// One more replica to who had the task: the member it was active on, else one that followed it.
    fn keep_standby(&mut self, task: TaskIndex) -> bool {
        self.give_back(task, self.had_active[task], false)
            || self.give_back(task, self.least_loaded_with_state(task), false)
    }

    /// True where the member at `place` has got the task again.
    fn give_back(&mut self, task: TaskIndex, place: Option<Place>, is_active: bool) -> bool {
        let Some((at, member)) = place else { return false };
        let quota = if is_active { self.active.each } else { self.all.each };
        let has_room = !self.has(at, task) && self.processes[at].count_of(member) < quota;
        if has_room {
            self.give(task, (at, member), is_active);
        }
        has_room
    }

    /// Gives each task to so many more processes.
    fn give_to_least_loaded(&mut self, tasks: impl Iterator<Item = (TaskIndex, usize)>, is_active: bool) {
        let mut queue: BTreeSet<(u64, usize)> = self.processes.iter().map(Process::load).zip(0..).collect();
        for (task, count) in tasks {
            for _ in 0..count {
                // No process without the task: there are fewer processes than replicas.
                let Some(&(load, at)) = queue.iter().find(|(_, at)| !self.has(*at, task)) else { break };
                queue.remove(&(load, at));
                self.give(task, (at, self.processes[at].least_loaded()), is_active);
                queue.insert((self.processes[at].load(), at));
            }
        }
    }

    fn give(&mut self, task: TaskIndex, (at, member): Place, is_active: bool) {
        self.holders[task].push(at);
        let count = self.processes[at].give(member, task, is_active);
        if is_active {
            self.active.reached(count);
        }
        self.all.reached(count);
    }

    fn has(&self, at: usize, task: TaskIndex) -> bool {
        self.holders[task].contains(&at)
    }

    /// Among the members whose process has not got the task yet.
    fn least_loaded_with_state(&self, task: TaskIndex) -> Option<Place> {
        let rank = |state: &&LocalState| {
            let process = &self.processes[state.place.0];
            (process.load(), process.count_of(state.place.1), Reverse((state.is_standby, state.offset)))
        };
        Some(self.has_state[task].iter().filter(|state| !self.has(state.place.0, task)).min_by_key(rank)?.place)
    }
}
