//! Connections: frames in, replies out in request order, all of it bounded.

mod connection;
mod connection_rate;
mod frame;
mod idle;
mod listener;
mod moving;
mod pending;
mod sasl_gate;
mod send;
mod tls;
mod transport;

pub use listener::{BoundListener, serve};
pub use moving::Ways;
pub use tls::TlsStream;
pub use transport::Transport;
