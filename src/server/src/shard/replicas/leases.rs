//! Keeps the jobs on one replica's log apart. Requests take no lease.
//!
//! Invariant: a job runs only while every earlier lease of its replica is one that it [shares](Conflict::Share) the log with.

use corelog_base::local::Event;
use corelog_base::{IdMap, TopicIdPartition};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    Compaction,
    IndexRepair,
    /// A whole repair, which may wait for another replica for days.
    Repair,
    /// The part of a repair that rewrites segments.
    RepairRound,
    LogDirMove,
    Truncation,
    /// Closing, deleting or reopening the log.
    Closing,
    CoreMove,
    /// A follower records a gap before it appends what follows.
    GapUpdate,
}

/// What a new job does about an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Conflict {
    Share,
    Wait,
    /// It tells the earlier job to end, and waits for that.
    Cancel,
}

const fn conflict(earlier: Job, new: Job) -> Conflict {
    use Job::*;
    match (earlier, new) {
        (Closing, _) => Conflict::Wait,
        (_, Closing) | (Compaction, Repair) | (Compaction | IndexRepair | Repair | RepairRound, Truncation) => {
            Conflict::Cancel
        }
        (Repair, IndexRepair | RepairRound | LogDirMove) | (IndexRepair | LogDirMove, Repair) => Conflict::Share,
        // The truncation restarts the move, and must not wait for the target disk.
        (LogDirMove, Truncation) => Conflict::Share,
        (Compaction | IndexRepair | Repair | RepairRound | LogDirMove, GapUpdate) => Conflict::Share,
        _ => Conflict::Wait,
    }
}

struct Entry {
    job: Job,
    is_cancelled: Cell<bool>,
}

/// The leases of one core, oldest first. An idle replica has no entry.
#[derive(Default)]
pub struct Leases {
    queues: RefCell<IdMap<TopicIdPartition, Vec<Rc<Entry>>>>,
    changed: Event,
}

/// Dropping it lets the next job run.
#[must_use]
pub struct Lease {
    leases: Rc<Leases>,
    id: TopicIdPartition,
    entry: Rc<Entry>,
}

impl Leases {
    /// Whether `job` could run at once.
    pub fn is_free(&self, id: &TopicIdPartition, job: Job) -> bool {
        self.queues.borrow().get(id).into_iter().flatten().all(|it| conflict(it.job, job) == Conflict::Share)
    }

    pub fn has(&self, id: &TopicIdPartition, job: Job) -> bool {
        self.queues.borrow().get(id).into_iter().flatten().any(|it| it.job == job)
    }

    pub fn try_acquire(self: &Rc<Self>, id: TopicIdPartition, job: Job) -> Option<Lease> {
        self.is_free(&id, job).then(|| self.request(id, job))
    }

    /// Queues `job`, which may run after [`Lease::granted`].
    pub fn request(self: &Rc<Self>, id: TopicIdPartition, job: Job) -> Lease {
        let (entry, mut queues) = (Rc::new(Entry { job, is_cancelled: Cell::new(false) }), self.queues.borrow_mut());
        let queue = queues.entry(id).or_default();
        for earlier in queue.iter().filter(|it| conflict(it.job, job) == Conflict::Cancel) {
            earlier.is_cancelled.set(true);
            self.changed.notify();
        }
        queue.push(entry.clone());
        Lease { leases: self.clone(), id, entry }
    }
}

impl Lease {
    fn is_granted(&self) -> bool {
        let queues = self.leases.queues.borrow();
        let mut earlier = queues.get(&self.id).into_iter().flatten().take_while(|it| !Rc::ptr_eq(it, &self.entry));
        earlier.all(|it| conflict(it.job, self.entry.job) == Conflict::Share)
    }

    pub async fn granted(&self) {
        while !self.is_granted() {
            self.leases.changed.listen().await;
        }
    }

    pub fn is_cancelled(&self) -> bool {
        self.entry.is_cancelled.get()
    }

    pub async fn cancelled(&self) {
        while !self.is_cancelled() {
            self.leases.changed.listen().await;
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut queues = self.leases.queues.borrow_mut();
        let mut queue = queues.remove(&self.id).unwrap_or_default();
        queue.retain(|it| !Rc::ptr_eq(it, &self.entry));
        if !queue.is_empty() {
            queues.insert(self.id, queue);
            self.leases.changed.notify();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Job::*;
    use super::*;
    use corelog_base::Uuid;

    const ID: TopicIdPartition = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };

    #[test]
    fn each_job_shares_with_waits_for_or_cancels_each_earlier_one() {
        // The columns are the new jobs, in the order of the rows.
        let table = [
            (Compaction, "wwcwwccws"),
            (IndexRepair, "wwswwccws"),
            (Repair, "wswssccws"),
            (RepairRound, "wwwwwccws"),
            (LogDirMove, "wwswwscws"),
            (Truncation, "wwwwwwcww"),
            (Closing, "wwwwwwwww"),
            (CoreMove, "wwwwwwcww"),
            (GapUpdate, "wwwwwwcww"),
        ];
        let leases = Rc::new(Leases::default());
        for (earlier, row) in table {
            for ((new, _), expected) in table.into_iter().zip(row.chars()) {
                let (first, second) = (leases.request(ID, earlier), leases.request(ID, new));
                assert_eq!(
                    (second.is_granted(), first.is_cancelled()),
                    (expected == 's', expected == 'c'),
                    "{earlier:?} {new:?}"
                );
                assert!(first.is_granted() && leases.is_free(&TopicIdPartition { partition: 1, ..ID }, new));
                drop(first);
                assert!(second.is_granted());
            }
        }
        assert!(leases.queues.borrow().is_empty());
    }

    #[test]
    fn no_job_overtakes_one_that_waits() {
        let leases = Rc::new(Leases::default());
        let (_repair, truncation) = (leases.request(ID, Repair), leases.request(ID, Truncation));
        assert!(!truncation.is_granted() && leases.try_acquire(ID, IndexRepair).is_none());
    }
}
