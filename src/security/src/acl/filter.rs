//! Which ACLs DescribeAcls and DeleteAcls mean (`AclBindingFilter`).

use super::{Acl, Operation, PatternType, Permission, ResourceType};
use corelog_metadata::image::acls::WILDCARD;

/// The code that matches every value of an element.
pub const ANY: i8 = 1;
/// The pattern type that finds all ACLs that apply to the named resource.
pub const MATCH: i8 = 2;

/// The elements of an [`Acl`]; `None` and [`ANY`] match everything.
#[derive(Clone, Debug)]
pub struct AclFilter {
    /// The code of a [`ResourceType`].
    pub resource_type: i8,
    /// The resource's name.
    pub resource_name: Option<String>,
    /// The code of a [`PatternType`], or [`MATCH`].
    pub pattern_type: i8,
    /// Compared as text: `User:*` finds only ACLs that are written so.
    pub principal: Option<String>,
    /// Compared as text.
    pub host: Option<String>,
    /// The code of an [`Operation`].
    pub operation: i8,
    /// The code of a [`Permission`].
    pub permission: i8,
}

/// Which part of a filter has an unknown code, in Kafka's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    #[error("Unknown patternFilter.")]
    UnknownPattern,
    #[error("Unknown entryFilter.")]
    UnknownEntry,
}

impl AclFilter {
    /// Whether `acl` is among those meant.
    pub fn matches(&self, acl: &Acl) -> bool {
        let code = |wanted: i8, actual: i8| wanted == ANY || wanted == actual;
        let text = |wanted: &Option<String>, actual: &str| wanted.as_deref().is_none_or(|wanted| wanted == actual);
        let pattern = || match (self.pattern_type, self.resource_name.as_deref()) {
            (MATCH, None) => true,
            (MATCH, Some(name)) if acl.is_literal() => [name, WILDCARD].contains(&&*acl.resource_name),
            (MATCH, Some(name)) => name.starts_with(&*acl.resource_name),
            (wanted, _) => code(wanted, acl.pattern_type) && text(&self.resource_name, &acl.resource_name),
        };
        code(self.resource_type, acl.resource_type)
            && code(self.operation, acl.operation)
            && code(self.permission, acl.permission)
            && pattern()
            && text(&self.principal, &acl.principal)
            && text(&self.host, &acl.host)
    }

    /// Refuses a filter with an unknown code.
    pub fn validate(&self) -> Result<(), FilterError> {
        if (self.resource_type != ANY && ResourceType::from_code(self.resource_type).is_none())
            || (![ANY, MATCH].contains(&self.pattern_type) && PatternType::from_code(self.pattern_type).is_none())
        {
            return Err(FilterError::UnknownPattern);
        }
        if (self.operation != ANY && Operation::from_code(self.operation).is_none())
            || (self.permission != ANY && Permission::from_code(self.permission).is_none())
        {
            return Err(FilterError::UnknownEntry);
        }
        Ok(())
    }
}
