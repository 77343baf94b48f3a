//! Kafka requests with the node's own rights, to any broker: for a service's internal topics, and for records of many
//! users in one batch. No ACL or quota of a user applies, so the service checks and charges those first.

use super::client::frame;
use super::{ClientError, LocalNode};
use crate::api::{self, ConnectionInfo, Part, Reply, Response};
use crate::shard::cluster::{broker_connection, broker_node};
use crate::shard::{Requester, create_topics_for};
use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode};
use corelog_cluster::peer::{Cause, Connection, PeerError};
use corelog_config::SecurityProtocol;
use corelog_config::topic::TopicConfig;
use corelog_protocol::messages::create_topics_request::CreatableTopic;
use corelog_protocol::{Request, decode_all};
use corelog_security::Principal;
use std::io;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

/// A service's client on one core.
pub struct NodeClient {
    node: LocalNode,
    name: &'static str,
    connection: Rc<ConnectionInfo>,
}

/// A connection of the caller's own to another broker, for requests that wait there. It opens on first use.
#[derive(Default)]
pub struct BrokerConnection(Option<Connection>);

/// Why a request of a [`NodeClient`] has no response. It may have been executed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    Local(#[from] ClientError),
    #[error(transparent)]
    Remote(#[from] PeerError),
}

/// Why a topic was not created.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct CreateTopicError {
    /// Kafka's code.
    pub code: ErrorCode,
    message: String,
}

impl NodeClient {
    /// `name` becomes a part of the client id.
    pub fn new(node: &LocalNode, name: &'static str) -> Self {
        let peer = (Ipv4Addr::LOCALHOST, 0).into();
        let connection = ConnectionInfo::new(name.into(), peer, SecurityProtocol::Plaintext, Principal::anonymous());
        Self { node: node.clone(), name, connection: Rc::new(ConnectionInfo { is_node: true, ..connection }) }
    }

    /// Sends `request` once. Other brokers are reached over the core's pooled connections, within `timeout`.
    pub async fn send<R: Request>(
        &self,
        broker: BrokerId,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, RequestError> {
        let shard = &self.node.shard;
        if broker == shard.shared.identity.node_id {
            return Ok(self.send_locally(request).await?);
        }
        Ok(shard.cluster.send_to_broker(shard, broker, request, timeout).await?)
    }

    /// As [`Self::send`], over `connection`. A long poll must not occupy a pooled one.
    pub async fn send_over<R: Request>(
        &self,
        connection: &mut BrokerConnection,
        broker: BrokerId,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, RequestError> {
        let shard = &self.node.shard;
        if broker == shard.shared.identity.node_id {
            return Ok(self.send_locally(request).await?);
        }
        let node = broker_node(shard, broker).ok_or(PeerError { node: None, cause: Cause::UnknownBroker(broker) })?;
        connection.0.take_if(|open| *open.node() != node);
        let connection = connection.0.get_or_insert_with(|| broker_connection(&shard.shared, node, self.name));
        Ok(connection.send(request, timeout).await?)
    }

    /// Has the controller create `topic`, unless it exists. The metadata may show it only later.
    pub async fn create_topic(&self, topic: CreatableTopic) -> Result<(), CreateTopicError> {
        let refused = create_topics_for(&self.node.shard, Requester::BROKER, vec![topic]).await;
        let refused = refused.map_err(|code| CreateTopicError { code, message: code.to_string() })?;
        refused.into_iter().next().map_or(Ok(()), |result| {
            let code = ErrorCode::from_wire(result.error_code);
            Err(CreateTopicError { code, message: result.error_message.map_or_else(|| code.to_string(), String::from) })
        })
    }

    /// A topic's settings, with the broker's defaults.
    pub fn topic_config(&self, topic: &str) -> TopicConfig {
        let shard = &self.node.shard;
        shard.with_image(|image| shard.topic_config(image, topic))
    }

    /// Runs this broker's own handler.
    pub async fn send_locally<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        let (frame, version) = frame(request, self.name).map_err(ClientError::Encode)?;
        decode_all(self.exchange(frame).await?, version).map_err(ClientError::Decode)
    }

    async fn exchange(&self, frame: Bytes) -> Result<Bytes, ClientError> {
        let started = api::start(&self.node.shard, &self.connection, frame);
        match started.map_err(|why| ClientError::Refused(why.to_string()))?.reply.await {
            Reply::Send(Response::Memory(body)) => Ok(body),
            Reply::Send(Response::Parts(parts)) => read(parts).await.map_err(ClientError::Read),
            Reply::Silent => Err(ClientError::NoResponse),
            Reply::Close(why) => Err(ClientError::Refused(why.to_string())),
        }
    }
}

/// Reads the file ranges of a response without leaving the core: recent records are in the page cache.
async fn read(parts: Vec<Part>) -> io::Result<Bytes> {
    let mut body = Vec::with_capacity(parts.iter().map(Part::len).sum());
    for part in parts {
        let len = part.len();
        let bytes = match part {
            Part::Bytes(bytes) => bytes,
            Part::File { file, position, .. } => {
                Some(file.read(position, len).await?).filter(|it| it.len() >= len).ok_or_else(|| file.too_short())?
            }
        };
        body.extend_from_slice(&bytes);
    }
    Ok(body.into())
}
