//! Share partitions of this core: one queue for each share group and partition it owns that somebody fetches from.
//!
//! A queue is a [`SharePartition`](corelog_coordinator::share_partition::SharePartition) with its persister, its lock timer and its ears. It is
//! begun by the first fetch, and ends with the group's last session on it, with the partition's leadership, or when the
//! persister fences it.

mod acknowledge;
mod available;
mod batches;
mod dead_letter_batch;
mod dead_letter_slots;
mod dead_letters;
mod fetch;
mod persist;
mod queue;
pub mod session;
mod start;
pub mod stats;

pub use acknowledge::{Acknowledge, share_acknowledge};
pub use available::{Measure, available_bytes};
pub use dead_letter_slots::DeadLetterSlots;
pub use fetch::{ShareAsk, ShareBudget, ShareFetched, share_fetch};

use super::{Shard, ShardIndex, Slots};
use crate::partition::Partition;
use corelog_base::state_budget::{self, Budget, Claim, StateKind};
use corelog_base::{ErrorCode, TopicIdPartition};
use corelog_config::ShareGroupSettings;
use corelog_coordinator::share::Key;
use corelog_metadata::ResourceType;
use corelog_metadata::features::{SHARE_VERSION, SHARE_VERSION_DEAD_LETTERS};
use dead_letter_slots::SlotWaiters;
use persist::persist;
use queue::Queue;
use session::{SessionId, ShareSessions};
use start::start_queue;
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;

/// A queue with its task and some records in flight, without the group id.
const QUEUE_BYTES: usize = 2 << 10;

/// See the module.
pub struct ShareQueues {
    queues: RefCell<HashMap<Key, Rc<Queue>>>,
    /// Share sessions of connections of this core.
    pub sessions: RefCell<ShareSessions>,
    dead_letter_waiters: SlotWaiters,
}

impl ShareQueues {
    /// No queue yet on core `index`; `sessions` are the slots of all cores.
    pub fn new(index: ShardIndex, sessions: Arc<Slots>, budget: Budget) -> Self {
        Self {
            queues: RefCell::default(),
            dead_letter_waiters: SlotWaiters::default(),
            sessions: RefCell::new(ShareSessions::new(index, sessions, budget)),
        }
    }

    /// The partitions of this core that share groups read.
    pub(super) fn partitions(&self) -> BTreeSet<TopicIdPartition> {
        self.queues.borrow().values().map(|queue| queue.id()).collect()
    }

    /// For the metrics.
    pub fn facts(&self) -> ShareFacts {
        let (sessions, session_partitions) = self.sessions.borrow().count();
        let queues = self.queues.borrow();
        let in_flight = queues.values().filter_map(|queue| queue.with(|partition| partition.in_flight())).sum();
        ShareFacts { sessions, session_partitions, partitions: queues.len(), in_flight }
    }

    /// The queue of `key`, begun where there is none.
    fn get_or_begin(&self, shard: &Rc<Shard>, key: &Key) -> Result<(Rc<Queue>, Rc<Partition>), ShareError> {
        let id = TopicIdPartition { topic_id: key.topic_id, partition: key.partition };
        let partition = shard.partition(&id).ok_or_else(|| shard.why_absent(&id))?;
        let epoch = partition.leads().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if let Some(queue) = self.queues.borrow().get(key).filter(|queue| queue.epoch == epoch) {
            return Ok((queue.clone(), partition));
        }
        let (budget, bytes) = (shard.shared.state_budget.of(StateKind::Share), QUEUE_BYTES + key.group.len());
        // Share consumers log this error and fetch again.
        budget.admit(Claim::New, bytes).map_err(|_| ShareError {
            error: ErrorCode::UnknownServerError,
            message: Some(format!("The broker has no memory for more share partitions ({}).", state_budget::KEY)),
        })?;
        let queue = Queue::new(key.clone(), epoch, budget.charge(bytes));
        let before = self.queues.borrow_mut().insert(key.clone(), queue.clone());
        if let Some(before) = before {
            before.end(ErrorCode::NotLeaderOrFollower);
        }
        start_queue(shard, queue.clone(), &partition);
        Ok((queue, partition))
    }

