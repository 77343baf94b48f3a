//! The node's HTTP listener. [`http_server`] is the server, and [`admin`] has the routes: metrics, health and the console.

pub mod admin;
pub mod http_server;
