//! Kafka requests on behalf of the console's user.
//!
//! Requests to this broker run through its API handlers as the user, with their ACL checks, quotas and audit log. Kafka
//! has no way to ask another broker in a user's name, so those reads use this broker's credentials, and a view must
//! check the user's [`Permissions`] first. Changes never go that way.

use super::{Console, Error, Result};
use bytes::Bytes;
use corelog_base::BrokerId;
use corelog_config::SecurityProtocol;
use corelog_metadata::MetadataImage;
use corelog_metadata::image::TopicImage;
use corelog_protocol::messages::RequestHeader;
use corelog_protocol::{ApiKey, Request, decode_all, encode_to_bytes};
use corelog_security::Principal;
use corelog_security::acl::{Operation, Requester, ResourceType};
use corelog_server::api::{self, ConnectionInfo, Part, Reply, RequestContext, Response};
use corelog_server::shard::Shard;
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The listener's name in the audit log.
const LISTENER: &str = "corelog.console";
const CLIENT_ID: &str = "corelog-console";
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);

/// One HTTP request of a user who is logged in.
pub(super) struct Caller<'a> {
    pub console: &'a Console,
    pub shard: &'a Rc<Shard>,
    pub image: Arc<MetadataImage>,
    pub permissions: Permissions,
    connection: Rc<ConnectionInfo>,
}

/// The user's ACLs, for filtering lists on any thread.
#[derive(Clone)]
pub struct Permissions {
    image: Arc<MetadataImage>,
    requester: Option<Requester>,
}

impl Permissions {
    pub fn allow(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        self.requester.as_ref().is_none_or(|it| it.authorizer(self.image.acls()).allows(operation, resource, name))
    }

    pub fn describe_topic(&self, name: &str) -> bool {
        self.allow(Operation::Describe, ResourceType::Topic, name)
    }

    /// The topics that the user may know of.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.image.topics().filter(|topic| self.describe_topic(&topic.name))
    }
}

impl<'a> Caller<'a> {
    pub fn new(console: &'a Console, peer: SocketAddr, principal: Principal) -> Self {
        let shard = &console.admin.shard;
        let (image, authorizer) = (shard.image(), shard.shared.config.authorizer.clone());
        let requester = authorizer.map(|config| Requester { config, principal: principal.clone(), host: peer.into() });
        let permissions = Permissions { image: image.clone(), requester };
        Self { console, shard, image, permissions, connection: Rc::new(connection(peer, principal)) }
    }

    pub fn node_id(&self) -> BrokerId {
        self.shard.shared.identity.node_id
    }

    /// A denial is audited as one of `api_key`.
    pub fn require(&self, api_key: ApiKey, operation: Operation, resource: ResourceType, name: &str) -> Result<()> {
        if self.permissions.allow(operation, resource, name) {
            return Ok(());
        }
        let context = RequestContext {
            shard: self.shard.clone(),
            connection: self.connection.clone(),
            api_key,
            api_version: 0,
            client_id: Some(CLIENT_ID.into()),
            now: self.shard.now(),
            denials: Default::default(),
            charged_bytes: Default::default(),
        };
        context.audit_denial(operation.name(), resource.name(), name);
        let (principal, resource) = (self.connection.principal.borrow(), resource.name().to_lowercase());
        Err(Error::forbidden(format!("{principal} has no {} permission on {resource} {name}.", operation.name())))
    }

    /// The permission is checked first, so that a denial does not reveal whether the topic exists.
    pub fn topic(&self, api_key: ApiKey, operation: Operation, name: &str) -> Result<Arc<TopicImage>> {
        self.require(api_key, operation, ResourceType::Topic, name)?;
        self.image.topic_by_name(name).cloned().ok_or_else(|| Error::not_found(format!("Topic {name} does not exist.")))
    }

    /// Reads from any broker. The caller has checked the user's permission.
    pub async fn read<R: Request>(&self, broker: BrokerId, request: &R) -> Result<R::Response> {
        if broker == self.node_id() {
            return self.send(request).await;
        }
        let response = self.shard.cluster.send_to_broker(self.shard, broker, request, BROKER_TIMEOUT).await;
        response.map_err(|error| Error::unavailable(format!("Broker {} did not respond: {error}", broker.0)))
    }

    /// Runs this broker's handler as the user.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response> {
        let failed = |why: &dyn Display| Error::unavailable(format!("The {} request failed: {why}", R::API.name()));
        let version = api::table::find(R::API as i16).map_or(0, |api| *api.versions.end());
        let header = RequestHeader {
            request_api_key: R::API as i16,
            request_api_version: version,
            correlation_id: 0,
            client_id: Some(CLIENT_ID.into()),
        };
        let header = encode_to_bytes(&header, R::API.request_header_version(version)).map_err(|e| failed(&e))?;
        let frame = [header, encode_to_bytes(request, version).map_err(|e| failed(&e))?].concat();
        let started = api::start(self.shard, &self.connection, frame.into()).map_err(|e| failed(&e))?;
        let body = match started.reply.await {
            Reply::Send(Response::Memory(body)) => body,
            Reply::Send(Response::Parts(parts)) => {
                self.console.compute(|| join(parts)).await.map_err(|e| failed(&e))?
            }
            Reply::Silent => return Err(failed(&"no response")),
            Reply::Close(why) => return Err(failed(&why)),
        };
        decode_all(body, version).map_err(|e| failed(&e))
    }
}

pub fn connection(peer: SocketAddr, principal: Principal) -> ConnectionInfo {
    ConnectionInfo::new(LISTENER.into(), peer, SecurityProtocol::Plaintext, principal)
}

/// Reads the file ranges of a response. Blocks.
fn join(parts: Vec<Part>) -> io::Result<Bytes> {
    let mut body = Vec::with_capacity(parts.iter().map(Part::len).sum());
    for part in parts {
        match part {
            Part::Bytes(bytes) => body.extend_from_slice(&bytes),
            Part::File { file, position, len } => {
                let start = body.len();
                body.resize(start + len as usize, 0);
                if file.read_at(&mut body[start..], position)? < len as usize {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
    }
    Ok(body.into())
}
