//! Removes the replicas of deleted topics and those that were reassigned to other brokers.
//!
//! A log's directory and checkpoints go by topic name and partition. So no core opens a log while its name is
//! [busy](super::replicas::BusyNames).

use super::Shard;
use super::hung_disks::goes_on_without_slow_disks;
use super::maintenance::housekeeping::write_checkpoints;
use super::maintenance::stray_logs;
use super::replicas::{Lease, Retirement, Turn, retire};
use super::stop::RELEASE_TRIES;
use crate::partition::Partition;
use corelog_base::local::{join_all, oneshot};
use corelog_base::{ErrorCode, TopicIdPartition, TopicPartition};
use corelog_cluster::peer::before;
use corelog_log::directories::dirs::LogDirs;
use corelog_log::removal::deleted::remove_dir_after;
use corelog_metadata::{CleanSince, MetadataDelta, MetadataImage};
use corelog_ring::retry::SHORTAGE_PAUSE;
use corelog_ring::{errno, runtime};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// A metadata change waits no longer for the removals in one log directory.
const REMOVAL_WAIT_MAX: Duration = Duration::from_secs(1);

/// A replica that no longer serves, and whose files are still there.
struct Retired {
    id: TopicIdPartition,
    name: TopicPartition,
    partition: Option<Rc<Partition>>,
    lease: Lease,
    turn: Turn,
    /// `None` for a deleted topic.
    clean_since: Option<CleanSince>,
}

/// The partitions of deleted topics whose name belongs to a new topic in `image`.
pub(super) fn replaced<'a>(
    image: &'a MetadataImage,
    delta: &'a MetadataDelta,
) -> impl Iterator<Item = (TopicIdPartition, TopicPartition)> + 'a {
    delta.deleted_partitions().filter(|(_, name)| image.topic_by_name(&name.topic).is_some())
}

/// Closes and deletes those of `replicas` that this core has. Waiting requests fail with `error`.
pub(super) async fn remove(
    shard: &Rc<Shard>,
    replicas: impl Iterator<Item = (TopicIdPartition, TopicPartition)>,
    error: ErrorCode,
) {
    let mut by_dir = BTreeMap::<_, Vec<_>>::new();
    for (id, name) in replicas {
        if shard.replicas.is_offline(&id) || shard.replicas.open().contains_key(&id) {
            // A move also waits for its target disk, which must not hold up the other logs of this one.
            let moving_to = shard.log_dir_mover.move_of(&id).map(|moving| moving.target);
            let (partition, lease) = retire(shard, id, Retirement::Removed(error));
            let clean_since = shard.with_image(|image| image.partition(&id).map(|it| it.clean_since));
            let turn = shard.shared.busy_names.enqueue(&name);
            by_dir.entry((shard.shared.log_dirs.number_of_partition(&name), moving_to)).or_default().push(Retired {
                id,
                name: name.clone(),
                partition,
                lease,
                turn,
                clean_since,
            });
        }
        if shard.borrow_image().topic_by_id(&id.topic_id).is_none() {
            shard.shared.ledger.keep_deleted_topic(&shard.stats, id.topic_id, &name.topic);
        }
    }
    if by_dir.is_empty() {
        return;
    }
    let start = |replicas| {
        let (shard, (done, until_done)) = (shard.clone(), oneshot());
        runtime::spawn(async move {
            remove_files(&shard, replicas).await;
            done.send(());
        })
        .detach();
        until_done
    };
    let all_done = join_all(by_dir.into_values().map(start).collect());
    if goes_on_without_slow_disks(shard) {
        before(shard.now().mono.plus(REMOVAL_WAIT_MAX), all_done).await;
    } else {
        all_done.await;
    }
}

async fn remove_files(shard: &Shard, replicas: Vec<Retired>) {
    let (mut dirs, mut turns) = (Vec::new(), Vec::new());
    for Retired { id, name, partition, lease, turn, clean_since } in replicas {
        lease.granted().await;
        shard.shared.busy_names.until_turn(&turn).await;
        let removal = match &partition {
            Some(open) if clean_since.is_some_and(|since| open.may_have_only_copy(since)) => Removal::Keep,
            Some(_) => Removal::Delete,
            None => Removal::Unopened(clean_since),
        };
        if let Some(partition) = partition {
            until_unused(partition).await;
        }
        // A job may have added one while it ended.
        shard.shared.log_warnings.forget(&id);
        dirs.extend(shard.shared.log_dirs.number_of_partition(&name));
        delete(shard, id, name, removal).await;
        turns.push(turn);
    }
    write_checkpoints(shard, dirs).await;
    turns.into_iter().for_each(|turn| shard.shared.busy_names.end(turn));
}

/// A task that holds the partition is waited for a few seconds. A disk operation is always waited for: if it ran later,
/// it could change the files of the next log of this name.
pub(super) async fn until_unused(partition: Rc<Partition>) {
    for _ in 0..RELEASE_TRIES {
        if Rc::strong_count(&partition) == 1 && partition.with_log(|log| log.is_idle()) {
            return;
        }
        runtime::sleep(POLL_INTERVAL).await;
    }
    partition.with_log(|log| log.set_offline());
    while !partition.with_log(|log| log.has_no_job()) {
        runtime::sleep(POLL_INTERVAL).await;
    }
}

/// What becomes of the log of a replica that this broker no longer has.
#[derive(Clone, Copy)]
enum Removal {
    Delete,
    /// An unclean election may have left committed records only here.
    Keep,
    /// Its files decide. `None` for a deleted topic.
    Unopened(Option<CleanSince>),
}

impl Removal {
    /// Returns the directory to delete. Blocking.
    fn run(self, dirs: &LogDirs, id: TopicIdPartition, name: &TopicPartition) -> io::Result<Option<PathBuf>> {
        match self {
            Self::Delete => dirs.delete(id.topic_id, name),
            Self::Keep => {
                if let Some(path) = dirs.keep_reassigned(name)? {
                    tracing::warn!(
                        topic = %name.topic, partition = %name,
                        "the reassigned replica may have records that an unclean election has lost: kept as {}",
                        path.display()
                    );
                }
                Ok(None)
            }
            Self::Unopened(clean_since) => {
                if let Some(since) = clean_since
                    && dirs.last_epoch_on_disk(name)?.is_some_and(|epoch| !since.covers(epoch))
                {
                    Self::Keep.run(dirs, id, name)?;
                }
                dirs.delete_unopened(&id, name)
            }
        }
    }
}

/// Renames the directory at once, and removes its files after `file.delete.delay.ms`.
async fn delete(shard: &Shard, id: TopicIdPartition, name: TopicPartition, removal: Removal) {
    let delay = shard.topic_config(&shard.image(), &name.topic).file_delete_delay_ms;
    let renamed = loop {
        let (dirs, name) = (shard.shared.log_dirs.clone(), name.clone());
        match dirs.disk_of(&name).run_open(move || removal.run(&dirs, id, &name)).await {
            Err(e) if errno::is_out_of_descriptors(&e) && !shard.is_stopping() => runtime::sleep(SHORTAGE_PAUSE).await,
            renamed => break renamed,
        }
    };
    match renamed {
        Ok(None) => stray_logs::list_again(shard),
        Ok(Some(path)) => remove_dir_after(path, Duration::from_millis(u64::try_from(delay).unwrap_or(0))),
        Err(e) => tracing::error!(
            topic = %name.topic, partition = %name, topic_id = %id.topic_id, error = %e,
            "cannot delete the partition"
        ),
    }
}
