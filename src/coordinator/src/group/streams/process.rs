//! One process of an application while tasks are given out (`ProcessState`): its members share its tasks.

use super::assignor::{Task, TaskIndex};
use super::tasks::{TaskSets, Tasks};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Loads are compared as tasks for each member in units of 1/2^32.
const UNIT: u32 = 32;

/// A process and what it has got.
pub struct Process {
    members: Vec<Member>,
    /// The members by how much they have.
    by_count: BTreeSet<(usize, usize)>,
    task_count: usize,
}

struct Member {
    id: Arc<str>,
    active: Vec<TaskIndex>,
    standby: Vec<TaskIndex>,
}

impl Process {
    /// A process of these members, without tasks.
    pub fn new(ids: impl Iterator<Item = Arc<str>>) -> Self {
        let members: Vec<Member> = ids.map(|id| Member { id, active: Vec::new(), standby: Vec::new() }).collect();
        let by_count = (0..members.len()).map(|at| (0, at)).collect();
        Self { members, by_count, task_count: 0 }
    }

    /// Tasks for each member.
    pub fn load(&self) -> u64 {
        let members = self.members.len().max(1) as u64;
        ((self.task_count as u64) << UNIT) / members
    }

    /// How many tasks the member has.
    pub fn count_of(&self, member: usize) -> usize {
        self.members.get(member).map_or(0, |member| member.active.len() + member.standby.len())
    }

    /// Gives a task to a member; returns how many it has then.
    pub fn give(&mut self, member: usize, task: TaskIndex, is_active: bool) -> usize {
        let before = self.count_of(member);
        let Some(to) = self.members.get_mut(member) else { return 0 };
        self.task_count += 1;
        if is_active {
            to.active.push(task)
        } else {
            to.standby.push(task)
        }
        self.by_count.remove(&(before, member));
        self.by_count.insert((before + 1, member));
        before + 1
    }

    /// The member that has the fewest tasks.
    pub fn least_loaded(&self) -> usize {
        self.by_count.first().map_or(0, |(_, member)| *member)
    }

    /// What each member has got.
    pub fn into_targets(self, all: &[Task]) -> impl Iterator<Item = (Arc<str>, Tasks)> {
        self.members.into_iter().map(|member| {
            let tasks =
                Tasks { active: sets(member.active, all), standby: sets(member.standby, all), warmup: TaskSets::new() };
            (member.id, tasks)
        })
    }
}

fn sets(mut tasks: Vec<TaskIndex>, all: &[Task]) -> TaskSets {
    tasks.sort_unstable();
    let of_subtopology = |run: &[TaskIndex]| {
        let mut partitions = BTreeSet::new();
        partitions.extend(run.iter().map(|task| all[*task].1));
        (all[run[0]].0.clone(), partitions)
    };
    tasks.chunk_by(|a, b| Arc::ptr_eq(&all[*a].0, &all[*b].0)).map(of_subtopology).collect()
}
