//! `corelog node` and `corelog balancer` (docs/operate/NODES.md), and `corelog accept-recovery`, which connects as they do.
//!
//! A command checks a request against the balancer's plan, stores it in the cluster, and waits. corelog's controller
//! carries it out. Under Apache Kafka's controllers, the command runs the same balancer itself.

pub mod accept_recovery;
mod apply;
pub mod balancer;
pub mod may_stop;
pub mod node;
pub mod observe;
mod report;
mod request;
mod session;
pub mod voters;
