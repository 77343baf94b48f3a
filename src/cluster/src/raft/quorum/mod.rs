//! A controller's part in the quorum: the pure replica together with its disk and its connections, on one core.
//!
//! Whoever has an event steps the replica at once. What takes time is left to [`Quorum::run`]: `disk` writes, `outbound`
//! sends. `inbound` and `admin` serve the requests of other nodes.

mod admin;
mod awaited;
mod config;
pub(super) mod convert;
mod disk;
mod inbound;
mod outbound;
mod run;
mod status;
#[cfg(test)]
mod tests;

pub use awaited::AwaitedVoters;
pub use config::QuorumConfig;
pub use status::QuorumStatus;

use super::replica::{Action, DiskState, Event, Peer, Replica, Request, RequestId, Response, UpgradeError};
use crate::peer::Connection;
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Offset, local};
use corelog_metadata::store::{METADATA_PARTITION_DIR, Peeked, StoreConfig, StoreError, VoterLog};
use corelog_metadata::{MetadataImage, MetadataRecord};
use corelog_protocol::messages::AbortTransactionRecord;
use corelog_ring::process::installation::with_installed_paths;
use corelog_ring::{clock, process};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// The commit latency is measured for at most this many appends at a time.
const TIMED_APPENDS_MAX: usize = 1024;

/// Makes the records with which a leader begins its epoch, from the metadata at the log's end.
pub type FirstRecords = Box<dyn Fn(&MetadataImage) -> Vec<MetadataRecord>>;

/// See the module.
pub struct Quorum {
    /// Notified when the leader, the active epoch or the high watermark has changed, after the host was told.
    pub changed: local::Event,
    config: QuorumConfig,
    store: StoreConfig,
    dir: PathBuf,
    state: RefCell<State>,
    /// Notified after every step.
    stepped: local::Event,
}

struct State {
    replica: Replica,
    /// `None` while it is rewritten, and once it is closed.
    log: Option<VoterLog>,
    /// The image that the host was given last.
    published: MetadataImage,
    /// The last epoch in which this node was active, and its published high watermark.
    led: Option<(LeaderEpoch, Offset)>,
    disk: disk::Pending,
    unsent: Vec<(RequestId, Peer, Request)>,
    idle_connections: VecDeque<Connection>,
    handlers: BTreeMap<RequestId, local::Sender<Response>>,
    last_request: RequestId,
    first_records: Option<FirstRecords>,
    timed_appends: VecDeque<(Offset, Instant)>,
    stats: status::Stats,
    /// The last failure of a request, as a reason for having no leader.
    last_error: Option<String>,
    /// Once set, the replica takes no more steps.
    outcome: Option<Result<(), StoreError>>,
}

impl State {
    fn log(&mut self) -> Result<&mut VoterLog, StoreError> {
        self.log.as_mut().ok_or(StoreError::Append(corelog_log::AppendError::Offline))
    }

    /// The first failure is the one reported.
    fn end(&mut self, outcome: Result<(), StoreError>) {
        if !matches!(self.outcome, Some(Err(_))) {
            self.outcome = Some(outcome);
        }
        self.handlers.clear();
    }
}

impl Quorum {
    /// Recovers the log; `peeked` is what the checks before the start read. Nothing is sent until [`Self::run`].
    pub async fn open(
        config: QuorumConfig,
        store: StoreConfig,
        peeked: Option<Peeked>,
    ) -> Result<Rc<Self>, StoreError> {
        let (log, found): (VoterLog, DiskState) = disk::open(&store, peeked).await?;
        let seed = u64::from_le_bytes(process::random_array());
        let state = State {
            replica: Replica::new(config.replica.clone(), found, clock::mono(), seed),
            log: Some(log),
            published: MetadataImage::default(),
            led: None,
            disk: disk::Pending::default(),
            unsent: Vec::new(),
            idle_connections: VecDeque::new(),
            handlers: BTreeMap::new(),
            last_request: 0,
            first_records: None,
            timed_appends: VecDeque::new(),
            stats: status::Stats::default(),
            last_error: None,
            outcome: None,
        };
        let listener = &config.replica.listener;
        let is_unreachable = |voter: &&super::Voter| super::Endpoint::find(&voter.endpoints, listener).is_none();
        if let Some(voter) = state.replica.voters().iter().find(is_unreachable) {
            tracing::warn!(voter = %voter.key.id, %listener, "a voter lacks the first of controller.listener.names");
        }
        let (changed, stepped) = Default::default();
        let dir = store.dir.join(METADATA_PARTITION_DIR);
        Ok(Rc::new(Self { changed, config, store, dir, state: RefCell::new(state), stepped }))
    }

