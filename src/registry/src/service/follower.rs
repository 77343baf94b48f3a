//! Follows the committed records of `_schemas` into images, as a consumer of its leader.

use super::topic::{self, unless_changed};
use super::{RETRY_BACKOFF, after};
use crate::TOPIC;
use crate::error::{Error, Result, code};
use crate::image::Image;
use corelog_base::local::{Event, Lock};
use corelog_base::services::{Failure, ServiceKind};
use corelog_base::state_budget::Charge;
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Uuid};
use corelog_cluster::peer::before;
use corelog_cluster::peer::leader::{FetchOptions, Fetched, Leader, OffsetSpec};
use corelog_ring::{clock, runtime};
use corelog_server::local::{Approval, BrokerConnection, LocalNode, NodeClient, PartitionError};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

const FETCH_WAIT: Duration = Duration::from_secs(5);
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// After this, a read is answered from what the broker has.
const RECENT_TIMEOUT: Duration = Duration::from_secs(2);
const CREATION_INTERVAL: Duration = Duration::from_secs(1);

/// Why the image does not advance. One that outlasts an election is logged, and tried less often.
struct Problem {
    failure: Failure,
    is_logged: bool,
}

/// See the module.
pub struct Follower {
    node: LocalNode,
    client: NodeClient,
    /// `None` while the topic is loaded.
    image: RefCell<Option<Arc<Image>>>,
    /// For validations by the published image.
    approval: RefCell<Approval>,
    published: Event,
    problem: RefCell<Option<Problem>>,
    syncing: Lock,
    syncs_begun: Cell<u64>,
    /// The number of the last one that succeeded.
    last_sync: Cell<u64>,
    /// The leader epoch in which the image was last known to match the log. Only an election can end that.
    matched_epoch: Cell<Option<LeaderEpoch>>,
}

impl Follower {
    pub fn new(node: &LocalNode) -> Self {
        let (image, approval, published, problem, syncing, syncs_begun, last_sync, matched_epoch) = Default::default();
        let client = NodeClient::new(node, "registry");
        Self {
            node: node.clone(),
            client,
            image,
            approval,
            published,
            problem,
            syncing,
            syncs_begun,
            last_sync,
            matched_epoch,
        }
    }

    pub fn current(&self) -> Option<Arc<Image>> {
        self.image.borrow().clone()
    }

    /// It is revoked when something is deleted from the current image.
    pub fn approval(&self) -> Approval {
        self.approval.borrow().clone()
    }

    pub fn has_problem(&self) -> bool {
        self.problem.borrow().is_some()
    }

    pub async fn loaded(&self, deadline: Instant) -> Result<Arc<Image>> {
        before(deadline, self.until(|_| true)).await.ok_or_else(|| self.unavailable())
    }

    /// The image with everything that was committed before this call.
    pub async fn catch_up(&self, deadline: Instant) -> Result<Arc<Image>> {
        let begun_before = self.syncs_begun.get();
        let caught_up = async {
            self.until(|_| true).await;
            let _turn = self.syncing.lock().await;
            if self.last_sync.get() <= begun_before {
                self.syncs_begun.set(self.syncs_begun.get() + 1);
                while !self.sync().await {
                    runtime::sleep(RETRY_BACKOFF).await;
                }
                self.last_sync.set(self.syncs_begun.get());
            }
            self.until(|_| true).await
        };
        before(deadline, caught_up).await.ok_or_else(|| self.unavailable())
    }

    /// As [`Self::catch_up`] if the leader answers soon; otherwise the current image, and false.
    pub async fn recent(&self, deadline: Instant) -> Result<(Arc<Image>, bool)> {
        self.loaded(deadline).await?;
        if !self.has_problem() {
            match self.catch_up(after(RECENT_TIMEOUT)).await {
                Ok(image) => return Ok((image, true)),
                Err(_) => self.note_problem("its leader does not answer"),
            }
        }
        Ok((self.loaded(deadline).await?, false))
    }

    async fn sync(&self) -> bool {
        let Some(partition) = &topic::partition(&self.node) else { return true };
        let reached = async {
            let end = self.client.offset(partition, OffsetSpec::HighWatermark).await.ok()?;
            Some(self.until(|image| image.topic_id == partition.id.topic_id && image.next_offset >= end).await)
        };
        unless_changed(&self.node, Some(partition), reached).await.flatten().is_some()
    }

    async fn until(&self, is_wanted: impl Fn(&Image) -> bool) -> Arc<Image> {
        loop {
            match self.current().filter(|image| is_wanted(image)) {
                Some(image) => return image,
                None => self.published.listen().await,
            }
        }
    }

    fn unavailable(&self) -> Error {
        let problem = self.problem.borrow();
        let loading = || format!("{TOPIC} cannot be read now: it is being loaded, or its leader does not answer");
        let reason = problem.as_ref().map_or_else(loading, |it| it.failure.reason().to_owned());
        Error::new(code::NO_LEADER, format!("The topic {reason}."))
    }

    fn note_problem(&self, reason: &str) {
        let (previous, was_logged) = self.problem.take().map(|it| (it.failure, it.is_logged)).unzip();
        let (now, message) = (clock::mono(), format!("{TOPIC} cannot be read now: {reason}"));
        let failure = self.node.shared().service_health.report_retriable(ServiceKind::Registry, message, previous, now);
        let is_logged = failure.is_shown(now);
        if is_logged && was_logged != Some(true) {
            tracing::warn!(reason, "the schema registry cannot read {TOPIC}");
        }
        self.problem.replace(Some(Problem { failure, is_logged }));
    }

