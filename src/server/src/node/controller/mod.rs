//! Start and stop of a controller: one shard on a thread of its own, which serves the controller listeners.
//!
//! In a combined node the broker is an ordinary member. It sends its requests to the active controller over the network, but
//! has no metadata log of its own: this controller mails it the committed images. The controller stops after the broker.

mod registration;

use super::Failure;
use super::stalled_dirs::report_stalled_dirs;
use super::startup::{self, Startup};
use crate::shard::cluster::controller_connection;
use crate::shard::{Ending, Shard, inactive_keys, take_controller_image};
use corelog_cluster::peer::{Connection, Node};
use corelog_cluster::raft::{Endpoint, Quorum, QuorumConfig, QuorumHost, VoterDisk};
use corelog_metadata::loader::Loader;
use corelog_metadata::store::{self, Peeked};
use corelog_metadata::{MetadataImage, MetadataRecord};
use corelog_ring::mailbox::Sender;
use corelog_ring::runtime;
use futures_lite::future::or;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// What the controller of a combined node tells its broker.
pub enum QuorumEvent {
    /// The active controller, or why there is none.
    Leader(Result<Node, String>),
    /// Committed metadata.
    Committed(Arc<MetadataImage>),
    /// Whether its disk keeps the controller from following the leader, and the voters that the broker may follow instead.
    Disk(VoterDisk, Vec<Node>),
    /// The last event.
    Stopped(Result<(), String>),
}

struct Controller {
    shard: Rc<Shard>,
    broker: Option<Sender<QuorumEvent>>,
    has_committed_image: Cell<bool>,
}

/// Starts, serves and stops. `broker` is that of a combined node.
pub async fn run(shard: &Rc<Shard>, startup: Startup, broker: Option<Sender<QuorumEvent>>) -> Ending {
    let controller = Rc::new(Controller { shard: shard.clone(), broker, has_committed_image: Cell::new(false) });
    let outcome = controller.serve(startup).await.map_err(|Failure(why)| why);
    shard.stop_serving();
    tracing::info!("{}", if controller.broker.is_some() { "the controller has stopped" } else { "stopped" });
    controller.tell_broker(QuorumEvent::Stopped(outcome.clone()));
    match outcome {
        Ok(()) => shard.until_end().await,
        Err(why) => Ending::Failed(why),
    }
}

impl Controller {
    async fn serve(self: &Rc<Self>, mut startup: Startup) -> Result<(), Failure> {
        let (shard, shared) = (&self.shard, &self.shard.shared);
        startup::begin(shard, &startup).await?;
        let dir = shared.config.metadata_log_dir.clone();
        let bootstrap = runtime::blocking(move || store::read_bootstrap_checkpoint(&dir)).await;
        let bootstrap = bootstrap.map_err(|error| Failure(error.to_string()))?;
        let bootstrap = bootstrap.unwrap_or_else(|| store::bootstrap_records(&[]));
        take_controller_image(shard, Arc::new(image_at_start(startup.peeked.as_ref(), &bootstrap)?));
        let endpoints = shared.endpoints.iter().map(|at| Endpoint {
            listener: at.listener.clone(),
            host: at.host.clone(),
            port: at.port,
        });
        let config = QuorumConfig::new(
            &shared.config,
            &shared.identity.cluster_id,
            shared.identity.metadata_directory_id,
            endpoints.collect(),
        )
        .map_err(Failure::of)?;
        let open = async |store, peeked| Quorum::open(config.clone(), store, peeked).await;
        let Some(quorum) = startup::open_metadata_log(shard, startup.peeked.take(), open).await else { return Ok(()) };
        let quorum = quorum.map_err(|error| Failure(error.to_string()))?;
        let restored = startup::restored_backup(shard).await?;
        let _control = shard.control.start(shard, quorum.clone(), bootstrap, restored);
        startup.accept(shard).await?;
        // Without waiting for a leader: the other voters may be started only once this one is ready.
        if self.broker.is_none() {
            runtime::spawn(report_stalled_dirs(shard.clone())).detach();
            startup.announce_ready(shard);
        }
        let registering = async {
            registration::register(shard).await;
            std::future::pending().await
        };
        or(quorum.run(self.clone()), registering).await.map_err(Failure::of)
    }

    fn tell_broker(&self, event: QuorumEvent) {
        if let Some(broker) = &self.broker {
            // A broker that has stopped needs no more metadata.
            let _ = broker.send(event);
        }
    }
}

/// Voters log in before anything is known to be committed: by the local log, or by what formatting left.
fn image_at_start(peeked: Option<&Peeked>, bootstrap: &[MetadataRecord]) -> Result<MetadataImage, Failure> {
    if let Some(image) = peeked.map(Peeked::image).filter(|image| image.metadata_version() > 0) {
        return Ok(image.clone());
    }
    let mut loader = Loader::default();
    let applied = loader.apply(bootstrap, MetadataImage::default().provenance());
    applied.map_err(|error| Failure(format!("{}: {error}", store::BOOTSTRAP_CHECKPOINT)))?;
    Ok(loader.image().clone())
}

impl QuorumHost for Controller {
    fn connection(&self, controller: Node) -> Connection {
        controller_connection(&self.shard.shared, controller, "raft")
    }

    fn leader_changed(&self, leader: Result<&Node, &str>) {
        self.shard.cluster.set_active_controller(&self.shard, leader.ok().cloned());
        self.tell_broker(QuorumEvent::Leader(leader.cloned().map_err(str::to_owned)));
    }

    fn committed(&self, image: &MetadataImage) {
        // Before the first leader's bootstrap records.
        if image.metadata_version() == 0 {
            return;
        }
        let image = Arc::new(image.clone());
        take_controller_image(&self.shard, image.clone());
        if !self.has_committed_image.replace(true) && self.broker.is_none() {
            inactive_keys::log_of_controller(&self.shard, &image);
        }
        self.tell_broker(QuorumEvent::Committed(image));
    }

    fn set_voter_disk(&self, disk: VoterDisk, other_voters: Vec<Node>) {
        self.tell_broker(QuorumEvent::Disk(disk, other_voters));
    }

    async fn until_closing(&self) {
        self.shard.until_end().await;
    }

    fn random(&self) -> u64 {
        self.shard.random_u64()
    }
}
