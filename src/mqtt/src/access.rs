//! Who a client is, and what it may do: logins, ACLs, filter templates and quotas.

use crate::codec::{Connect, Reason};
use crate::context::{Context, LISTENER, is_secured};
use crate::topics::{TopicIndex, covers, template_covers};
use corelog_base::{Instant, Uuid};
use corelog_protocol::ApiKey;
use corelog_ring::clock;
use corelog_security::acl::{Operation, Requester, ResourceType};
use corelog_security::quota::{Bucket, ClientBuckets, QuotaType};
use corelog_security::sasl::{Identity, SaslListener};
use corelog_security::{Principal, scram};
use corelog_server::local::{Authenticated, Counts, Meter, Service};
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

const OAUTHBEARER: &str = "OAUTHBEARER";
/// The resource type of an MQTT topic or filter in the audit log.
const MQTT_TOPIC: &str = "MQTT_TOPIC";
/// Subscribers expect the broker to speak there, or cannot name these topics.
const RESERVED_PREFIXES: [&str; 2] = ["$SYS/", "$share/"];

/// Where a Mosquitto bridge reports that it is connected, also by its will.
const BRIDGE_STATE: &str = "$SYS/broker/connection/+/state";

/// One core's checks.
pub struct Access {
    context: Rc<Context>,
    service: Service,
}

/// An authenticated client.
pub struct User {
    pub principal: Principal,
    pub peer: SocketAddr,
    pub client_id: Arc<str>,
    /// When its token or its SASL session ends.
    pub expires: Option<Instant>,
    meter: Rc<Meter>,
    /// Only if its credential can be revoked.
    login: Option<Box<Identity>>,
    /// `None` without an authorizer.
    requester: Option<Box<Requester>>,
    is_exempt: bool,
    /// With the version of the quotas that they were looked up in.
    buckets: RefCell<Option<Box<(u64, ClientBuckets)>>>,
}

impl User {
    /// Notes that the client has published `bytes` to `topic`.
    pub fn note_topic(&self, topic: Uuid, bytes: usize) {
        self.meter.note_topic(topic, bytes as u64);
    }
}

/// Whether clients may connect without a password or certificate.
pub fn allows_anonymous(context: &Context) -> bool {
    let config = context.config();
    config.allows_anonymous.unwrap_or_else(|| config.remote_listener().is_none() && !is_secured(&context.node, config))
}

impl Access {
    pub fn new(context: &Rc<Context>) -> Self {
        Self { context: context.clone(), service: Service::new(&context.node, LISTENER, "corelog-mqtt") }
    }

    /// A password is checked if the node has users, and then counts for more than a certificate. A foreign web
    /// page needs one, because the browser lends it the user's address and certificate.
    pub async fn log_in(
        &self,
        connect: &Connect,
        client_id: Arc<str>,
        peer: SocketAddr,
        certificate: Principal,
        is_foreign_page: bool,
    ) -> Result<User, Reason> {
        let (node, config) = (&self.context.node, self.context.config());
        let listener = node.login_listener(config.sasl_listener.as_deref());
        let (principal, expires, login) = match listener.zip(connect.password.as_ref()) {
            Some((listener, password)) => {
                let user = connect.user.as_deref().unwrap_or_default();
                let (identity, expires) =
                    self.check_password(listener, peer, user, password).await.ok_or(Reason::BadUserNameOrPassword)?;
                (identity.principal.clone(), expires, identity.credential.is_some().then(|| Box::new(identity)))
            }
            None if is_foreign_page => {
                let why = "a web page without a password, whose origin is not in corelog.mqtt.websocket.origins";
                node.report_failed_login(LISTENER, peer, "", why.into());
                return Err(Reason::NotAuthorized);
            }
            None if !certificate.is_anonymous() || allows_anonymous(&self.context) => (certificate, None, None),
            None => {
                let why =
                    "no certificate, no password of a SASL listener, and corelog.mqtt.allow.anonymous is not true";
                node.report_failed_login(LISTENER, peer, "", why.into());
                return Err(Reason::NotAuthorized);
            }
        };
        let authorizer = node.shared().config.authorizer.clone();
        let is_exempt = config.exempt_users.iter().any(|user| user == principal.as_str())
            || authorizer.as_ref().is_some_and(|it| it.super_users.contains(principal.as_str()));
        let requester = |config| Box::new(Requester { config, principal: principal.clone(), host: peer.into() });
        let requester = authorizer.map(requester);
        let meter = self.service.meter(peer, &principal, &client_id);
        Ok(User {
            principal,
            peer,
            client_id,
            expires,
            meter,
            login,
            requester,
            is_exempt,
            buckets: RefCell::default(),
        })
    }

