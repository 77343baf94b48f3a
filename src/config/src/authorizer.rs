//! `authorizer.class.name` and the keys that Kafka's `StandardAuthorizer` reads itself.

use super::settings::Settings;
use std::collections::{BTreeMap, BTreeSet};

/// The only value of `authorizer.class.name` that corelog implements.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The authorizers that kept their ACLs in ZooKeeper. Apache Kafka 4 has neither.
const ZOOKEEPER_AUTHORIZERS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];

pub(super) const CLASS: &str = "authorizer.class.name";
const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const UNGUARDED: &str = "corelog.takeover.unguarded.loopback";

/// What the authorizer goes by beside the ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    /// `super.users`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_if_no_acl: bool,
}

impl AuthorizerConfig {
    /// `None` where requests are not authorized.
    pub(super) fn of(settings: &Settings) -> Option<Self> {
        let text = |key: &str| settings.unknown.get(key).map_or("", |text| text.trim());
        let is_set = settings.text(CLASS).is_some_and(|class| !class.trim().is_empty());
        (is_set && !settings.flag(UNGUARDED)).then(|| Self {
            super_users: super_users(text(SUPER_USERS)).map(str::to_owned).collect(),
            allow_if_no_acl: text(ALLOW_EVERYONE).eq_ignore_ascii_case("true"),
        })
    }
}

/// Semicolons separate them, because the names of certificates contain commas.
fn super_users(text: &str) -> impl Iterator<Item = &str> {
    text.split(';').map(str::trim).filter(|user| !user.is_empty())
}

/// True for the keys that are not in Kafka's table of broker keys.
pub(super) fn is_authorizer_key(name: &str) -> bool {
    [SUPER_USERS, ALLOW_EVERYONE].contains(&name)
}

/// Why the node must not start with these keys.
pub(super) fn refusal(given: &BTreeMap<String, String>, warnings: &mut Vec<String>) -> Option<String> {
    let text = |key: &str| given.get(key).map_or("", |text| text.trim());
    if text(UNGUARDED).eq_ignore_ascii_case("true") {
        let set = [CLASS, SUPER_USERS].into_iter().filter(|key| !text(key).is_empty());
        warnings.extend(set.map(|key| format!("{key} is ignored because {UNGUARDED} is true")));
        return None;
    }
    if text(CLASS).is_empty() {
        let set = [SUPER_USERS, ALLOW_EVERYONE].into_iter().filter(|key| !text(key).is_empty());
        warnings.extend(set.map(|key| format!("{key} has no effect without {CLASS}: every client may do everything")));
        return None;
    }
    if !["", "true", "false"].contains(&&*text(ALLOW_EVERYONE).to_ascii_lowercase()) {
        warnings.push(format!("{ALLOW_EVERYONE} is neither true nor false, and counts as false"));
    }
    if text(SUPER_USERS).split(',').skip(1).any(|part| part.trim().starts_with("User:")) {
        warnings.push(format!("{SUPER_USERS} are separated by semicolons: a comma is part of a name"));
    }
    if super_users(text(SUPER_USERS)).any(|user| user.starts_with("Group:")) {
        warnings.push(format!("{SUPER_USERS} takes no groups: give the group ACLs instead"));
    }
    match text(CLASS) {
        old if ZOOKEEPER_AUTHORIZERS.contains(&old) => Some(format!(
            "{CLASS} is set to {old}, which keeps its ACLs in ZooKeeper and was removed from Apache Kafka. Set \
             {CLASS}={STANDARD_AUTHORIZER}, and create the ACLs again with kafka-acls.sh"
        )),
        STANDARD_AUTHORIZER => super_users(text(SUPER_USERS)).find(|user| !user.contains(':')).map(|user| {
            format!("Invalid value {user:?} for configuration {SUPER_USERS}: a principal is written User:name")
        }),
        other => Some(format!(
            "{CLASS} is set to {other:?}: corelog cannot load Java classes, and does not start without the \
             configured access control. It implements {STANDARD_AUTHORIZER}. Set {UNGUARDED}=true to inspect the \
             node on loopback listeners only"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, ConfigError};

    fn with(key: &str, value: &str) -> Result<Config, ConfigError> {
        Config::from_overrides(&[(CLASS, STANDARD_AUTHORIZER), (key, value)])
    }

    #[test]
    fn super_users_are_separated_by_semicolons() {
        let config = with(SUPER_USERS, " User:CN=a,O=b ;; User:c").unwrap();
        assert_eq!(config.warnings, [""; 0]);
        assert_eq!(Vec::from_iter(&config.authorizer.unwrap().super_users), ["User:CN=a,O=b", "User:c"]);
        assert!(with(SUPER_USERS, "User:a, User:b").unwrap().warnings[0].contains("semicolons"));
        assert!(with(SUPER_USERS, "User:a;b").unwrap_err().to_string().contains(SUPER_USERS));
    }

    #[test]
    fn only_true_opens_resources_without_acls() {
        for (value, open, warnings) in [("TRUE ", true, 0), ("false", false, 0), ("yes", false, 1)] {
            let config = with(ALLOW_EVERYONE, value).unwrap();
            assert_eq!((config.authorizer.unwrap().allow_if_no_acl, config.warnings.len()), (open, warnings));
        }
    }

    #[test]
    fn super_users_without_an_authorizer_are_a_warning() {
        let config = Config::from_overrides(&[(SUPER_USERS, "User:a")]).unwrap();
        assert_eq!(config.authorizer, None);
        assert_eq!(
            config.warnings,
            ["super.users has no effect without authorizer.class.name: every client may do everything"]
        );
    }

    #[test]
    fn zookeepers_authorizers_are_refused_with_their_successor() {
        for class in ZOOKEEPER_AUTHORIZERS {
            let error = with(CLASS, class).unwrap_err().to_string();
            assert!(error.contains(&format!("Set {CLASS}={STANDARD_AUTHORIZER}")) && !error.contains(UNGUARDED));
        }
    }

    #[test]
    fn an_unguarded_look_turns_the_authorizer_off() {
        assert_eq!(with(UNGUARDED, "true").unwrap().authorizer, None);
    }
}
