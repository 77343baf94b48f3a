//! Kafka requests on behalf of the console's user.
//!
//! Requests to this broker run through its API handlers as the user, with their ACL checks, quotas and audit log. Kafka
//! has no way to ask another broker in a user's name, so those reads use this broker's credentials, and a view must
//! check the user's [`Permissions`] first. Changes never go that way.

use super::{Console, Error, Result};
use corelog_base::BrokerId;
use corelog_metadata::MetadataImage;
use corelog_metadata::image::TopicImage;
use corelog_protocol::{ApiKey, Request};
use corelog_security::Principal;
use corelog_security::acl::{Operation, ResourceType};
use corelog_server::local::{Client, LocalNode, Permissions};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The listener's name in the audit log.
pub const LISTENER: &str = "corelog.console";
pub const CLIENT_ID: &str = "corelog-console";
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);

/// One HTTP request of a user who is logged in.
pub(super) struct Caller<'a> {
    pub console: &'a Console,
    pub node: &'a LocalNode,
    pub image: Arc<MetadataImage>,
    pub permissions: Permissions,
    client: Client<'a>,
}

impl<'a> Caller<'a> {
    pub fn new(console: &'a Console, peer: SocketAddr, principal: Principal) -> Self {
        let client = console.service.client(peer, principal);
        let permissions = client.permissions().clone();
        Self { console, node: &console.admin.node, image: permissions.image().clone(), permissions, client }
    }

    pub fn node_id(&self) -> BrokerId {
        self.node.shared().identity.node_id
    }

    /// A denial is audited as one of `api_key`.
    pub fn require(&self, api_key: ApiKey, operation: Operation, resource: ResourceType, name: &str) -> Result<()> {
        if self.client.authorize(api_key, operation, resource, name) {
            return Ok(());
        }
        let (principal, resource) = (self.client.principal(), resource.name().to_lowercase());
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
        let response = self.client.send_as_node(broker, request, BROKER_TIMEOUT).await;
        response.map_err(|error| Error::unavailable(format!("Broker {} did not respond: {error}", broker.0)))
    }

    /// Runs this broker's handler as the user.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response> {
        let response = self.client.send(request).await;
        response.map_err(|why| Error::unavailable(format!("The {} request failed: {why}", R::API.name())))
    }
}
