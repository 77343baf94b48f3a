//! The configured quotas, and which of them applies to a client (`ClientQuotaManager.DefaultQuotaCallback`).

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// What a quota limits, and the unit its bucket counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum QuotaType {
    /// Bytes of produce requests.
    Produce,
    /// Bytes of fetch and share fetch responses.
    Fetch,
    /// Nanoseconds spent in request handlers.
    Request,
    /// Partitions created and deleted.
    ControllerMutation,
    /// New connections of an address.
    Connection,
}

impl QuotaType {
    /// Those of users and client ids, in the order of their discriminants.
    pub const OF_CLIENTS: [Self; 4] = [Self::Produce, Self::Fetch, Self::Request, Self::ControllerMutation];

    /// The key that configures it.
    pub fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
            Self::Connection => "connection_creation_rate",
        }
    }

    /// Units a second that a configured value of 1 stands for.
    pub(super) fn scale(self) -> f64 {
        if self == Self::Request { 1e9 / 100.0 } else { 1.0 }
    }
}

/// One component of an entity.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Name {
    Absent,
    Default,
    Exact(Arc<str>),
}

/// Whom a quota is configured for, or whom a bucket belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Entity {
    pub quota_type: QuotaType,
    pub user: Name,
    pub client_id: Name,
    pub ip: Name,
}

impl Entity {
    pub fn client(quota_type: QuotaType, user: &Name, client_id: &Name) -> Self {
        Self { quota_type, user: user.clone(), client_id: client_id.clone(), ip: Name::Absent }
    }

    pub fn address(ip: Name) -> Self {
        Self { quota_type: QuotaType::Connection, user: Name::Absent, client_id: Name::Absent, ip }
    }

    fn parse(components: &[(String, Option<String>)], key: &str) -> Option<Self> {
        let quota_type = QuotaType::OF_CLIENTS.into_iter().chain([QuotaType::Connection]).find(|t| t.key() == key)?;
        let mut entity = Self::client(quota_type, &Name::Absent, &Name::Absent);
        for (entity_type, name) in components {
            let exact = name.as_deref().map_or(Name::Default, |name| Name::Exact(name.into()));
            match (entity_type.as_str(), name.as_deref()) {
                ("user", _) => entity.user = exact,
                ("client-id", _) => entity.client_id = exact,
                ("ip", None) => entity.ip = Name::Default,
                ("ip", Some("localhost")) => entity.ip = ip_name(Ipv4Addr::LOCALHOST.into()),
                ("ip", Some(text)) => entity.ip = ip_name(text.trim_matches(['[', ']']).parse().ok()?),
                _ => return None,
            }
        }
        Some(entity)
    }
}

/// One spelling for each address.
pub(super) fn ip_name(ip: IpAddr) -> Name {
    Name::Exact(ip.to_canonical().to_string().into())
}

/// All quotas of a metadata image.
#[derive(Debug, Default, PartialEq)]
pub struct QuotaRules {
    /// Units a second.
    pub(super) rates: HashMap<Entity, f64>,
    /// Quotas that cannot be enforced, such as one for a host name, described for the log.
    pub ignored: Vec<String>,
}

impl QuotaRules {
    /// From entity, key and value of each quota.
    pub fn new<'a>(quotas: impl IntoIterator<Item = (&'a [(String, Option<String>)], &'a str, f64)>) -> Self {
        let mut rules = Self::default();
        for (components, key, value) in quotas {
            match Entity::parse(components, key).filter(|_| value > 0.0) {
                Some(entity) => {
                    let rate = value * entity.quota_type.scale();
                    rules.rates.insert(entity, rate.min(f64::MAX));
                }
                None => {
                    let names = components.iter().map(|(_, name)| name.as_deref().unwrap_or("<default>"));
                    rules.ignored.push(format!("{}={value} of {:?}", key.escape_debug(), names.collect::<Vec<_>>()));
                }
            }
        }
        rules
    }

    /// The most specific quota for `client`: the user decides first, and a name comes before the default.
    pub(super) fn find(&self, client: &Entity) -> Option<(&Entity, f64)> {
        let candidates = |name: &Name| {
            let skipped = if *name == Name::Absent { 2 } else { 0 };
            [name.clone(), Name::Default, Name::Absent].into_iter().skip(skipped)
        };
        let get = |entity: Entity| self.rates.get_key_value(&entity).map(|(entity, rate)| (entity, *rate));
        if client.quota_type == QuotaType::Connection {
            return candidates(&client.ip).map(Entity::address).find_map(get);
        }
        candidates(&client.user).find_map(|user| {
            candidates(&client.client_id).find_map(|id| get(Entity::client(client.quota_type, &user, &id)))
        })
    }
}
