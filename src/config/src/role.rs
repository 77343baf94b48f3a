//! What a node is in its cluster, and the configuration of a controller.

use super::connection_limits::ConnectionLimitSettings;
use super::dynamic::Dynamic;
use super::listeners::{self, Listeners, SecurityProtocol};
use super::member::{self, BOOTSTRAP_SERVERS, LISTENER_NAMES, VOTERS};
use super::settings::Settings;
use super::{Config, ConfigError, load, rules};
use std::collections::BTreeSet;

const STANDALONE: &str = "corelog.standalone";

/// Advice for a broker or tool whose only controller address refuses connections.
pub const CLOSED_CONTROLLER_LISTENER: &str = "if that node is running and is the only voter, it is standalone and keeps \
    its controller listener closed: set corelog.standalone=false on it, and start it again";

/// `process.roles`, with the two cases of `broker,controller` told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The only node. It writes its metadata log itself, and its controller listeners stay closed.
    Standalone,
    /// A broker under controllers that run elsewhere.
    Broker,
    /// A controller without a broker.
    Controller,
    /// A broker and a controller of a cluster in one process.
    Combined,
}

impl Role {
    pub(super) fn of(s: &Settings) -> Self {
        let has = |wanted: &str| s.list("process.roles").iter().any(|role| role == wanted);
        match (has("broker"), has("controller"), s.text(STANDALONE)) {
            (true, false, _) => Self::Broker,
            (false, true, _) => Self::Controller,
            (_, _, Some("true")) => Self::Standalone,
            (_, _, Some("false")) => Self::Combined,
            _ if has_other_voters(s) || BTreeSet::from_iter(s.list(BOOTSTRAP_SERVERS)).len() > 1 => Self::Combined,
            _ => Self::Standalone,
        }
    }

    /// The node has a broker that registers with the active controller.
    pub fn is_member(self) -> bool {
        matches!(self, Self::Broker | Self::Combined)
    }

    /// The node takes part in a metadata quorum as a controller.
    pub fn has_controller(self) -> bool {
        matches!(self, Self::Controller | Self::Combined)
    }

    /// For `/health` and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Broker => "broker",
            Self::Controller => "controller",
            Self::Combined => "broker,controller",
        }
    }
}

fn has_other_voters(s: &Settings) -> bool {
    member::voters(s).is_ok_and(|voters| voters.iter().any(|voter| voter.id != Some(node_id(s))))
}

fn node_id(s: &Settings) -> i32 {
    s.int("node.id").and_then(|id| id.try_into().ok()).unwrap_or(1)
}

/// Checks the voters and listeners against the role. Errors name the key.
pub(super) fn check(s: &Settings, listeners: &Listeners) -> Result<(), String> {
    let (role, voters, id) = (Role::of(s), member::voters(s)?, node_id(s));
    if s.text(STANDALONE) == Some("true") && (role != Role::Standalone || has_other_voters(s)) {
        return Err(format!("{STANDALONE}=true needs process.roles=broker,controller and no other node in {VOTERS}"));
    }
    if !role.has_controller() {
        return Ok(());
    }
    let ids: BTreeSet<_> = voters.iter().filter_map(|voter| voter.id).collect();
    if ids.len() < voters.len() {
        return Err(format!("{VOTERS} names a node id twice"));
    }
    if !ids.is_empty() && !ids.contains(&id) {
        return Err(format!(
            "node.id={id} is not in {VOTERS}: a controller must be one of the voters. For a broker, set process.roles=broker"
        ));
    }
    let name = s.list(LISTENER_NAMES).first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
    if listeners.controller.first().is_none_or(|listener| listener.name != name) {
        return Err(format!(
            "a controller of a cluster needs the first listener of {LISTENER_NAMES}: add {name}://HOST:9093 to listeners"
        ));
    }
    // A listener that the map forgets must not become a way in without a login.
    for listener in &listeners.controller {
        listeners::controller_protocol(s, &listener.name)?;
    }
    member::controllers(s).map(drop)
}

impl Config {
    /// The name and protocol of the listener on which this node reaches controllers; `None` for a standalone node.
    pub fn controller_listener(&self) -> Option<(&str, SecurityProtocol)> {
        let own = self.listeners.controller.first().filter(|_| self.role.has_controller());
        let of_member = self.member.as_ref().map(|it| (it.controller_listener.as_str(), it.controller_protocol));
        own.map(|listener| (listener.name.as_str(), listener.protocol)).or(of_member)
    }

