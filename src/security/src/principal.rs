//! Who a client is (`KafkaPrincipal`).

use corelog_metadata::image::acls::GROUP_PREFIX;
use std::cmp::Ordering;
use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The most groups that a login can bring. Entra ID has the same limit.
pub const GROUPS_MAX: usize = 200;
pub const GROUP_NAME_BYTES_MAX: usize = 256;

const USER: &str = "User";
const ANONYMOUS: &str = "ANONYMOUS";

/// A type and a name, written `User:alice` in ACLs and `super.users`. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal {
    text: Arc<str>,
    colon: usize,
    /// The principals of the groups that its login has proved.
    groups: TokenGroups,
}

/// They are no part of a principal's identity: a repeated login may change them.
#[derive(Clone, Debug, Default)]
struct TokenGroups(Option<Arc<HashSet<Box<str>>>>);

impl PartialEq for TokenGroups {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for TokenGroups {}

impl Hash for TokenGroups {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Ord for TokenGroups {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl PartialOrd for TokenGroups {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Principal {
    /// A principal of any type.
    pub fn new(principal_type: &str, name: &str) -> Self {
        Self {
            text: format!("{principal_type}:{name}").into(),
            colon: principal_type.len(),
            groups: TokenGroups::default(),
        }
    }

    /// `User:<name>`.
    pub fn user(name: &str) -> Self {
        Self::new(USER, name)
    }

    /// A client that has not authenticated.
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    /// Reads `<type>:<name>`; the name may hold further colons.
    pub fn parse(text: &str) -> Option<Self> {
        Some(Self { colon: text.find(':')?, text: text.into(), groups: TokenGroups::default() })
    }

    /// As a member of the groups with these names.
    #[must_use]
    pub fn with_groups(self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let principal = |name: &str| format!("{GROUP_PREFIX}{name}").into_boxed_str();
        let groups = HashSet::from_iter(names.into_iter().take(GROUPS_MAX).map(|name| principal(name.as_ref())));
        Self { groups: TokenGroups((!groups.is_empty()).then(|| Arc::new(groups))), ..self }
    }

    /// The groups of its login, each as `Group:<name>`, in no particular order.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.groups.0.iter().flat_map(|groups| groups.iter()).map(|group| &**group)
    }

    /// Whether [`Self::groups`] has `group`.
    pub fn has_group(&self, group: &str) -> bool {
        self.groups.0.as_ref().is_some_and(|groups| groups.contains(group))
    }

    /// What stands before the colon.
    pub fn principal_type(&self) -> &str {
        &self.text[..self.colon]
    }

    /// What stands after the colon.
    pub fn name(&self) -> &str {
        &self.text[self.colon + 1..]
    }

    /// `<type>:<name>`.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// `<type>:<name>`, without a copy.
    pub fn to_shared(&self) -> Arc<str> {
        self.text.clone()
    }

    /// True for `User:ANONYMOUS`.
    pub fn is_anonymous(&self) -> bool {
        self.principal_type() == USER && self.name() == ANONYMOUS
    }
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}
