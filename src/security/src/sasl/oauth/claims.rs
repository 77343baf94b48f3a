//! What a valid token makes of its user beside the name: a prefix, and groups for ACLs.

use super::jwt::Jwt;
use crate::Principal;
use crate::principal::{GROUP_NAME_BYTES_MAX, GROUPS_MAX};
use corelog_config::SecuritySettings;
use serde_json::Value;

pub const PREFIX_KEY: &str = "corelog.oauthbearer.username.prefix";
const CLAIM_KEY: &str = "corelog.oauthbearer.groups.claim";
const DELIMITER_KEY: &str = "corelog.oauthbearer.groups.claim.delimiter";

#[derive(Debug, thiserror::Error)]
#[error("{key} must be the path of one claim, such as groups, $.realm_access.roles or $['https://example.com/groups']")]
pub struct InvalidClaimPath {
    key: String,
}

/// Where a token has its groups.
pub struct GroupsClaim {
    path: Vec<String>,
    /// Separates the names in a claim that is one string.
    delimiter: String,
}

impl GroupsClaim {
    /// `key` is the setting that has `path`.
    pub fn new(key: &str, path: &str, delimiter: Option<&str>) -> Result<Self, InvalidClaimPath> {
        let path = parse_path(path.trim()).ok_or_else(|| InvalidClaimPath { key: key.into() })?;
        Ok(Self { path, delimiter: delimiter.filter(|it| !it.is_empty()).unwrap_or(",").into() })
    }

    /// `None` if the token does not have them all.
    fn names<'a>(&self, claims: &'a Value) -> Option<Vec<&'a str>> {
        let mut names: Vec<&str> = match self.path.iter().fold(claims, |value, member| &value[member]) {
            Value::String(text) => text.split(&self.delimiter).map(str::trim).collect(),
            Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
            // Entra ID sends a link in place of more than 200 groups.
            _ => return self.path.first().is_some_and(|claim| claims["_claim_names"][claim].is_null()).then(Vec::new),
        };
        names.retain(|name| !name.is_empty());
        (names.len() <= GROUPS_MAX && names.iter().all(|name| name.len() <= GROUP_NAME_BYTES_MAX)).then_some(names)
    }
}

/// Reads the part of JSONPath that names one member. Strimzi's dialect allows `a-b` and `$.['a']`, which RFC 9535 refuses.
fn parse_path(text: &str) -> Option<Vec<String>> {
    let dotted = text.strip_prefix('$').map_or_else(|| format!(".{text}"), str::to_owned);
    let mut rest = dotted.strip_suffix("[*]").or(dotted.strip_suffix(".*")).unwrap_or(&dotted);
    let mut path = Vec::new();
    while !rest.is_empty() {
        let member;
        (member, rest) = match rest.strip_prefix('.').unwrap_or(rest).strip_prefix('[') {
            Some(inside) => {
                let quote = inside.chars().next().filter(|it| ['\'', '"'].contains(it))?;
                let (member, after) = inside[1..].split_once(quote)?;
                (member, after.strip_prefix(']')?)
            }
            None => {
                let name = rest.strip_prefix('.')?;
                let (member, after) = name.split_at(name.find(['.', '[']).unwrap_or(name.len()));
                (!member.is_empty() && !member.contains(['*', '(', ']', ' '])).then_some((member, after))?
            }
        };
        path.push(member.to_owned());
    }
    (!path.is_empty()).then_some(path)
}

/// One listener's way from a token to a principal.
pub struct TokenUsers {
    pub prefix: String,
    pub groups: Option<GroupsClaim>,
}

impl TokenUsers {
    pub fn of(settings: &SecuritySettings) -> Result<Self, InvalidClaimPath> {
        let claim = |path| GroupsClaim::new(settings.name(CLAIM_KEY), path, settings.text(DELIMITER_KEY));
        let groups = settings.text(CLAIM_KEY).map(claim).transpose()?;
        Ok(Self { prefix: settings.text(PREFIX_KEY).unwrap_or_default().into(), groups })
    }

    pub(super) fn principal(&self, name: &str, jwt: &Jwt<'_>) -> Principal {
        let principal = Principal::user(&format!("{}{name}", self.prefix));
        let Some(claim) = &self.groups else { return principal };
        let names = claim.names(&jwt.claims).unwrap_or_else(|| {
            tracing::warn!(
                %principal,
                "the user is logged in without groups: a token can have {GROUPS_MAX} groups, with names of up to \
                 {GROUP_NAME_BYTES_MAX} bytes. Let the provider send only the groups for Kafka"
            );
            Vec::new()
        });
        principal.with_groups(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;
    use serde_json::json;

    fn names(path: &str, claims: &Value) -> Option<String> {
        GroupsClaim::new("key", path, None).unwrap().names(claims).map(|names| names.join("|"))
    }

    #[test]
    fn a_claim_is_a_list_or_a_delimited_string_at_any_depth() {
        let claims = json!({ "groups": "a, b,,", "a-b": { "roles": ["x,y", 7, " z"] }, "https://e.com/g": ["u"] });
        for (path, expected) in [
            ("groups", "a|b"),
            ("$.a-b.roles", "x,y| z"),
            ("$.['a-b'].[\"roles\"][*]", "x,y| z"),
            ("$['https://e.com/g']", "u"),
            ("$.groups.deeper", ""),
            ("a-b", ""),
        ] {
            assert_eq!(names(path, &claims).as_deref(), Some(expected), "{path}");
        }
        for path in ["", "$", "$..groups", "$.a.*.roles", "$.a[0]", "$.a[?(@.b)]", "$['a'", "$a", "$.a.length()"] {
            assert!(GroupsClaim::new("key", path, None).is_err(), "{path}");
        }
    }

    #[test]
    fn a_token_beyond_the_bounds_has_no_groups() {
        let is_read = |count, bytes| names("g", &json!({ "g": vec!["x".repeat(bytes); count] })).is_some();
        assert!(is_read(GROUPS_MAX, GROUP_NAME_BYTES_MAX));
        assert!(!is_read(GROUPS_MAX + 1, 1) && !is_read(1, GROUP_NAME_BYTES_MAX + 1));
        assert_eq!(names("groups", &json!({ "_claim_names": { "groups": "src1" } })), None);
    }

    #[test]
    fn a_path_that_is_read_is_read_alike_in_brackets() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..20_000 {
            let parts = ["$", ".", "[", "]", "['", "']", "*", "a", "é"];
            let text: String = (0..random.random_range(0..8)).map(|_| *parts.choose(&mut random).unwrap()).collect();
            let Some(path) = parse_path(&text) else { continue };
            let brackets = path.iter().fold("$".to_owned(), |all, member| format!("{all}[\"{member}\"]"));
            assert_eq!(parse_path(&brackets), Some(path), "{text}");
        }
    }
}
