//! One file per API key, in folders by subject; [`table`] names them all. A handler gets its decoded request and returns
//! the response as a value; the connection sends the responses in request order.

mod audit;
mod authorization;
mod by_topic;
mod cluster;
mod configs;
mod controller;
mod coordinate;
mod coordinator_reads;
mod data;
mod encode;
mod error_response;
mod forward;
mod groups;
mod limits;
mod pace;
mod quorum;
mod rounds;
mod security;
mod service_topics;
mod share;
mod throttle;
mod timeline;
mod topics;
mod transactions;

pub mod context;
pub mod dispatch;
pub mod reply;
mod request_log;
pub mod table;
pub mod traffic;

pub use audit::PreviousOffsets;
pub use cluster::registry_envelope::request_data as registry_request_data;
pub use context::{ConnectionInfo, RequestContext};
pub use dispatch::{ResponseHeader, Started, peek, start};
pub use pace::Pace;
pub use reply::{Close, Part, Reply, Response};
pub use security::login::Login;
pub use timeline::Timeline;
pub use traffic::Traffic;
