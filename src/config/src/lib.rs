//! The configuration: `server.properties` and `--override`, typed and checked, by Kafka's names and
//! defaults. Pure: files and the environment are handed in as functions ([`Outside`]).

mod admin;
mod admin_access;
mod authorizer;
mod balancer;
mod broker;
mod cleaner;
pub mod client_metrics;
mod connection_limits;
mod consistency;
mod console;
mod consumer_groups;
pub mod describe;
mod documentation;
pub mod dynamic;
pub mod failover;
mod flush_mode;
pub mod group;
mod group_numbers;
pub mod listeners;
mod load;
mod log_dirs;
pub mod logging;
mod logins;
#[cfg(test)]
mod marks;
mod member;
pub mod meta_properties;
pub mod mqtt;
pub mod overridden;
pub mod properties;
mod protection;
mod providers;
mod registry;
mod remote_log;
pub mod replica_defaults;
mod replication;
mod role;
mod rules;
mod security;
pub mod settings;
mod share;
mod spelling;
mod streams_groups;
mod synonyms;
pub mod table;
pub mod topic;
pub mod topic_rules;
mod typing;
pub mod value;
mod variables;
mod zookeeper;

pub use admin::{AdminListener, MetricNames};
pub use admin_access::{AdminAccess, LOCAL_TOKEN_HEADER};
pub use authorizer::{AuthorizerConfig, STANDARD_AUTHORIZER};
pub use balancer::{BalancerConfig, BalancerMode};
pub use broker::{
    Config, CoreSelection, FetchPath, GroupConfig, LogManagerConfig, NetworkConfig, NodeConfig, TopicPolicy,
    TransactionConfig,
};
pub use cleaner::CleanerConfig;
pub use connection_limits::{ConnectionLimit, ConnectionLimitSettings};
pub use console::{ConsoleConfig, ConsoleLogin};
pub use consumer_groups::ConsumerGroupConfig;
pub use describe::ConfigEntry;
pub use documentation::documentation;
pub use dynamic::LiveSettings;
pub use flush_mode::FlushMode;
pub use listeners::{ListenerConfig, Listeners, SecurityProtocol};
pub use load::{ConfigError, Given, KAFKA_WOULD_REFUSE, Outside};
pub use log_dirs::LogDirSettings;
pub use member::{ControllerAddress, MemberConfig};
pub use providers::expand as expand_providers;
pub use registry::RegistryConfig;
pub use remote_log::{AIVEN_PLUGIN_CLASS, RemoteLogConfig, RemoteLogLimits};
pub use replication::ReplicaSelector;
pub use role::{CLOSED_CONTROLLER_LISTENER, Role};
pub use security::SecuritySettings;
pub use settings::{ConfigSource, Setting, Settings};
pub use share::{ShareConfig, ShareGroupSettings, ShareOffsetReset};
pub use streams_groups::StreamsGroupConfig;
pub use synonyms::Synonym;
pub use table::ValueError;
pub use topic::{TopicConfig, TopicDefaults};
pub use value::{ConfigType, Value};
pub use zookeeper::{OtherBrokers, SharedZooKeeper};
