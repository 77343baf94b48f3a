//! Authorization (docs/secure/AUTHORIZATION.md). [`table`] lists what each API checks and names its guard. A guard
//! runs before the handler, in the same poll and so under the same metadata image. It refuses the request, or takes out
//! the items that are denied and adds their errors to the handler's response. Without an authorizer no guard runs.

mod catching_up;
mod cluster;
mod configs;
mod groups;
mod offsets;
pub(super) mod table;
mod topics;
mod transactions;

pub(super) use cluster::cluster_action;

use super::RequestContext;
use corelog_base::ErrorCode;
use corelog_config::AuthorizerConfig;
use corelog_protocol::Str;
use corelog_security::acl::{
    AclsImage, Authorizer, CLUSTER_NAME, Operation, Requester, ResourceType, supported_operations,
};
use std::collections::BTreeSet;

/// Completes a handler's response.
type Amendment<R> = Box<dyn FnOnce(&RequestContext, &mut R)>;

/// What a guard decides about a request whose response is `R`.
pub enum Verdict<R> {
    /// The handler answers.
    Pass,
    /// The handler answers what is left of the request, and its response is amended.
    Amend(Amendment<R>),
    /// The handler does not run.
    Refuse(R),
}

impl<R> Verdict<R> {
    /// What is to be done to the handler's response.
    pub fn into_amendment(self) -> Option<Amendment<R>> {
        if let Self::Amend(amendment) = self { Some(amendment) } else { None }
    }

    fn amend(amendment: impl FnOnce(&RequestContext, &mut R) + 'static) -> Self {
        Self::Amend(Box::new(amendment))
    }

    fn of(checked: Result<(), ErrorCode>, response: impl FnOnce(i16) -> R) -> Self {
        checked.map_or_else(|error| Self::Refuse(response(error.code())), |()| Self::Pass)
    }
}

impl RequestContext {
    /// Whether the client may do what it asked for. A denial is reported.
    pub fn authorize(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        let allowed = self.is_authorized(operation, resource_type, name);
        if !allowed {
            self.denied(operation, resource_type, name);
        }
        allowed
    }

    /// As [`Self::authorize`], without a report: for filtering lists, and where another permission would do as well.
    pub fn is_authorized(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        debug_assert!(
            self.shard.is_controller()
                || self.api_key == corelog_protocol::ApiKey::Envelope
                || table::checks(self.api_key).contains(&(operation, resource_type)),
            "{operation:?} on {resource_type:?} is missing in the table's row of {:?}",
            self.api_key
        );
        self.with_authorizer(|authorizer| authorizer.allows(operation, resource_type, name)).unwrap_or(true)
    }

    /// As [`Self::authorize`], with the error that Kafka has for the type of resource.
    pub fn require(&self, operation: Operation, resource_type: ResourceType, name: &str) -> Result<(), ErrorCode> {
        if self.authorize(operation, resource_type, name) {
            return Ok(());
        }
        Err(match resource_type {
            _ if self.awaits_acls() => catching_up::NOT_READY,
            ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceType::Cluster => ErrorCode::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => ErrorCode::DelegationTokenAuthorizationFailed,
        })
    }

    /// Every denial that the client is told of passes here.
    #[cold]
    fn denied(&self, operation: Operation, resource_type: ResourceType, name: &str) {
        self.audit_denial(operation.name(), resource_type.name(), name);
    }

    /// CREATE on the cluster, or on the topic.
    pub(super) fn authorize_topic_creation(&self, name: &str) -> bool {
        self.is_authorized(Operation::Create, ResourceType::Cluster, CLUSTER_NAME)
            || self.authorize(Operation::Create, ResourceType::Topic, name)
    }

    /// The authorized-operations field of a response (KIP-430).
    pub(super) fn authorized_operations(&self, resource_type: ResourceType, name: &str) -> i32 {
        let supported = supported_operations(resource_type);
        self.with_authorizer(|authorizer| authorizer.operations(resource_type, name) & supported).unwrap_or(supported)
    }

    /// The same for the cluster; empty for a client that may not describe it.
    pub(super) fn authorized_cluster_operations(&self) -> i32 {
        let operations = self.authorized_operations(ResourceType::Cluster, CLUSTER_NAME);
        if operations & Operation::Describe.bit() == 0 { 0 } else { operations }
    }

