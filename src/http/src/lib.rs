//! The node's HTTP listeners. [`http_server`] is the server, [`admin`] has metrics, health and the console, and
//! [`registry`] the schema registry's REST API. [`strimzi_agent`] answers Strimzi's operator and probes.

pub mod admin;
pub mod http_server;
mod readiness;
pub mod registry;
pub mod strimzi_agent;
mod users;