    fn step(&self, event: Event) {
        let state = &mut *self.state.borrow_mut();
        if state.outcome.is_none()
            && let Err(error) = self.try_step(state, event)
        {
            state.end(Err(error));
        }
        self.stepped.notify();
    }

    fn try_step(&self, state: &mut State, event: Event) -> Result<(), StoreError> {
        let (now, mut was_elected) = (clock::now(), false);
        state.replica.note_last_batch(state.log.as_ref().and_then(VoterLog::last_batch).map(convert::last_batch));
        for action in state.replica.step(now.mono, event) {
            match action {
                Action::Send(id, peer, request) => state.unsent.push((id, peer, request)),
                Action::Respond(id, response) => {
                    if let Some(handler) = state.handlers.remove(&id) {
                        handler.send(response);
                    }
                }
                Action::StoreElection(election) => state.disk.election = Some(election),
                Action::AppendControl(epoch, batch) => {
                    was_elected |= batch.elected_by.is_some();
                    let records = convert::control_records(batch, self.store.node_id, state.replica.voters());
                    state.stats.appended_records += records.len() as u64;
                    state.log()?.append_control(&records, epoch, now.wall)?;
                }
                Action::AppendFetched(bytes) => state.stats.fetched_records += state.log()?.append_batches(&bytes)?,
                Action::Rewrite(rewrite) => state.disk.rewrite = Some((rewrite, state.replica.election().epoch)),
                Action::Recovered => tracing::info!("the metadata log is up to date; this controller may vote"),
                Action::RecoveryTimedOut => tracing::warn!(
                    "no leader within corelog.quorum.recovery.timeout.ms, so this controller now votes for an intact log \
                     without the missing voters. Metadata changes that only they have would be lost"
                ),
                Action::LeaderRefused(why) | Action::Superseded(why) => {
                    tracing::error!(
                        dir = %self.dir.display(),
                        "{why}. Nothing was changed; see {}",
                        with_installed_paths("docs/recover/RESTORING_A_VOTER.md")
                    );
                    state.last_error = Some(why);
                }
            }
        }
        if was_elected && state.replica.is_leader() {
            let (epoch, mut end) = (state.replica.election().epoch, None);
            if state.log()?.in_transaction() {
                let abort = AbortTransactionRecord { reason: Some("Controller failover".into()) };
                end = Some(state.log()?.append(vec![abort.into()], epoch, now.wall)?);
            }
            let records = state.first_records.as_ref().zip(state.log.as_ref()).map(|(of, log)| of(log.latest_image()));
            if let Some(records) = records.filter(|records| !records.is_empty()) {
                end = Some(state.log()?.append(records, epoch, now.wall)?);
            }
            return end.map_or(Ok(()), |end| self.try_step(state, Event::Appended(end)));
        }
        Ok(())
    }

    /// These records are appended together with each election of this node. So a voter that has reached the end of its log has them.
    pub fn set_first_records(&self, records: Option<FirstRecords>) {
        self.state.borrow_mut().first_records = records;
    }

    /// Whether a change of the present leader is committed, and with it any first records of that leader.
    pub fn has_committed_change(&self) -> bool {
        let state = self.state.borrow();
        let first = state.log.as_ref().and_then(VoterLog::first_change);
        first.is_some_and(|it| it.epoch == state.replica.election().epoch && it.offset <= state.published.offset())
    }