    /// The properties name no other node, so the metadata log decides whether this one is standalone.
    pub fn is_standalone_by_default(&self) -> bool {
        self.role == Role::Standalone && self.settings.text(STANDALONE) != Some("true")
    }

    /// The same properties, for a node whose metadata log shows that it is part of a cluster.
    pub fn into_combined(self) -> Result<Self, ConfigError> {
        let rebuild = |settings| {
            Self::from_settings(settings, self.properties_file.clone()).map_err(|sentences| ConfigError { sentences })
        };
        let mut settings = self.settings.clone();
        let of_standalone = rebuild(settings.clone())?.warnings;
        settings.put(STANDALONE, "false").map_err(ConfigError::new)?;
        load::restore_replicated_defaults(&mut settings).map_err(ConfigError::new)?;
        let combined = rebuild(settings)?;
        if let Some(why) = rules::loopback(&combined.settings, &combined.listeners).pop() {
            return Err(ConfigError::new(why));
        }
        let warnings = self.warnings.into_iter().filter(|warning| !of_standalone.contains(warning)).collect();
        Ok(Self { warnings, listeners: self.listeners, ..combined })
    }

    /// The configuration of a combined node's controller, as if that ran alone; `None` for other roles.
    pub fn of_combined_controller(&self) -> Result<Option<Self>, ConfigError> {
        if self.role != Role::Combined {
            return Ok(None);
        }
        let Listeners { controller, controller_advertised, .. } = self.listeners.clone();
        let listeners = Listeners::of_controller(controller, controller_advertised);
        Ok(Some(Self {
            role: Role::Controller,
            member: None,
            admin_listener: None,
            connection_limits: ConnectionLimitSettings::read(&self.settings, Dynamic::NONE, &listeners)
                .map_err(ConfigError::new)?,
            listeners,
            ..self.clone()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(more: &[(&str, &str)]) -> Result<Config, String> {
        let base = [("listeners", "PLAINTEXT://a:1,CONTROLLER://a:2")];
        Config::from_overrides(&[&base[..], more].concat()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_is_standalone_until_something_names_another() {
        for (key, value, role) in [
            (VOTERS, "1@a:2", Role::Standalone),
            (BOOTSTRAP_SERVERS, "elsewhere:2", Role::Standalone),
            (VOTERS, "1@a:2,2@b:2", Role::Combined),
            (BOOTSTRAP_SERVERS, "a:2,b:2", Role::Combined),
            (STANDALONE, "false", Role::Combined),
        ] {
            assert_eq!(config(&[(key, value)]).unwrap().role, role, "{key}={value}");
        }
        assert_eq!(config(&[(BOOTSTRAP_SERVERS, "a:2,b:2"), (STANDALONE, "true")]).unwrap().role, Role::Standalone);
    }

    #[test]
    fn a_node_that_is_found_to_be_in_a_cluster_replicates_its_internal_topics() {
        let combined = config(&[("offsets.topic.replication.factor", "2")]).unwrap().into_combined().unwrap();
        assert_eq!(combined.groups.offsets_topic_replication_factor, 2);
        assert_eq!(combined.transactions.state_log_replication_factor, 3);
        assert_eq!(combined.warnings, [""; 0]);
        let controller = combined.of_combined_controller().unwrap().unwrap();
        assert_eq!(controller.listeners.broker, combined.listeners.controller);
    }

    #[test]
    fn contradictions_are_refused_by_key() {
        for (given, named) in [
            (&[(VOTERS, "2@b:2")][..], "node.id=1 is not in"),
            (&[(VOTERS, "1@a:2,2@b:2,2@c:2")], "twice"),
            (&[(VOTERS, "1@a:2,2@b:2"), (STANDALONE, "true")], STANDALONE),
            (&[(STANDALONE, "false"), ("listeners", "PLAINTEXT://a:1")], "add CONTROLLER://"),
            (&[("process.roles", "controller")], "PLAINTEXT://a:1"),
        ] {
            let error = config(given).unwrap_err();
            assert!(error.contains(named), "{given:?}: {error}");
        }
    }
}
