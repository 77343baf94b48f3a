//! What the services in a node's process have in common, beside the broker that they run on.

mod budget;
mod health;
pub mod meter;

pub use budget::{BUDGET_KEY, ServiceBudget, ServiceShare};
pub use health::{Failure, ServiceHealth};

/// A service that can fail while the broker goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceKind {
    /// The schema registry, and schema validation.
    Registry,
    /// The MQTT listener.
    Mqtt,
    /// The web console.
    Console,
    /// Tiered storage, and its catalog.
    TieredStorage,
    /// The matching of the regular expressions that Kafka clients send. It is part of the broker, and has no share.
    Patterns,
}

impl ServiceKind {
    /// All kinds, in the order of their discriminants.
    pub const ALL: [Self; 5] = [Self::Registry, Self::Mqtt, Self::Console, Self::TieredStorage, Self::Patterns];

    /// Its name in metrics and in `/health`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Registry => "registry",
            Self::Mqtt => "mqtt",
            Self::Console => "console",
            Self::TieredStorage => "tiered_storage",
            Self::Patterns => "patterns",
        }
    }
}