    fn publish(&self, image: Option<&Image>) {
        let old = self.image.replace(image.map(|image| Arc::new(image.clone())));
        if old.map(|old| old.withdrawals) != image.map(|image| image.withdrawals) {
            self.approval.take().revoke();
        }
        self.published.notify();
    }

    /// Runs until the node stops. The topic is created only once: after a deletion the next change does that.
    pub async fn run(&self, mut creates_topic: bool) {
        while !self.node.is_ready() {
            runtime::sleep(RETRY_BACKOFF / 10).await;
        }
        let memory = &self.node.share(ServiceKind::Registry).memory;
        let (mut image, mut connection) = (Image::charging(memory), BrokerConnection::default());
        let mut charge = Charge::default();
        while !self.node.is_stopping() {
            memory.set(&mut charge, image.totals().bytes);
            let leader = topic::partition(&self.node);
            let known = leader.as_ref();
            let topic_id = known.map_or(Uuid::ZERO, |partition| partition.id.topic_id);
            if image.topic_id != topic_id {
                self.start_over(&mut image, topic_id, "was deleted");
            }
            let Some(partition) = known else {
                self.problem.take();
                self.publish(Some(&image));
                unless_changed(&self.node, None, self.wait_for_topic(creates_topic)).await;
                continue;
            };
            creates_topic = false;
            let Some(fetched) = unless_changed(&self.node, known, self.fetch(&mut connection, partition, &image)).await
            else {
                connection = BrokerConnection::default();
                continue;
            };
            if let Err(reason) = self.apply(&mut image, partition, fetched).await {
                self.note_problem(&reason);
                let is_lasting = self.problem.borrow().as_ref().is_some_and(|problem| problem.is_logged);
                unless_changed(&self.node, known, runtime::sleep(RETRY_BACKOFF * if is_lasting { 20 } else { 1 }))
                    .await;
            }
            // A fetch from this core's own partition may complete without ever waiting.
            runtime::let_others_run().await;
        }
    }

    async fn wait_for_topic(&self, creates_topic: bool) {
        if !creates_topic {
            return std::future::pending().await;
        }
        // Too few brokers have started, as a rule. A change that is refused for it tells the reason.
        if let Err(error) = topic::create(&self.node, &self.client).await {
            tracing::debug!("{error}");
        }
        runtime::sleep(CREATION_INTERVAL).await;
    }

    fn start_over(&self, image: &mut Image, topic_id: Uuid, event: &str) {
        if image.totals().versions > 0 {
            let versions = image.totals().versions;
            tracing::error!(versions, "{TOPIC} {event}; the schema registry keeps only what the topic has now");
        }
        *image = image.emptied(topic_id);
        self.publish(None);
    }

    async fn fetch(
        &self,
        connection: &mut BrokerConnection,
        leader: &Leader,
        image: &Image,
    ) -> Result<Fetched, PartitionError> {
        let is_following = self.image.borrow().is_some() && !self.has_problem();
        let wait = if is_following { FETCH_WAIT } else { Duration::ZERO };
        let unverified_epoch = image.last_epoch.filter(|_| self.matched_epoch.get() != Some(leader.epoch));
        let last_fetched_epoch = unverified_epoch.unwrap_or(LeaderEpoch::UNKNOWN);
        let options = FetchOptions { wait, last_fetched_epoch, ..FetchOptions::of_bytes(FETCH_BYTES_MAX) };
        self.client.follow(connection, leader, image.next_offset, options).await
    }

    async fn apply(
        &self,
        image: &mut Image,
        partition: &Leader,
        fetched: Result<Fetched, PartitionError>,
    ) -> Result<(), String> {
        let is_out_of_range = matches!(fetched, Err(PartitionError::Refused(ErrorCode::OffsetOutOfRange)));
        if is_out_of_range || fetched.as_ref().is_ok_and(|fetched| fetched.is_diverging) {
            let start = self.client.offset(partition, OffsetSpec::LogStart).await.map_err(topic::explain)?;
            if is_out_of_range && image.next_offset < start {
                (image.next_offset, image.last_epoch) = (start, None);
            } else {
                self.start_over(image, partition.id.topic_id, "has lost committed records");
            }
            return Ok(());
        }
        let Fetched { records, high_watermark, .. } = fetched.map_err(topic::explain)?;
        self.matched_epoch.set(Some(partition.epoch));
        let position = image.next_offset;
        if !records.is_empty() {
            let mut moved = std::mem::take(image);
            let applied;
            (applied, *image) = runtime::blocking(move || (moved.apply_batches(records), moved)).await;
            applied.map_err(|error| error.to_string())?;
        }
        if image.next_offset == position && position < high_watermark && self.current().is_none() {
            return Err(format!("its leader sends no records from offset {}", position.0));
        }
        self.problem.take();
        let published = self.current().map(|published| published.next_offset);
        if published.is_none() && image.next_offset >= high_watermark {
            tracing::info!(versions = image.totals().versions, "the schema registry has loaded {TOPIC}");
            self.publish(Some(image));
        } else if published.is_some_and(|offset| offset != image.next_offset) {
            self.publish(Some(image));
        }
        Ok(())
    }
}
