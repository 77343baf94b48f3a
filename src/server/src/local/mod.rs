//! The node as other crates see it, for services that run in its process, such as the console.
//!
//! A [`LocalNode`] tells the node's configuration and metadata. A [`Service`] makes a [`Client`] for each user, which sends
//! Kafka requests through the node's own handlers. A [`NodeClient`] sends them with the node's own rights, to any broker.
//! Metrics and health come from [`LocalNode::monitor`].

mod access;
mod change;
mod client;
mod cores;
mod listener;
mod node_client;
mod partitions;
mod registry;
mod service;

pub use change::{Change, ChangeError};
pub use client::{Client, ClientError, Permissions};
pub use listener::{ConnectionPermit, ServiceListener};
pub use node_client::{BrokerConnection, CreateTopicError, NodeClient, RequestError};
pub use partitions::{PartitionError, REQUEST_TIMEOUT};
pub use registry::{FencedAppend, FencedAppendError};
pub use service::{Authenticated, Service};

pub use crate::api::PreviousOffsets;
pub use crate::partition::Approval;
pub use crate::shard::SharedServices;
pub use crate::shard::registry::{SchemaRegistry, ValidationError, ValidationRequest};
pub use crate::shard::remote::{broker_catalog, metadata_position};
pub use crate::shard::usage::{Counts, Meter};

use crate::monitor::Monitor;
use crate::shard::Shard;
use corelog_base::Now;
use corelog_base::services::{ServiceKind, ServiceShare};
use corelog_config::LiveSettings;
use corelog_metadata::MetadataImage;
use corelog_remote_storage::RemoteStorage;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The node of this process. A value stays on one core; [`LocalNode::post`] and [`LocalNode::call`] reach the others.
#[derive(Clone)]
pub struct LocalNode {
    shard: Rc<Shard>,
    ready: Arc<AtomicBool>,
}

impl LocalNode {
    pub(crate) fn new(shard: Rc<Shard>, ready: Arc<AtomicBool>) -> Self {
        Self { shard, ready }
    }

    /// What all cores share: the configuration at startup, the node's identity, its log directories and its budgets.
    pub fn shared(&self) -> &Arc<SharedServices> {
        &self.shard.shared
    }

    /// The memory and the descriptors that `service` may take.
    pub fn share(&self, service: ServiceKind) -> &ServiceShare {
        self.shard.shared.service_budget.of(service)
    }

    /// The configuration with its dynamic changes.
    pub fn live(&self) -> Arc<LiveSettings> {
        self.shard.live()
    }

    /// The newest metadata.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.shard.image()
    }

    /// Both clocks.
    pub fn now(&self) -> Now {
        self.shard.now()
    }

    /// Whether this is a broker of a cluster.
    pub fn is_member(&self) -> bool {
        self.shard.is_member()
    }

    /// Whether this is a controller, which has no partitions.
    pub fn is_controller(&self) -> bool {
        self.shard.is_controller()
    }

    /// Whether startup has finished. It stays true during shutdown.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Whether the node has stopped taking requests.
    pub fn is_stopping(&self) -> bool {
        self.shard.is_stopping()
    }

    /// The object store of a broker with tiered storage, once it is ready.
    pub fn remote_storage(&self) -> Option<RemoteStorage> {
        self.shard.shared.remote_logs.get().map(|logs| logs.storage.clone())
    }

    /// The generation in which this broker may write the store's catalog, if its last check found that it may.
    pub fn remote_generation(&self) -> Option<u32> {
        // A new version would replace the evidence.
        let is_uncompared = self.shard.shared.is_catalog_uncompared.load(Ordering::Relaxed);
        self.shard.shared.remote_logs.get()?.ownership.owned_generation().filter(|_| !is_uncompared)
    }

    /// Shows in health why the catalog in the object store is out of date, until it is called with `None`.
    pub fn set_catalog_error(&self, error: Option<String>) {
        if let Some(logs) = self.shard.shared.remote_logs.get() {
            logs.set_catalog_error(error);
        }
    }

    /// Metrics and health.
    pub fn monitor(&self) -> Monitor<'_> {
        Monitor(&self.shard)
    }
}
