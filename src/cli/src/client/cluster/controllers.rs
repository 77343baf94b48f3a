//! `--bootstrap-controller` (KIP-919): controllers do not serve Metadata, so DescribeCluster finds the active one.

use super::{At, Cluster};
use crate::client::{Ask, ClientError, Options};
use corelog_config::CLOSED_CONTROLLER_LISTENER;
use corelog_protocol::Message;
use corelog_protocol::messages::metadata_response::MetadataResponseBroker;
use corelog_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse, MetadataResponse};

const BROKER_ENDPOINTS: i8 = 1;
const CONTROLLER_ENDPOINTS: i8 = 2;

/// Whether a request may go to a controller that is not the active one.
pub(super) fn served_by_standby<Q: Ask>() -> bool {
    Q::KEY == DescribeClusterRequest::KEY
}

impl Cluster {
    /// A client whose bootstrap addresses are controller listeners.
    pub fn of_controllers(options: Options) -> Self {
        Self { of_controllers: true, ..Self::new(options) }
    }

    /// Whether the nodes are controllers.
    pub fn is_of_controllers(&self) -> bool {
        self.of_controllers
    }

    /// The brokers, or the controllers, in one attempt.
    ///
    /// # Errors
    /// Also if the bootstrap address belongs to the other kind of node.
    pub fn describe_cluster(&mut self, include_fenced_brokers: bool) -> Result<DescribeClusterResponse, ClientError> {
        let endpoint_type = if self.of_controllers { CONTROLLER_ENDPOINTS } else { BROKER_ENDPOINTS };
        let request = DescribeClusterRequest { endpoint_type, include_fenced_brokers, ..Default::default() };
        let response = self.ask(At::Any, &request)?;
        ClientError::check(response.error_code, response.error_message.as_deref()).map(|()| response)
    }

    /// A single controller address that refuses connections may be that of a standalone node.
    pub(super) fn with_controller_advice(&self, error: ClientError) -> ClientError {
        let is_only_address = self.of_controllers && self.options.bootstrap.len() == 1 && self.brokers.is_empty();
        match error {
            ClientError::Network(why) if is_only_address && why.contains("refused") => {
                ClientError::Network(format!("{why}; {CLOSED_CONTROLLER_LISTENER}, or use --bootstrap-server"))
            }
            other => other,
        }
    }

    pub(super) fn controller_metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse, ClientError> {
        if topics.is_none_or(|topics| !topics.is_empty()) {
            return Err(ClientError::Unsupported("Controllers do not list topics: use --bootstrap-server.".into()));
        }
        let described = self.describe_cluster(false)?;
        if described.controller_id < 0 {
            // This controller may be cut off from the quorum: the next attempt starts with another.
            self.silent.extend(self.first.take().map(|connection| connection.endpoint().clone()));
            self.connections.clear();
        }
        let nodes = described.brokers.into_iter();
        let nodes = nodes.map(|it| MetadataResponseBroker {
            node_id: it.broker_id,
            host: it.host,
            port: it.port,
            rack: it.rack,
        });
        let metadata = MetadataResponse {
            brokers: nodes.collect(),
            cluster_id: Some(described.cluster_id),
            controller_id: described.controller_id,
            ..Default::default()
        };
        self.learn(&metadata);
        Ok(metadata)
    }
}
