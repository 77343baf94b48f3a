//! Who a client is (`KafkaPrincipal`).

use std::sync::Arc;

const USER: &str = "User";
const ANONYMOUS: &str = "ANONYMOUS";

/// A type and a name, written `User:alice` in ACLs and `super.users`. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal {
    text: Arc<str>,
    colon: usize,
}

impl Principal {
    /// A principal of any type.
    pub fn new(principal_type: &str, name: &str) -> Self {
        Self { text: format!("{principal_type}:{name}").into(), colon: principal_type.len() }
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
        Some(Self { colon: text.find(':')?, text: text.into() })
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