    /// Ends `queue`, unless another has its place: the next fetch begins it anew.
    fn end(&self, queue: &Rc<Queue>, error: ErrorCode) {
        let mut queues = self.queues.borrow_mut();
        if queues.get(&queue.key).is_some_and(|current| Rc::ptr_eq(current, queue)) {
            queues.remove(&queue.key);
        }
        drop(queues);
        queue.end(error);
    }

    /// Ends the queues of partitions this core no longer leads, or leads in another epoch.
    pub(super) fn follow_leadership(&self, shard: &Shard) {
        let queues: Vec<Rc<Queue>> = self.queues.borrow().values().cloned().collect();
        for queue in queues {
            let leads = shard.partition(&queue.id()).and_then(|partition| partition.leads());
            if leads != Some(queue.epoch) {
                self.end(&queue, ErrorCode::NotLeaderOrFollower);
            }
        }
    }

    /// Ends all queues: the broker stops.
    pub(super) fn end_all(&self) {
        let queues: Vec<Rc<Queue>> = self.queues.borrow_mut().drain().map(|(_, queue)| queue).collect();
        queues.iter().for_each(|queue| queue.end(ErrorCode::NotLeaderOrFollower));
    }

    fn release_member(&self, shard: &Rc<Shard>, group: &str, member: &str, session: SessionId) {
        let queues: Vec<Rc<Queue>> =
            self.queues.borrow().values().filter(|queue| *queue.key.group == *group).cloned().collect();
        for queue in queues {
            if !queue.leave(member, session) {
                continue;
            }
            let write = queue.with(|partition| partition.release(member)).flatten();
            let written = write.map(|write| persist(shard, &queue, write));
            if queue.is_unused() {
                let shard = shard.clone();
                corelog_ring::runtime::spawn(async move {
                    if let Some(written) = written {
                        drop(written.await);
                    }
                    if queue.is_unused() {
                        shard.share_queues.end(&queue, ErrorCode::NotLeaderOrFollower);
                    }
                })
                .detach();
            }
        }
    }
}

/// What a share consumer is refused with: a code, and words where the code says too little.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareError {
    /// The code.
    pub error: ErrorCode,
    /// The words.
    pub message: Option<String>,
}

impl From<ErrorCode> for ShareError {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None }
    }
}

/// Share sessions and share partitions of one core, counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareFacts {
    /// Sessions.
    pub sessions: usize,
    /// Partitions in them.
    pub session_partitions: usize,
    /// Share partitions that are being read.
    pub partitions: usize,
    /// Records between their start and end offsets.
    pub in_flight: i64,
}

impl ShareFacts {
    /// Another core's as well.
    pub fn add(&mut self, other: Self) {
        self.sessions += other.sessions;
        self.session_partitions += other.session_partitions;
        self.partitions += other.partitions;
        self.in_flight += other.in_flight;
    }
}

/// The numbers of `group`, as they are now.
pub fn share_settings(shard: &Shard, group: &str) -> ShareGroupSettings {
    let image = shard.image();
    let mut settings = shard.shared.config.share.for_group(&image.config(ResourceType::Group, group));
    settings.dead_letter_topic.take_if(|_| image.feature(SHARE_VERSION) < SHARE_VERSION_DEAD_LETTERS);
    settings
}

/// A session is over: on every core what its member holds is free again, and queues nobody uses end.
pub fn end_share_session(shard: &Rc<Shard>, group: &Arc<str>, member: &Arc<str>, session: SessionId) {
    for core in (0..shard.shard_count()).map(ShardIndex) {
        let (group, member) = (group.clone(), member.clone());
        shard.post(core, move |shard| shard.share_queues.release_member(shard, &group, &member, session));
    }
}
