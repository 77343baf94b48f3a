//! Who may do what. `TOPIC-key` and `TOPIC-value` follow the ACLs of that topic, in every context. Other subjects follow
//! those of a topic of their name, and the settings of a context those of the cluster.

use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::image::{Image, Subject, Version};
use crate::names;
use crate::stored::StoredSchema;
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use corelog_server::local::Permissions;
use std::collections::BTreeSet;

/// The search for a readable schema that refers to a version ends after so many versions.
const REFERRERS_MAX: usize = 10_000;
const ACL_CHECK_STEPS: usize = 50;

/// What a user does to a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    Register,
    Delete,
    ReadSettings,
    ChangeSettings,
}

impl Action {
    /// Any of them is enough. A denial names the first.
    pub fn operations(self) -> &'static [Operation] {
        match self {
            Self::Read => &[Operation::Describe],
            Self::Register => &[Operation::Write],
            Self::Delete => &[Operation::Delete],
            Self::ReadSettings => &[Operation::DescribeConfigs, Operation::Describe],
            Self::ChangeSettings => &[Operation::AlterConfigs],
        }
    }
}

/// The resource whose ACLs apply to `scope`.
pub(crate) fn resource(scope: &str) -> (ResourceType, &str) {
    match names::split(scope).1 {
        "" => (ResourceType::Cluster, CLUSTER_NAME),
        name => (ResourceType::Topic, name.strip_suffix("-value").or(name.strip_suffix("-key")).unwrap_or(name)),
    }
}

pub(crate) fn allows(permissions: &Permissions, action: Action, scope: &str) -> bool {
    let (kind, name) = resource(scope);
    action.operations().iter().any(|operation| permissions.allow(*operation, kind, name))
}

/// Whether the user may know of `subject` and read its schemas.
pub fn may_read_subject(permissions: &Permissions, subject: &str) -> bool {
    allows(permissions, Action::Read, subject)
}

/// Whether the user may read any subject that has `schema`.
pub fn may_read_schema(permissions: &Permissions, image: &Image, schema: &StoredSchema) -> bool {
    image.users(schema).any(|(subject, _)| may_read_subject(permissions, &subject.name))
}

/// A user, as the rules see one.
pub(crate) trait Rights {
    fn may(&self, action: Action, scope: &str) -> bool;

    /// Reports a denial, and returns its error.
    fn deny(&self, action: Action, scope: &str) -> Error;

    fn require(&self, action: Action, scope: &str) -> Result<()> {
        if self.may(action, scope) { Ok(()) } else { Err(self.deny(action, scope)) }
    }

    fn may_read_schema(&self, image: &Image, schema: &StoredSchema) -> bool {
        image.users(schema).any(|(subject, _)| self.may(Action::Read, &subject.name))
    }

    /// Whoever may read a schema may also read the versions that it refers to.
    fn may_read_version(&self, image: &Image, budget: &Budget, subject: &Subject, number: i32) -> bool {
        self.may(Action::Read, &subject.name) || self.may_read_referrer(image, budget, subject, number)
    }

    /// Ascending, with the soft-deleted ones.
    fn readable_versions<'a>(&self, image: &Image, budget: &Budget, subject: &'a Subject) -> Vec<&'a Version> {
        let reads_all = self.may(Action::Read, &subject.name);
        budget
            .limit(subject.versions())
            .filter(|it| reads_all || self.may_read_referrer(image, budget, subject, it.number))
            .collect()
    }

    /// Whether the user may read a schema that needs this version, directly or through others.
    fn may_read_referrer(&self, image: &Image, budget: &Budget, subject: &Subject, number: i32) -> bool {
        let (mut pending, mut seen) = (vec![(subject, number)], BTreeSet::new());
        while let Some((subject, number)) = pending.pop() {
            for (user, version) in image.referrers(subject, number).flat_map(|schema| image.users(schema)) {
                budget.spend(ACL_CHECK_STEPS);
                if self.may(Action::Read, &user.name) {
                    return true;
                }
                if seen.len() == REFERRERS_MAX {
                    return false;
                }
                if seen.insert((&*user.name, version.number)) {
                    pending.push((user, version.number));
                }
            }
        }
        false
    }
}