    /// Gives the replica a request and waits for its response.
    async fn handle(&self, request: Request) -> Response {
        let (sender, response) = local::oneshot();
        let id = {
            let state = &mut *self.state.borrow_mut();
            if state.outcome.is_some() {
                return Response::bare(ErrorCode::NotLeaderOrFollower);
            }
            state.last_request += 1;
            state.handlers.insert(state.last_request, sender);
            state.last_request
        };
        self.step(Event::Request(id, request));
        response.await.unwrap_or_else(|_| Response::bare(ErrorCode::NotLeaderOrFollower))
    }

    /// The epoch that this node leads, once its first record is committed.
    pub fn active_epoch(&self) -> Option<i32> {
        let state = self.state.borrow();
        state.replica.active_epoch().filter(|_| state.outcome.is_none()).map(|epoch| epoch.0)
    }

    /// Whether this node has reached a leader's high watermark since it started, and the host has that image.
    pub fn has_caught_up(&self) -> bool {
        self.state.borrow().published.offset() >= Offset::ZERO
    }

    /// The metadata at the log's end, including uncommitted records.
    pub fn latest_image(&self) -> Arc<MetadataImage> {
        let state = self.state.borrow();
        Arc::new(state.log.as_ref().map_or(&state.published, VoterLog::latest_image).clone())
    }

    /// The offset of the next record.
    pub fn end_offset(&self) -> Offset {
        self.state.borrow().replica.log().end().offset
    }

    /// Appends `records` as one change and returns the log's end. More than one batch becomes a metadata transaction.
    ///
    /// # Errors
    /// Nothing is appended then: NOT_CONTROLLER; KAFKA_STORAGE_ERROR while the disk is full; UNKNOWN_SERVER_ERROR for
    /// records that cannot be encoded or do not apply to the latest image.
    pub fn append(&self, epoch: i32, records: Vec<MetadataRecord>) -> Result<Offset, ErrorCode> {
        if self.state.borrow().log.as_ref().is_some_and(VoterLog::is_backlogged) {
            tracing::warn!("resigning because the disk does not keep up with the metadata log");
            self.resign();
        }
        if self.active_epoch() != Some(epoch) {
            return Err(ErrorCode::NotController);
        }
        if records.is_empty() {
            return Ok(self.end_offset());
        }
        let (mut state, now, count) = (self.state.borrow_mut(), clock::now(), records.len());
        if state.replica.is_disk_full() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let end = state.log().and_then(|log| log.append(records, LeaderEpoch(epoch), now.wall)).map_err(|error| {
            tracing::error!(%error, "a metadata change was not appended");
            ErrorCode::UnknownServerError
        })?;
        state.stats.appended_records += count as u64;
        if state.timed_appends.len() < TIMED_APPENDS_MAX {
            state.timed_appends.push_back((end, now.mono));
        }
        drop(state);
        self.step(Event::Appended(end));
        Ok(end)
    }

    /// Waits until the log is committed up to `end` and the host has been given the image.
    ///
    /// # Errors
    /// NOT_CONTROLLER if `epoch` ends first. The next leader may still commit the records.
    pub async fn until_committed(&self, epoch: i32, end: Offset) -> Result<(), ErrorCode> {
        loop {
            let changed = self.changed.listen();
            if self.state.borrow().led.is_some_and(|(led, committed)| led.0 == epoch && committed >= end) {
                return Ok(());
            }
            if self.active_epoch() != Some(epoch) {
                return Err(ErrorCode::NotController);
            }
            changed.await;
        }
    }

    /// Gives up the leadership, if this node has it.
    pub fn resign(&self) {
        self.step(Event::Resign);
    }

    /// Appends the records that set `kraft.version`, unless it is `level` already. They end at [`Self::end_offset`].
    pub fn upgrade_kraft_version(&self, level: i16, validate_only: bool) -> Result<(), UpgradeError> {
        self.state.borrow().replica.check_upgrade(level)?;
        if !validate_only && level > self.kraft_version() {
            tracing::warn!("upgrading kraft.version to {level}, which cannot be undone: the log now holds the voters");
            self.step(Event::UpgradeKRaftVersion);
        }
        Ok(())
    }
}
