//! The quorum's disk task. It does one thing at a time, so all appends that arrive during a flush share the next one.

use super::{Quorum, convert};
use crate::raft::driver::DELETE_DELAY;
use crate::raft::replica::{DiskState, Election, Event, Rewrite};
use corelog_base::{Instant, LeaderEpoch, Offset};
use corelog_log::removal::deleted::remove_after;
use corelog_metadata::store::disk_marker::Verdict;
use corelog_metadata::store::{Peeked, QuorumState, SnapshotFile, StoreConfig, StoreError, VoterLog, disk_marker};
use corelog_ring::{clock, runtime};
use futures_lite::future::{or, pending};
use std::rc::Rc;
use std::time::Duration;

/// The pause after a write that found no space.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The disk marker is replaced and flushed this often while records are committed. In between it is only overwritten.
const MARKER_INTERVAL: Duration = Duration::from_secs(5);

type SnapshotTask = runtime::Task<Result<SnapshotFile, StoreError>>;

/// What the replica has asked for, besides the batches that the log itself keeps.
#[derive(Default)]
pub(super) struct Pending {
    pub election: Option<Election>,
    /// With the epoch of the leader that asked for it.
    pub rewrite: Option<(Rewrite, LeaderEpoch)>,
    /// What the disk marker says, and when it was replaced.
    marked: Option<(Offset, Instant)>,
    is_marked_superseded: bool,
}

async fn open_log(store: &StoreConfig, peeked: Option<Peeked>) -> Result<VoterLog, StoreError> {
    let (store, now) = (store.clone(), clock::now());
    let mut log = runtime::blocking(move || VoterLog::open(store, now, peeked)).await?;
    log.flush_recovered().await?;
    Ok(log)
}

pub(super) async fn open(store: &StoreConfig, peeked: Option<Peeked>) -> Result<(VoterLog, DiskState), StoreError> {
    let log = open_log(store, peeked).await?;
    let (dir, index) = (log.dir().to_owned(), convert::log_index(&log));
    let end = index.end().offset;
    let (own, has_other_voters) = (store.node_id, index.voters.is_none() && store.static_voters.len() > 1);
    let inspect = move || -> Result<_, StoreError> {
        let (stored, verdict) = (QuorumState::read(&dir)?, disk_marker::check(&dir, end)?);
        // An only voter has committed all that it wrote. The added voters may have begun another log without it.
        let has_grown = has_other_voters && stored.as_ref().is_some_and(|it| it.voters.as_deref() == Some(&[own]));
        let verdict = match verdict {
            Verdict::Intact(_) if has_grown => Verdict::Intact(end),
            Verdict::Suspect(why, _) if has_grown => Verdict::Suspect(why, end),
            other => other,
        };
        match verdict {
            // Before the first fetch, after which the log no longer looks empty.
            Verdict::Suspect(_, committed) => disk_marker::write_restored(&dir, committed)?,
            // Before `quorum-state` names the added voters.
            Verdict::Intact(committed) if has_grown => disk_marker::write(&dir, committed)?,
            Verdict::Intact(_) | Verdict::Superseded => {}
        }
        Ok((stored, verdict))
    };
    let (stored, verdict) = runtime::blocking(inspect).await?;
    let (committed, needs_recovery) = match verdict {
        Verdict::Intact(committed) => (committed, false),
        Verdict::Superseded => (Offset::ZERO, false),
        Verdict::Suspect(why, committed) => {
            tracing::info!(dir = %log.dir().display(), "checking the metadata log with the other voters because {why}");
            (committed, true)
        }
    };
    let election = stored.map(convert::election).unwrap_or_default();
    let (committed, superseded) = (committed.max(log.evidently_committed()), verdict == Verdict::Superseded);
    Ok((log, DiskState { election, log: index, committed, needs_recovery, superseded }))
}

