//! Runs the observer: one request in flight, the local log, its snapshots and retention.

use super::observer::{Action, Observer, ObserverConfig};
use super::quorum::convert;
use super::replica::{LastBatch, is_recovered_since};
use crate::peer::{Cause, Connection, Node, PeerError, before};
use corelog_base::{Backoff, Offset};
use corelog_config::failover::METADATA_WAIT_MIN;
use corelog_config::meta_properties::META_PROPERTIES;
use corelog_log::removal::deleted::remove_after;
use corelog_metadata::MetadataImage;
use corelog_metadata::store::{DiskJob, ObservedLog, SnapshotFile, SnapshotId, StoreError, decode_batches};
use corelog_protocol::ApiKey;
use corelog_ring::{clock, fs, runtime};
use futures_lite::future::{or, poll_once};
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Short, because heartbeats wait for the next leader too.
const BACKOFF_MAX: Duration = Duration::from_millis(250);
/// Before a snapshot that found no space is fetched again.
const FULL_DISK_PAUSE: Duration = Duration::from_secs(1);
/// What loading a snapshot writes besides it: an empty segment and some small files.
const INSTALL_SPARE_BYTES: u64 = 64 << 10;
/// How long deleted segments and snapshots stay under their new names, as in Kafka.
pub(super) const DELETE_DELAY: Duration = Duration::from_secs(60);
/// The disk's timeout is split into so many waits. A long step on this core uses up only one, so the disk is not blamed.
const DISK_WAITS: u32 = 8;

/// Whether its disk keeps a voter from following the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VoterDisk {
    /// Writes complete in time.
    #[default]
    Healthy,
    /// A write has not completed.
    Stalled,
    /// A write lacks space. That does not pass by itself.
    Full,
}

/// The node on which the observer or the quorum runs.
pub trait QuorumHost {
    /// A new connection to a controller.
    fn connection(&self, controller: Node) -> Connection;
    /// The leader was found, or the reason why there is none.
    fn leader_changed(&self, leader: Result<&Node, &str>);
    /// Committed metadata. The first image reaches the leader's high watermark; later ones never go back.
    fn committed(&self, image: &MetadataImage);
    /// The disk holds up the observer, or no longer does.
    fn set_stalled(&self, _is_stalled: bool) {}
    /// This voter's disk has stalled, or has recovered. A stalled voter reports no leader, even if one is active.
    /// Its broker may follow `other_voters` meanwhile.
    fn set_voter_disk(&self, _disk: VoterDisk, _other_voters: Vec<Node>) {}
    /// True once after the node at the leader's address has denied being the leader. The observer's own connection may be
    /// from before the address changed hands.
    fn take_leader_refusal(&self) -> bool {
        false
    }
    /// Completes when the observer has to stop.
    fn until_closing(&self) -> impl Future<Output = ()>;
    /// For the jitter of back-offs.
    fn random(&self) -> u64;
}

