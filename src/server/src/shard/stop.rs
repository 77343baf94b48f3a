//! A core's part of stopping: no more requests, everything accepted written, logs closed.

use super::failure::disk_failed;
use super::replicas::{Retirement, retire};
use super::{Ending, Shard};
use crate::partition::Partition;
use corelog_base::local::Event;
use corelog_base::{ErrorCode, Offset, TopicPartition};
use corelog_log::Log;
use corelog_log::directories::dir::LogDir;
use corelog_ring::runtime;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// How far the end of the broker has come on this core.
#[derive(Default)]
pub(super) struct StopState {
    /// On the first core: why the broker has to end, once that is so.
    pub(super) ending: RefCell<Option<Ending>>,
    pub(super) ended: Event,
    /// What ends the connections of this core.
    pub(super) closers: RefCell<Vec<Box<dyn FnOnce()>>>,
    /// No more requests are served.
    stopping: Cell<bool>,
    stop_begun: Event,
    /// The core's thread may end.
    gone: Cell<bool>,
    left: Event,
}

impl Shard {
    /// Remembers what to call when the core stops serving.
    pub fn keep_closing(&self, close: impl FnOnce() + 'static) {
        self.stop.closers.borrow_mut().push(Box::new(close));
    }

    /// True once the broker has begun to stop.
    pub fn is_stopping(&self) -> bool {
        self.stop.stopping.get()
    }

    /// Completes when the broker begins to stop.
    pub async fn until_stopping(&self) {
        let begun = self.stop.stop_begun.listen();
        if !self.is_stopping() {
            begun.await;
        }
    }

    /// No more connections, no more requests.
    pub fn stop_serving(&self) {
        self.stop.stopping.set(true);
        self.stop.stop_begun.notify();
        // Members that wait in a JoinGroup or SyncGroup learn that they have to look elsewhere.
        self.coordinators.resign(self);
        let closers = std::mem::take(&mut *self.stop.closers.borrow_mut());
        closers.into_iter().for_each(|close| close());
    }

    /// Writes what every log of this core accepted and gives the logs, with their high watermarks, to be closed. The
    /// directory of one that is not let go of is left unclean.
    pub async fn release_logs(self: &Rc<Self>) -> Vec<(Box<Log>, Offset)> {
        let partitions = self.open_partitions();
        partitions.iter().for_each(|partition| drop(retire(self, partition.id, Retirement::Shutdown)));
        // Their files were not looked at.
        for id in self.maintenance.full_disks.take_waiting() {
            let image = self.image();
            let topic = image.topic_by_id(&id.topic_id);
            let name = topic.map(|topic| TopicPartition::new(topic.name.clone(), id.partition));
            let dir = name.and_then(|name| self.shared.log_dirs.of_partition(&name));
            dir.into_iter().for_each(LogDir::leave_unclean);
        }
        let mut logs = Vec::with_capacity(partitions.len());
        let mut tries = RELEASE_TRIES;
        let has_working_dir = self.shared.log_dirs.dirs().iter().any(|dir| !dir.health().is_hung());
        for partition in partitions {
            if let Some(dir) = self
                .shared
                .log_dirs
                .of_partition(&partition.name)
                .filter(|dir| has_working_dir && dir.health().is_hung())
            {
                dir.leave_unclean();
                partition.close(ErrorCode::NotLeaderOrFollower);
                continue;
            }
            partition.hold_writes(false);
            if let Err(e) = partition.clone().write_accepted().await {
                disk_failed(self, &partition, &e);
            }
            partition.close(ErrorCode::NotLeaderOrFollower);
            let (name, high_watermark) = (partition.name.clone(), partition.high_watermark());
            match into_log(partition, &mut tries).await {
                // Boxed, to reuse the memory of released partitions instead of allocating one large array.
                Some(log) => logs.push((Box::new(log), high_watermark)),
                None => self.shared.log_dirs.of_partition(&name).into_iter().for_each(|dir| dir.leave_unclean()),
            }
        }
        logs
    }

    /// Lets this core's thread end.
    pub fn leave(&self) {
        self.stop.gone.set(true);
        self.stop.left.notify();
    }

    /// Waits until [`leave`](Self::leave) is called.
    pub async fn until_left(&self) {
        let left = self.stop.left.listen();
        if !self.stop.gone.get() {
            left.await;
        }
    }
}

/// How often, and how long, partitions are waited for that a task still uses.
pub(super) const RELEASE_TRIES: u32 = 5_000;
const RELEASE_PAUSE: Duration = Duration::from_millis(1);

/// The partition's log once no job is out and no reader holds the partition. `None` (and a word)
/// where one never lets go. Each wait takes one of `tries`.
pub(super) async fn into_log(mut partition: Rc<Partition>, tries: &mut u32) -> Option<Log> {
    loop {
        if partition.with_log(|log| log.is_idle()) {
            match Rc::try_unwrap(partition) {
                Ok(alone) => return Some(alone.into_log()),
                Err(shared) => partition = shared,
            }
        }
        let Some(left) = tries.checked_sub(1) else { break };
        *tries = left;
        runtime::sleep(RELEASE_PAUSE).await;
    }
    tracing::error!(
        topic = %partition.name.topic, partition = %partition.name,
        "cannot close the log because it is still in use; the next start recovers it"
    );
    None
}
