//! The node's HTTP listeners. [`http_server`] is the server, [`admin`] has metrics, health and the console, and
//! [`registry`] the schema registry's REST API.

pub mod admin;
pub mod http_server;
pub mod registry;
mod users;