/// Why a broker cannot go on following the quorum.
#[derive(Debug, thiserror::Error)]
pub enum ObserverError {
    /// The configured controller has another `cluster.id`.
    #[error("{reason}")]
    WrongCluster { reason: String },
    #[error(
        "{conflict}. The quorum was recovered from a shorter metadata log than this broker's. To give up the changes \
         that only this broker has, remove {dir}; read \"A majority of voters is lost\" in docs/recover/LOST_QUORUM.md \
         first"
    )]
    QuorumRecovered { conflict: String, dir: PathBuf },
    #[error("{0}. The cluster's metadata.version may be newer than this corelog")]
    UnknownContent(#[source] StoreError),
    #[error(transparent)]
    Store(StoreError),
    /// For an error of the log that names no file.
    #[error("{0}: {1}")]
    StoreIn(PathBuf, #[source] StoreError),
}

/// See the module.
pub struct Driver<H> {
    host: Rc<H>,
    observer: Observer,
    connection: Connection,
    /// The leader that the host was told.
    leader: Option<Node>,
    backoff: Backoff,
    /// The wait before the next request.
    pause: Option<Duration>,
    caught_up: bool,
    snapshot: Option<runtime::Task<Result<SnapshotFile, StoreError>>>,
    /// The last update of the disk marker.
    marker: Option<runtime::Task<()>>,
    /// A write or flush that has outlasted the wait for it.
    writing: Option<runtime::Task<DiskJob>>,
}

impl<H: QuorumHost> Driver<H> {
    /// Follows the quorum until the host closes, then closes the log.
    pub async fn run(host: Rc<H>, config: ObserverConfig, mut log: ObservedLog) -> Result<(), ObserverError> {
        let backoff_min = config.member.quorum_retry_backoff.max(Duration::from_millis(1));
        let observer = Observer::new(config, log.end().epoch);
        let mut driver = Self {
            connection: host.connection(observer.target().clone()),
            host: host.clone(),
            observer,
            leader: None,
            backoff: Backoff::new(backoff_min, backoff_min.max(BACKOFF_MAX)),
            pause: None,
            caught_up: false,
            snapshot: None,
            marker: None,
            writing: None,
        };
        let closing = async || {
            host.until_closing().await;
            None
        };
        // Only the exchange is cancelled, never a write.
        while let Some(action) = or(closing(), async { Some(driver.exchange(&log).await) }).await {
            if matches!(action, Err(PeerError { cause: Cause::Disconnected(_), .. })) && driver.observer.reconnect() {
                continue;
            }
            let action = action.unwrap_or_else(|error| Action::Retry(driver.explain(&error)));
            log = match driver.perform_watched(action, log).await {
                Err(ObserverError::Store(error)) if error.lacks_resources() && poll_once(closing()).await.is_some() => {
                    return Ok(());
                }
                performed => performed?,
            };
        }
        driver.write(&mut log, true).await.map_err(ObserverError::Store)?;
        driver.finish_snapshot(&mut log).await;
        if let Some(task) = driver.marker.take() {
            task.await;
        }
        let epoch = driver.observer.epoch();
        match runtime::blocking(move || log.close(epoch)).await {
            // The next start recovers the log.
            Err(error) if error.lacks_resources() => Ok(()),
            closed => closed.map_err(ObserverError::Store),
        }
    }

    fn explain(&self, error: &PeerError) -> String {
        let controllers = &self.observer.config().member.controllers;
        let has_one_address = controllers.windows(2).all(|it| (&it[0].host, it[0].port) == (&it[1].host, it[1].port));
        error.explain_for_controller(has_one_address && !self.caught_up)
    }

    async fn exchange(&mut self, log: &ObservedLog) -> Result<Action, PeerError> {
        if let Some(pause) = self.pause.take() {
            runtime::sleep(pause).await;
        }
        let (target, connected) = (self.observer.target(), self.connection.node());
        if self.host.take_leader_refusal() || (&target.host, target.port) != (&connected.host, connected.port) {
            self.connection = self.host.connection(target.clone());
        }
        let timeout = self.observer.config().member.quorum_request_timeout;
        if let Some(request) = self.observer.fetch_snapshot() {
            return Ok(self.observer.snapshot_fetched(&self.connection.send(&request, timeout).await?));
        }
        let version = self.connection.version(ApiKey::Fetch, timeout).await?;
        if let Some(batch) = log.last_batch().filter(|_| self.observer.leader().is_none()).map(convert::last_batch) {
            let request = self.observer.fetch_again(version, batch);
            return Ok(self.observer.fetched_again(batch, &self.connection.send(&request, timeout).await?));
        }
        let request = self.observer.fetch(version, log.end(), !self.caught_up || log.awaits_commit());
        Ok(self.observer.fetched(&self.connection.send(&request, timeout).await?))
    }

    fn disk_timeout(&self) -> Duration {
        self.observer.config().member.quorum_request_timeout.max(METADATA_WAIT_MIN)
    }

    /// While the disk holds up the observer, the host has no leader. So it sends no heartbeats, and its leaderships move.
    async fn perform_watched(&mut self, action: Action, log: ObservedLog) -> Result<ObservedLog, ObserverError> {
        let (host, dir) = (self.host.clone(), log.dir().to_owned());
        let wait = self.disk_timeout() / DISK_WAITS;
        // A broker that is catching up leads nothing, and has to register meanwhile.
        let is_watched = self.caught_up;
        let outcome = {
            let mut work = pin!(self.perform(action, log));
            if !is_watched {
                return work.await;
            }
            for _ in 0..DISK_WAITS {
                if let Some(outcome) = before(clock::mono().plus(wait), &mut work).await {
                    return outcome;
                }
            }
            let why = format!("the disk of the metadata log {} has stalled", dir.display());
            tracing::error!("{why}: this broker sends no heartbeats until it follows the metadata again");
            host.leader_changed(Err(&why));
            host.set_stalled(true);
            work.await
        };
        host.set_stalled(false);
        self.leader = None;
        outcome
    }

    async fn perform(&mut self, action: Action, mut log: ObservedLog) -> Result<ObservedLog, ObserverError> {
        let (now, dir) = (clock::now(), log.dir().to_owned());
        // Until then the leader may turn out to have another log.
        let is_following = matches!(action, Action::Append { .. }) || log.end().offset == Offset::ZERO;
        let done = match action {
            Action::Continue => Ok(log),
            Action::Compare(ours, records) => {
                let first = decode_batches(&records).next().and_then(Result::ok);
                if first.is_some_and(|batch| ours.contradicts(convert::last_batch(batch.end))) {
                    self.refuse_leader(&log, &other_records(&log, ours))?;
                }
                Ok(log)
            }
            Action::Append { records, high_watermark } => {
                self.backoff.reset();
                self.append(&mut log, &records, high_watermark).await.map(|()| log)
            }
            Action::Truncate(diverging) => {
                if let Err(error) = log.check_truncation(diverging) {
                    return self.refuse_leader(&log, &error.to_string()).map(|()| log);
                }
                self.pause = Some(self.backoff.next(self.host.random()));
                // Only committed batches are written, so no write is under way if this cuts a file.
                self.rewrite(log, move |log| log.truncate(diverging, now)).await
            }
            Action::Install(id, bytes) => {
                tracing::info!("loading the controller's metadata snapshot {} ({} bytes)", id.file_name(), bytes.len());
                self.write(&mut log, true).await.map_err(ObserverError::Store)?;
                self.finish_snapshot(&mut log).await;
                let (log, bytes, checked) = check_snapshot(log, id, bytes).await;
                if let Err(error @ (StoreError::Damaged(..) | StoreError::UnrelatedSnapshot)) = checked {
                    return self.refuse_leader(&log, &error.to_string()).map(|()| log);
                }
                // After a failure in the middle the log would stay closed until there is space.
                let (path, needed) = (dir.clone(), bytes.len() as u64 + INSTALL_SPARE_BYTES);
                if runtime::blocking(move || fs::free_and_total_bytes(&path)).await.is_ok_and(|(free, _)| free < needed)
                {
                    self.retry(&log, &format!("{} has no space for the metadata snapshot", dir.display()));
                    self.pause = Some(FULL_DISK_PAUSE);
                    return Ok(log);
                }
                self.rewrite(log, move |log| log.install(id, &bytes, now)).await
            }
            Action::Retry(why) => {
                self.retry(&log, &why);
                Ok(log)
            }
            // One reused address must not stop a broker that has already found its cluster.
            Action::WrongCluster if self.caught_up || !self.observer.is_target_configured() => {
                self.retry(&log, &self.wrong_cluster(&log));
                Ok(log)
            }
            Action::WrongCluster => return Err(ObserverError::WrongCluster { reason: self.wrong_cluster(&log) }),
        };
        if is_following {
            self.announce_leader();
        }
        done.map_err(|error| match error {
            StoreError::Content(_) => ObserverError::UnknownContent(error),
            StoreError::Io(..) | StoreError::Damaged(..) => ObserverError::Store(error),
            _ => ObserverError::StoreIn(dir, error),
        })
    }

    /// A change that runs out of resources leaves the files as a crash would. The next fetch asks for it again.
    async fn rewrite(
        &self,
        log: ObservedLog,
        change: impl FnOnce(ObservedLog) -> Result<ObservedLog, StoreError> + Send + 'static,
    ) -> Result<ObservedLog, StoreError> {
        let config = log.config().clone();
        let mut outcome = runtime::blocking(move || change(log)).await;
        while let Err(error) = &outcome
            && error.lacks_resources()
            && before(clock::mono().plus(BACKOFF_MAX), self.host.until_closing()).await.is_none()
        {
            tracing::warn!(%error, "the metadata log waits for resources");
            let (config, now) = (config.clone(), clock::now());
            outcome = runtime::blocking(move || ObservedLog::open(config, now, None)).await;
        }
        outcome
    }

    fn announce_leader(&mut self) {
        if let Some(leader) = self.observer.leader().filter(|leader| self.leader.as_ref() != Some(*leader)) {
            tracing::info!(
                "the active controller is node {} at {}:{}",
                leader.id,
                leader.host.escape_debug(),
                leader.port
            );
            self.host.leader_changed(Ok(leader));
            self.leader = Some(leader.clone());
        }
    }

    /// The leader's log contradicts committed records of this one. The rest of the quorum may still have them, unless it
    /// was recovered: then only the operator can decide, and the error ends the broker.
    fn refuse_leader(&mut self, log: &ObservedLog, conflict: &str) -> Result<(), ObserverError> {
        let dir = log.dir().display();
        if is_recovered_since(log.end().epoch, self.observer.epoch()) {
            return Err(ObserverError::QuorumRecovered { conflict: conflict.into(), dir: log.dir().to_owned() });
        }
        let why = format!(
            "{conflict}: {} has lost metadata or was formatted again. Restore the controllers, or remove {dir} to accept \
             their metadata",
            self.observer.target()
        );
        self.observer.forget_leader(log.end().epoch);
        self.retry(log, &why);
        Ok(())
    }

    async fn append(
        &mut self,
        log: &mut ObservedLog,
        records: &[u8],
        high_watermark: Offset,
    ) -> Result<(), StoreError> {
        log.append(records, high_watermark)?;
        if let Some(image) = log.committed_image() {
            self.caught_up |= high_watermark > Offset::ZERO && log.end().offset >= high_watermark;
            if self.caught_up {
                self.host.committed(image);
            }
        }
        self.write(log, !log.has_room()).await?;
        if self.writing.is_some() {
            return Ok(());
        }
        self.update_marker(log).await;
        if let Some(task) = &mut self.snapshot
            && let Some(outcome) = poll_once(task).await
        {
            self.snapshot = None;
            snapshot_ended(log, outcome).await;
        }
        if let Some(job) = log.due_snapshot(clock::now()) {
            self.snapshot = Some(runtime::spawn(runtime::blocking(move || job.run())));
        }
        Ok(())
    }

    /// Writes what was applied. Without `must_finish` a slow step goes on in the background: the broker's other disks may be healthy.
    async fn write(&mut self, log: &mut ObservedLog, must_finish: bool) -> Result<(), StoreError> {
        // Not shorter, because snapshots and the marker wait until all is written.
        let deadline = clock::mono().plus(self.disk_timeout() / 2);
        loop {
            let is_late = self.writing.is_some();
            if !is_late {
                self.writing = log.next_job(clock::now())?.map(|job| runtime::spawn(job.run()));
            }
            let done = match &mut self.writing {
                None => None,
                Some(task) if must_finish => Some(task.await),
                Some(task) if is_late => poll_once(task).await,
                Some(task) => before(deadline, task).await,
            };
            let Some(job) = done else { return Ok(()) };
            self.writing = None;
            match log.complete(job) {
                Err(error) if error.is_disk_full() => {
                    tracing::warn!("{}: {error}; metadata is kept in memory until there is space", log.dir().display());
                    return Ok(());
                }
                completed => completed?,
            }
        }
    }

    /// Does not wait: a stalled log directory may occupy the blocking threads, and the broker must go on following.
    async fn update_marker(&mut self, log: &mut ObservedLog) {
        if let Some(task) = &mut self.marker
            && poll_once(task).await.is_none()
        {
            return;
        }
        self.marker = log.due_marker().map(|job| {
            runtime::spawn(async {
                if let Err(error) = runtime::blocking(job).await {
                    tracing::warn!("cannot note how far the metadata log is committed: {error}");
                }
            })
        });
    }

    async fn finish_snapshot(&mut self, log: &mut ObservedLog) {
        if let Some(task) = self.snapshot.take() {
            snapshot_ended(log, task.await).await;
        }
    }

    fn retry(&mut self, log: &ObservedLog, why: &str) {
        let member = &self.observer.config().member;
        let voters = log.voters(&member.controller_listener);
        let voters: Vec<_> = voters.map(|(id, host, port)| Node { id, host: host.into(), port }).collect();
        tracing::warn!("looking for the active controller ({}): {why}", member.controllers_property);
        self.observer.try_next(voters);
        self.leader = None;
        self.host.leader_changed(Err(why));
        self.pause = Some(self.backoff.next(self.host.random()));
    }

    fn wrong_cluster(&self, log: &ObservedLog) -> String {
        let (config, target) = (self.observer.config(), self.observer.target());
        format!(
            "the controller at {}:{} belongs to another cluster than cluster.id={} in {}: check {}, or format empty log \
             directories with that cluster's id",
            target.host.escape_debug(),
            target.port,
            config.cluster_id.escape_debug(),
            log.dir().with_file_name(META_PROPERTIES).display(),
            config.member.controllers_property
        )
    }
}

fn other_records(log: &ObservedLog, ours: LastBatch) -> String {
    format!("{}: the controller has other records at offset {}", log.dir().display(), ours.fetch_position().offset)
}

async fn check_snapshot(
    log: ObservedLog,
    id: SnapshotId,
    bytes: Vec<u8>,
) -> (ObservedLog, Vec<u8>, Result<(), StoreError>) {
    runtime::blocking(move || {
        let checked = log.check_snapshot(id, &bytes);
        (log, bytes, checked)
    })
    .await
}

async fn snapshot_ended(log: &mut ObservedLog, outcome: Result<SnapshotFile, StoreError>) {
    let Some(shortening) = log.snapshot_ended(outcome, clock::now()) else { return };
    match runtime::blocking(move || shortening.run()).await {
        Ok(renamed) => remove_after(renamed, DELETE_DELAY),
        Err(error) => tracing::warn!("old files of the metadata log remain until the next start: {error}"),
    }
}
