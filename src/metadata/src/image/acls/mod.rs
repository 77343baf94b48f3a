//! The ACLs of an image (`AclsImage`), indexed by resource type, principal, host and pattern. The writer of the metadata
//! log keeps the index up to date, and all cores read the same one.

mod binding;
mod name;
mod patterns;
mod shared_map;
mod subnets;

pub use binding::{Acl, Host, Operation, PatternType, Permission, ResourceType, WILDCARD};
pub use patterns::Patterns;
pub use subnets::subnet_of;

use corelog_base::Uuid;
use name::Name;
use shared_map::SharedMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Matches every principal, of any type.
pub const EVERYONE: &str = "User:*";
/// Begins the principal of a group of users.
pub const GROUP_PREFIX: &str = "Group:";

/// The operations that ACLs name, as sets of [`Operation::bit`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Grants {
    /// Those of ALLOW ACLs.
    pub allowed: i32,
    /// Those of DENY ACLs.
    pub denied: i32,
}

/// All ACLs. A clone shares everything; a change copies a few small nodes.
#[derive(Clone, Debug, Default)]
pub struct AclsImage {
    len: usize,
    by_id: SharedMap<Uuid, Arc<Acl>>,
    /// How many ids each ACL has. No controller writes one twice, but the log's format allows it.
    copies: SharedMap<Arc<Acl>, usize>,
    by_type: [TypeIndex; ResourceType::ALL.len()],
}

#[derive(Clone, Debug, Default)]
struct TypeIndex {
    /// How many ACLs each pattern has, for any principal.
    counts: Patterns<usize>,
    by_principal: SharedMap<Name, PrincipalIndex>,
    /// How many ACLs each pattern has for each group. A check finds the few groups of a resource here, however many a user has.
    groups: Patterns<Option<Arc<CountByGroup>>>,
}

type CountByGroup = BTreeMap<Arc<str>, usize>;

#[derive(Clone, Debug, Default)]
struct PrincipalIndex {
    any_host: Patterns<Grants>,
    by_subnet: subnets::Subnets,
}

impl AclsImage {
    /// How many ACLs there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// True where there is none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All ACLs with their ids, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Arc<Acl>)> {
        self.by_id.iter().map(|(id, acl)| (*id, acl))
    }

    /// An ACL by id.
    pub fn get(&self, id: Uuid) -> Option<&Arc<Acl>> {
        self.by_id.get(&id)
    }

    /// True where this very ACL exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.copies.get(acl).is_some()
    }

    /// True where any ACL, of any principal, applies to the resource.
    pub fn protects(&self, resource_type: ResourceType, name: &str) -> bool {
        self.by_type[slot(resource_type)].counts.matching(name).any(|count| *count > 0)
    }

    /// What the ACLs that name `principal` say of every host, of `host` and of its subnets.
    pub fn grants(
        &self,
        resource_type: ResourceType,
        principal: &str,
        host: Host,
    ) -> impl Iterator<Item = &Patterns<Grants>> + use<'_> {
        let index = self.by_type[slot(resource_type)].by_principal.get(principal.as_bytes());
        index
            .into_iter()
            .flat_map(move |index| std::iter::once(&index.any_host).chain(index.by_subnet.containing(host.ip)))
    }

    /// The principals of the groups that have an ACL for the resource. One may come several times.
    pub fn groups_with_acls<'a>(&'a self, resource_type: ResourceType, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.by_type[slot(resource_type)].groups.matching(name).flatten().flat_map(|it| it.keys()).map(|it| &**it)
    }

    /// Whether `user` is a stored member of the group with this principal. That is an ALLOW of READ on the consumer group of
    /// that very name, for that very user, from every host. Apache Kafka keeps such an ACL, and its tools manage it.
    /// The authorizer applies the DENYs.
    pub fn is_member(&self, user: &str, group: &str) -> bool {
        let index = self.by_type[slot(ResourceType::Group)].by_principal.get(user.as_bytes());
        let grants = index.filter(|_| user != EVERYONE).and_then(|index| index.any_host.literal(group));
        grants.is_some_and(|it| it.allowed & Operation::Read.bit() != 0)
    }

    /// The principals of the groups of which `user` is a stored member.
    pub fn stored_groups<'a>(&'a self, user: &'a str) -> impl Iterator<Item = &'a str> {
        let index = self.by_type[slot(ResourceType::Group)].by_principal.get(user.as_bytes());
        let names = index.into_iter().flat_map(|index| index.any_host.iter()).filter(|it| it.0 == PatternType::Literal);
        names.map(|it| it.1).filter(move |name| name.starts_with(GROUP_PREFIX) && self.is_member(user, name))
    }

    /// Whether an ACL of `principal` is for one host or subnet.
    pub fn names_hosts(&self, resource_type: ResourceType, principal: &str) -> bool {
        let index = self.by_type[slot(resource_type)].by_principal.get(principal.as_bytes());
        index.is_some_and(|index| !index.by_subnet.is_empty())
    }

    /// Adds an ACL, in place of any other with this id.
    pub fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        if !self.contains(&acl) {
            self.index(&acl, true);
        }
        self.copies.update(acl.clone(), |copies| Some(copies.unwrap_or(0) + 1));
        self.by_id.update(id, |_| Some(acl));
        self.len += 1;
    }

    /// Removes an ACL, if it exists.
    pub fn remove(&mut self, id: Uuid) {
        let Some(acl) = self.get(id).cloned() else { return };
        self.len -= 1;
        self.by_id.update(id, |_| None);
        self.copies.update(acl.clone(), |copies| copies.filter(|copies| *copies > 1).map(|copies| copies - 1));
        if !self.contains(&acl) {
            self.index(&acl, false);
        }
    }

    fn index(&mut self, acl: &Acl, added: bool) {
        let Some(resource_type) = ResourceType::from_code(acl.resource_type) else { return };
        let index = &mut self.by_type[slot(resource_type)];
        index.counts.update(acl, |count| if added { count + 1 } else { count - 1 });
        if acl.principal.starts_with(GROUP_PREFIX) {
            index.groups.update(acl, |old| {
                let mut groups = old.map(Arc::unwrap_or_clone).unwrap_or_default();
                let count = groups.remove(&acl.principal).unwrap_or(0);
                let count = if added { count + 1 } else { count - 1 };
                groups.extend((count > 0).then(|| (acl.principal.clone(), count)));
                (!groups.is_empty()).then(|| Arc::new(groups))
            });
        }
        index.by_principal.update(Name::new(&acl.principal), |old| {
            let mut new = old.unwrap_or_default();
            new.update(acl, added);
            (!new.any_host.is_empty() || !new.by_subnet.is_empty()).then_some(new)
        });
    }
}

impl PrincipalIndex {
    fn update(&mut self, acl: &Acl, added: bool) {
        let bit = Operation::from_code(acl.operation).map_or(0, Operation::bit);
        let change = |mut grants: Grants| {
            let set = if acl.permission == Permission::Allow.code() { &mut grants.allowed } else { &mut grants.denied };
            *set = if added { *set | bit } else { *set & !bit };
            grants
        };
        if &*acl.host == WILDCARD {
            self.any_host.update(acl, change);
        } else {
            self.by_subnet.update(acl, change);
        }
    }
}

impl PartialEq for AclsImage {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().all(|(id, acl)| other.get(id) == Some(acl))
    }
}

fn slot(resource_type: ResourceType) -> usize {
    resource_type as usize - ResourceType::Topic as usize
}