    /// Without a user name, or without a mechanism for passwords, the password is an OAuth token.
    async fn check_password(
        &self,
        listener: &Arc<SaslListener>,
        peer: SocketAddr,
        user: &str,
        password: &[u8],
    ) -> Option<(Identity, Option<Instant>)> {
        let node = &self.context.node;
        let rank = |name: &'static str| match scram::Mechanism::named(name) {
            _ if name == OAUTHBEARER => Some(if user.is_empty() { 0 } else { 4 }),
            Some(it) if node.with_image(|image| image.scram_credential(user, it.id()).is_some()) => Some(1),
            Some(_) => Some(3),
            None => (name == "PLAIN").then_some(2),
        };
        let mechanism = listener.mechanisms().filter_map(|name| Some((rank(name)?, name))).min();
        let Some(((_, mechanism), password)) = mechanism.zip(std::str::from_utf8(password).ok()) else {
            node.report_failed_login(LISTENER, peer, "", "the password is not UTF-8, or no mechanism takes one".into());
            return None;
        };
        let Authenticated { identity, session_lifetime_ms } =
            self.service.log_in(listener, mechanism, peer, user, password).await?;
        let now = clock::now();
        let token_ms = identity.expires.map(|at| at.0.saturating_sub(now.wall.0));
        let lifetime_ms = token_ms.into_iter().chain(session_lifetime_ms).min();
        Some((identity, lifetime_ms.map(|ms| now.mono.plus_ms(ms))))
    }

    /// Whether the user was deleted since the login.
    pub fn is_revoked(&self, user: &User) -> bool {
        user.login.as_ref().is_some_and(|login| self.context.node.with_image(|image| login.is_revoked(image)))
    }

    /// A denial is audited.
    pub fn may_publish(&self, user: &User, name: &str, topic: TopicIndex) -> bool {
        let is_reserved =
            RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && !covers(BRIDGE_STATE, name);
        if is_reserved || !user.is_within(&self.context.config().publish_filters, name) {
            return self.deny(user, Operation::Write, (MQTT_TOPIC, name));
        }
        self.allows(user, Operation::Write, ResourceType::Topic, self.context.shared.routing.name(topic))
            || self.deny(user, Operation::Write, self.resource(topic))
    }

    /// A denial is audited.
    pub fn fits_publish_templates(&self, user: &User, name: &str) -> bool {
        user.is_within(&self.context.config().publish_filters, name)
            || self.deny(user, Operation::Write, (MQTT_TOPIC, name))
    }

    /// One readable Kafka topic is enough, since each delivery is checked. A member of a shared subscription must be
    /// able to take every message, and needs Read on the group of its name, since it takes them away from the other
    /// members. A denial is audited.
    pub fn may_subscribe(&self, user: &User, filter: &str, share_name: Option<&str>) -> bool {
        if !user.is_within(&self.context.config().subscribe_filters, filter) {
            return self.deny(user, Operation::Read, (MQTT_TOPIC, filter));
        }
        if let Some(name) = share_name.filter(|name| !self.allows(user, Operation::Read, ResourceType::Group, name)) {
            return self.deny(user, Operation::Read, (ResourceType::Group.name(), name));
        }
        let topics = self.context.shared.routing.topics_of(filter);
        let (allowed, denied): (Vec<_>, Vec<_>) = topics.into_iter().partition(|topic| self.may_read(user, *topic));
        match denied.first() {
            Some(topic) if share_name.is_some() || allowed.is_empty() => {
                self.deny(user, Operation::Read, self.resource(*topic))
            }
            _ => true,
        }
    }

    /// Whether the templates allow a stored subscription or message. Each delivery checks the ACLs. A denial is audited.
    pub fn may_resume(&self, user: &User, filter: &str) -> bool {
        user.is_within(&self.context.config().subscribe_filters, filter)
            || self.deny(user, Operation::Read, (MQTT_TOPIC, filter))
    }

    pub fn may_read(&self, user: &User, topic: TopicIndex) -> bool {
        self.allows(user, Operation::Read, ResourceType::Topic, self.context.shared.routing.name(topic))
    }

    /// Counts the user's bytes, charges its quota, and returns the end of the pause that this demands.
    pub fn throttle(&self, user: &User, quota_type: QuotaType, units: usize) -> Option<Instant> {
        match quota_type {
            QuotaType::Produce => user.meter.count(Counts { requests: 1, bytes_in: units as u64, bytes_out: 0 }),
            QuotaType::Fetch => user.meter.count(Counts { bytes_out: units as u64, ..Counts::default() }),
            _ => {}
        }
        self.with_bucket(user, quota_type, |bucket| {
            let now = clock::mono();
            let pause = Some(bucket.charge(units as u64, now)).filter(|pause| !pause.is_zero())?;
            bucket.count_throttle(pause);
            Some(now.plus(pause))
        })?
    }

    /// Charges the time that `step` takes to the user's `request_percentage`.
    pub fn timed<T>(&self, user: &User, step: impl FnOnce() -> T) -> T {
        let began = self.with_bucket(user, QuotaType::Request, |_| clock::mono());
        let outcome = step();
        if let Some((began, now)) = began.map(|began| (began, clock::mono())) {
            self.with_bucket(user, QuotaType::Request, |bucket| bucket.charge(now.since(began).as_nanos() as u64, now));
        }
        outcome
    }

    fn with_bucket<T>(&self, user: &User, quota_type: QuotaType, apply: impl FnOnce(&Bucket) -> T) -> Option<T> {
        let quotas = &self.context.node.shared().quotas;
        let (version, mut known) = (quotas.version()?, user.buckets.borrow_mut());
        known.take_if(|known| known.0 != version);
        let look_up = || Box::new((version, quotas.of_client(user.principal.name(), &user.client_id, clock::mono())));
        Some(apply(known.get_or_insert_with(look_up).1.get(quota_type)?))
    }

    fn allows(&self, user: &User, operation: Operation, kind: ResourceType, name: &str) -> bool {
        user.requester.as_ref().is_none_or(|requester| {
            self.context.node.with_image(|it| requester.authorizer(it.acls()).allows(operation, kind, name))
        })
    }

    fn resource(&self, topic: TopicIndex) -> (&'static str, &str) {
        (ResourceType::Topic.name(), self.context.shared.routing.name(topic))
    }

    /// Always false.
    fn deny(&self, user: &User, operation: Operation, resource: (&'static str, &str)) -> bool {
        let api_key = if operation == Operation::Write { ApiKey::Produce } else { ApiKey::Fetch };
        if self.context.shared.denials.admit(user.principal.as_str(), clock::mono()) {
            tracing::info!(
                principal = %user.principal,
                peer = %user.peer,
                resource_type = resource.0,
                resource = resource.1,
                operation = operation.name(),
                "MQTT access denied"
            );
        }
        self.service
            .client(user.peer, user.principal.clone())
            .report_denial(api_key, operation, resource.0, resource.1);
        false
    }
}

impl User {
    fn is_within(&self, templates: &[String], filter: &str) -> bool {
        let covers = |template: &String| template_covers(template, self.principal.name(), &self.client_id, filter);
        templates.is_empty() || self.is_exempt || templates.iter().any(covers)
    }
}