    /// The principals of the client's groups, sorted.
    pub(super) fn groups(&self) -> Vec<String> {
        let groups = self.with_authorizer(|it| BTreeSet::from_iter(it.groups().map(str::to_owned)));
        groups.into_iter().flatten().collect()
    }

    /// False where every client may do everything.
    pub fn has_authorizer(&self) -> bool {
        self.shard.shared.config.authorizer.is_some() && !self.connection.is_node
    }

    /// Whether the client is this node, or another broker with CLUSTER_ACTION. Only while brokers of an older release are
    /// registered, whose connections carry no proof, a broker's client id is enough.
    pub(super) fn is_from_broker(&self) -> bool {
        let may_act = |it: Authorizer<'_>| it.allows(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME);
        let has_older = || self.shard.with_image(|image| image.brokers().any(|it| !it.hands_over()));
        let is_broker = || self.has_broker_proof() || self.client_id().starts_with("broker-") && has_older();
        self.connection.is_node || is_broker() && self.with_authorizer(may_act).unwrap_or(true)
    }

    /// The client, for checks that a coordinator makes later; `None` without an authorizer.
    pub(super) fn acl_requester(&self) -> Option<Requester> {
        let config = self.shard.shared.config.authorizer.clone()?;
        Some(Requester {
            config,
            principal: self.connection.principal.borrow().clone(),
            host: self.connection.peer.into(),
        })
    }

    fn with_authorizer<T>(&self, decide: impl FnOnce(Authorizer<'_>) -> T) -> Option<T> {
        let config = self.shard.shared.config.authorizer.as_deref().filter(|_| !self.connection.is_node)?;
        let (principal, host) = (&*self.connection.principal.borrow(), self.connection.peer.into());
        if self.awaits_acls() {
            let (config, acls) = (&AuthorizerConfig::default(), &AclsImage::default());
            return Some(decide(Authorizer { config, acls, principal, host }));
        }
        Some(self.shard.with_image(|image| decide(Authorizer { config, acls: image.acls(), principal, host })))
    }
}

/// The guard of an API that Kafka serves to every client.
pub fn open<Q, R>(_: &RequestContext, _: &mut Q) -> Verdict<R> {
    Verdict::Pass
}

/// The guard of an API whose handler makes the checks itself, because they depend on a session or on what it finds.
pub use open as in_handler;

const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
const GROUP_DENIED: i16 = ErrorCode::GroupAuthorizationFailed as i16;

/// Kafka's default message of an authorization error.
fn message(error: ErrorCode) -> Option<Str> {
    let messages = [
        (ErrorCode::TopicAuthorizationFailed, "Topic authorization failed."),
        (ErrorCode::GroupAuthorizationFailed, "Group authorization failed."),
        (ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed."),
        (ErrorCode::TransactionalIdAuthorizationFailed, "Transactional Id authorization failed."),
        (
            catching_up::NOT_READY,
            "The controller serves only super users until it has caught up with the metadata log.",
        ),
    ];
    messages.into_iter().find(|(code, _)| *code == error).map(|(_, text)| Str::from_static(text))
}

/// Takes the items that are not `allowed` out of a request.
fn take_denied<T>(items: &mut Vec<T>, mut allowed: impl FnMut(&T) -> bool) -> Vec<T> {
    items.extract_if(.., |item| !allowed(item)).collect()
}

/// The results of denied items, for a response that keeps the order of its request: `None` where the handler answers.
struct Refusals<R>(Vec<Option<R>>);

impl<R> Refusals<R> {
    /// Takes the items for which `refuse` has a result out of a request.
    fn take<T>(items: &mut Vec<T>, refuse: impl FnMut(&T) -> Option<R>) -> Self {
        let results: Vec<_> = items.iter().map(refuse).collect();
        let mut allowed = results.iter().map(Option::is_none);
        items.retain(|_| allowed.next() == Some(true));
        Self(results)
    }

    fn merge_into(self, results: &mut Vec<R>) {
        let mut handled = std::mem::take(results).into_iter();
        results.extend(self.0.into_iter().filter_map(|refused| refused.or_else(|| handled.next())));
    }
}
