//! Kafka requests on behalf of the console's user.
//!
//! Requests to this broker run through its API handlers as the user, with their ACL checks, quotas and audit log. Kafka
//! has no way to ask another broker in a user's name, so those reads use this broker's credentials, and a view must
//! check the user's [`Permissions`] first. Changes that another broker must make go through [`Caller::change`].

use super::{Console, Error, Result};
use corelog_base::BrokerId;
use corelog_cluster::peer::Node;
use corelog_metadata::MetadataImage;
use corelog_metadata::image::TopicImage;
use corelog_protocol::{ApiKey, Request};
use corelog_ring::runtime;
use corelog_security::Principal;
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use corelog_server::local::{Change, ChangeError, Client, LocalNode, Permissions, PreviousOffsets, Service};
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// The listener's name in the audit log.
pub const LISTENER: &str = "corelog.console";
pub const CLIENT_ID: &str = "corelog-console";
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a broker or the controller may take for a change.
pub const CHANGE_TIMEOUT_MS: i32 = 30_000;

/// One HTTP request of a user who is logged in.
pub(super) struct Caller<'a> {
    pub console: &'a Console,
    pub node: &'a LocalNode,
    pub image: Arc<MetadataImage>,
    pub permissions: Permissions,
    pub peer: SocketAddr,
    service: &'a Service,
    client: Client<'a>,
}

impl<'a> Caller<'a> {
    pub fn new(console: &'a Console, peer: SocketAddr, principal: Principal) -> Self {
        Self::of_service(console, &console.service, peer, principal)
    }

    /// The same user, whose jobs give way to the cores.
    pub fn in_background(&self) -> Self {
        Self::of_service(self.console, &self.console.search_service, self.peer, self.principal())
    }

    fn of_service(console: &'a Console, service: &'a Service, peer: SocketAddr, principal: Principal) -> Self {
        Self::of_client(console, service, peer, service.client(peer, principal))
    }

    /// No ACL or quota applies to it.
    pub fn of_node(console: &'a Console) -> Self {
        Self::of_client(console, &console.service, (Ipv4Addr::LOCALHOST, 0).into(), console.service.node_client())
    }

    fn of_client(console: &'a Console, service: &'a Service, peer: SocketAddr, client: Client<'a>) -> Self {
        let permissions = client.permissions().clone();
        Self {
            console,
            node: &console.admin.node,
            image: permissions.image().clone(),
            permissions,
            service,
            peer,
            client,
        }
    }

    pub fn principal(&self) -> Principal {
        self.client.principal()
    }

    /// `None` for the node itself.
    pub fn user(&self) -> Option<String> {
        (!self.client.is_node()).then(|| self.principal().to_string())
    }

    /// Runs `job` off the core.
    pub async fn compute<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        self.service.compute(job).await
    }

    /// The same for a job that parses records or schemas, whose panic fails only this request.
    pub async fn isolate<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let result = self.service.isolate(&self.console.isolation, job).await;
        result.map_err(|error| Error::new(http::StatusCode::INTERNAL_SERVER_ERROR, format!("Cannot decode: {error}.")))
    }

    pub fn node_id(&self) -> BrokerId {
        self.node.shared().identity.node_id
    }

    /// A broker's address for the commands in a remedy.
    pub fn bootstrap_server(&self) -> String {
        let broker = self.image.broker(self.node_id()).or_else(|| self.image.live_brokers().next());
        let endpoint = broker.and_then(|broker| broker.endpoints.first());
        corelog_cluster::health::bootstrap_server(endpoint.map(|it| (&*it.host, it.port)))
    }

    /// A denial is audited as one of `api_key`.
    pub fn require(&self, api_key: ApiKey, operation: Operation, resource: ResourceType, name: &str) -> Result<()> {
        if self.client.authorize(api_key, operation, resource, name) {
            return Ok(());
        }
        Err(self.denial(operation, resource, name))
    }

    pub fn require_cluster(&self, api_key: ApiKey, operation: Operation) -> Result<()> {
        self.require(api_key, operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    fn denial(&self, operation: Operation, resource: ResourceType, name: &str) -> Error {
        let (principal, resource) = (self.principal(), resource.name().to_lowercase());
        Error::forbidden(format!("{principal} has no {} permission on {resource} {name}.", operation.name()))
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

    /// As [`Self::read`], from a controller.
    pub async fn read_controller<R: Request>(&self, controller: Node, request: &R) -> Result<R::Response> {
        let response = self.client.send_to_controller(controller, request, BROKER_TIMEOUT).await;
        response.map_err(|error| Error::unavailable(error.to_string()))
    }

    /// For an error message: whose credentials a request to `broker` had, if not the user's.
    pub fn via(&self, broker: BrokerId) -> String {
        match broker == self.node_id() {
            true => String::new(),
            false => format!(" from broker {} with this broker's credentials", broker.0),
        }
    }

    /// Has `broker` make a change, if the user's ACLs allow all of it.
    pub async fn change<R: Change>(&self, broker: BrokerId, request: &R) -> Result<R::Response> {
        self.replace_offsets(broker, request, PreviousOffsets::new()).await
    }

    /// As [`Self::change`]. The audit log gets the `previous` offsets too.
    pub async fn replace_offsets<R: Change>(
        &self,
        broker: BrokerId,
        request: &R,
        previous: PreviousOffsets,
    ) -> Result<R::Response> {
        let timeout = Duration::from_millis(CHANGE_TIMEOUT_MS as u64) + BROKER_TIMEOUT;
        self.client.send_change(broker, request, previous, timeout).await.map_err(|error| match error {
            ChangeError::Denied(operation, resource, name) => self.denial(operation, resource, &name),
            ChangeError::Remote(why) => Error::unavailable(format!(
                "Broker {} did not respond, and may or may not have made the change: {why}",
                broker.0
            )),
            ChangeError::UnknownResource | ChangeError::Local(_) => {
                Error::unavailable(format!("The {} request failed: {error}", R::API.name()))
            }
        })
    }

    /// The audit log has no lines for the produce requests of ordinary clients.
    pub fn audit_produce(&self, topic: &str, error_code: i16, details: Value) {
        self.client.audit_change(ApiKey::Produce, ResourceType::Topic, topic, error_code, details);
    }

    /// For a change that no Kafka request makes.
    pub fn audit_cluster_change(&self, api_key: ApiKey, details: Value) {
        self.client.audit_change(api_key, ResourceType::Cluster, CLUSTER_NAME, 0, details);
    }

    /// Runs this broker's handler as the user.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response> {
        let response = self.client.send(request).await;
        response.map_err(|why| Error::unavailable(format!("The {} request failed: {why}", R::API.name())))
    }
}

/// For reads that could otherwise wait as long as `who` is unreachable.
pub async fn within_timeout<T>(who: &str, read: impl Future<Output = Result<T>>) -> Result<T> {
    let timeout = async {
        runtime::sleep(BROKER_TIMEOUT).await;
        Err(Error::unavailable(format!("{who} did not respond in {} s.", BROKER_TIMEOUT.as_secs())))
    };
    futures_lite::future::or(read, timeout).await
}