impl Quorum {
    /// Runs until the quorum has ended, then closes the log.
    pub(super) async fn run_disk(self: Rc<Self>) {
        let mut snapshot = None;
        let outcome = self.write_until_ended(&mut snapshot).await;
        self.state.borrow_mut().end(outcome);
        self.stepped.notify();
        if let Some(task) = snapshot {
            self.snapshot_ended(task.await).await;
        }
        match self.close().await {
            Err(error) if !error.lacks_resources() => self.state.borrow_mut().end(Err(error)),
            _ => {}
        }
    }

    async fn write_until_ended(&self, snapshot: &mut Option<SnapshotTask>) -> Result<(), StoreError> {
        while self.state.borrow().outcome.is_none() {
            let wake = or(self.stepped.listen(), self.changed.listen());
            let was_full = self.state.borrow().replica.is_disk_full();
            match self.write_pending(snapshot).await {
                Err(error) if error.lacks_resources() => {
                    tracing::error!(dir = %self.dir.display(), %error, "the metadata log is waiting for space, descriptors or memory");
                    self.step(Event::DiskFull(true));
                    runtime::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                written => written?,
            }
            if was_full {
                tracing::info!(dir = %self.dir.display(), "the metadata log is being written again");
                self.step(Event::DiskFull(false));
            }
            let finished = async {
                match snapshot.as_mut() {
                    Some(task) => Some(task.await),
                    None => pending().await,
                }
            };
            let woken = async {
                wake.await;
                None
            };
            if let Some(outcome) = or(finished, woken).await {
                *snapshot = None;
                self.snapshot_ended(outcome).await;
            }
        }
        Ok(())
    }

    async fn write_pending(&self, snapshot: &mut Option<SnapshotTask>) -> Result<(), StoreError> {
        self.store_election().await?;
        let rewrite = self.state.borrow_mut().disk.rewrite.take();
        if let Some((rewrite, epoch)) = rewrite {
            if let Some(task) = snapshot.take() {
                self.snapshot_ended(task.await).await;
            }
            self.rewrite(rewrite, epoch).await?;
        }
        if self.state.borrow().log.is_none() {
            let log = open_log(&self.store, None).await?;
            let index = convert::log_index(&log);
            self.state.borrow_mut().log = Some(log);
            self.step(Event::Rewritten(index));
        }
        self.write_log().await?;
        let due = self.state.borrow_mut().log()?.due_snapshot(clock::now());
        if let Some(job) = due {
            *snapshot = Some(runtime::spawn(runtime::Disk::of(&self.dir).run(move || job.run())));
        }
        self.renew_marker(MARKER_INTERVAL).await
    }

    async fn store_election(&self) -> Result<(), StoreError> {
        loop {
            let Some(election) = self.state.borrow().disk.election else { return Ok(()) };
            let (state, dir) = (convert::quorum_state(election, &self.state.borrow().replica), self.dir.clone());
            runtime::Disk::of(&self.dir).run(move || state.write(&dir)).await?;
            self.state.borrow_mut().disk.election = None;
            self.step(Event::ElectionStored);
        }
    }

    async fn write_log(&self) -> Result<(), StoreError> {
        let write = self.state.borrow_mut().log()?.begin_write(clock::now())?;
        if let Some(mut job) = write {
            let result = job.run().await;
            self.state.borrow_mut().log()?.complete_write(job, result)?;
        }
        let flush = self.state.borrow_mut().log()?.begin_flush();
        if let Some(job) = flush {
            let result = job.run().await;
            let flushed = self.state.borrow_mut().log()?.complete_flush(job, result)?;
            self.state.borrow_mut().stats.flushes += 1;
            self.step(Event::Flushed(flushed));
        }
        Ok(())
    }

    /// Leaves the log closed. What did not succeed is asked for again after the next fetch.
    async fn rewrite(&self, rewrite: Rewrite, epoch: LeaderEpoch) -> Result<(), StoreError> {
        let Some(log) = self.state.borrow_mut().log.take() else { return Ok(()) };
        match rewrite {
            Rewrite::Truncate(end) => {
                tracing::info!("truncating the metadata log to offset {end}, where it diverges from the leader's");
                runtime::Disk::of(&self.dir).run(move || log.truncate(end)).await
            }
            Rewrite::Install(end, bytes) => {
                let id = convert::snapshot_id(end);
                tracing::info!("loading the leader's metadata snapshot {} ({} bytes)", id.file_name(), bytes.len());
                let installed = runtime::Disk::of(&self.dir).run(move || log.install(id, &bytes)).await;
                if matches!(installed, Err(StoreError::UnrelatedSnapshot)) {
                    self.step(Event::UnrelatedSnapshot(epoch));
                    return Ok(());
                }
                let Err(StoreError::Content(error)) = installed else { return installed };
                tracing::error!(%error, "cannot read the leader's metadata snapshot {}", id.file_name());
                runtime::sleep(RETRY_INTERVAL).await;
                Ok(())
            }
        }
    }

    async fn snapshot_ended(&self, outcome: Result<SnapshotFile, StoreError>) {
        let written = outcome.as_ref().ok().map(|file| convert::snapshot_end(file.id));
        let end = |log: &mut VoterLog| (log.snapshot_ended(outcome, clock::now()), convert::snapshot_end(log.start()));
        let Some((shortening, start)) = self.state.borrow_mut().log.as_mut().map(end) else { return };
        let newest = written.or(self.state.borrow().replica.log().snapshot);
        if let Some(snapshot) = newest {
            self.step(Event::Snapshotted { snapshot, start });
        }
        let Some(shortening) = shortening else { return };
        match runtime::Disk::of(&self.dir).run(move || shortening.run()).await {
            Ok(renamed) => remove_after(renamed, DELETE_DELAY),
            Err(error) => tracing::warn!(%error, "old files of the metadata log remain until the next start"),
        }
    }

    /// Writes the marker after the start or the recovery, and after commits. It is replaced if it is older than `interval`.
    async fn renew_marker(&self, interval: Duration) -> Result<(), StoreError> {
        let (committed, now) = (self.state.borrow_mut().log()?.durably_committed(), clock::mono());
        let committed = committed.max(self.state.borrow().replica.committed_at_start());
        if self.state.borrow().replica.is_superseded() {
            return self.mark_superseded().await;
        }
        let marked = self.state.borrow().disk.marked;
        let is_current = marked.is_some_and(|(marked, _)| marked >= committed && !interval.is_zero());
        if is_current || self.state.borrow().replica.is_recovering() {
            return Ok(());
        }
        let dir = self.dir.clone();
        let replaced_at = marked.filter(|(marked, at)| *marked > Offset::ZERO && now.since(*at) < interval);
        match replaced_at {
            Some(_) => runtime::Disk::of(&self.dir).run(move || disk_marker::advance(&dir, committed)).await?,
            None => runtime::Disk::of(&self.dir).run(move || disk_marker::write(&dir, committed)).await?,
        }
        self.state.borrow_mut().disk.marked = Some((committed, replaced_at.map_or(now, |(_, at)| at)));
        Ok(())
    }

    async fn mark_superseded(&self) -> Result<(), StoreError> {
        if !self.state.borrow().disk.is_marked_superseded {
            let dir = self.dir.clone();
            runtime::Disk::of(&self.dir).run(move || disk_marker::supersede(&dir)).await?;
            self.state.borrow_mut().disk.is_marked_superseded = true;
        }
        Ok(())
    }

    async fn close(&self) -> Result<(), StoreError> {
        if self.state.borrow().log.is_none() || !matches!(self.state.borrow().outcome, Some(Ok(()))) {
            return Ok(());
        }
        // Also brings the file's version in line with `kraft.version`.
        let election = self.state.borrow().replica.election();
        self.state.borrow_mut().disk.election = Some(election);
        self.store_election().await?;
        self.write_log().await?;
        self.renew_marker(Duration::ZERO).await?;
        let log = self.state.borrow_mut().log.take();
        runtime::blocking(move || log.map_or(Ok(()), VoterLog::close)).await
    }
}
