//! Tools that measure a cluster or verify what it delivers.

mod consumer_perf;
pub mod consumer_perf_test;
mod date_format;
pub mod e2e_latency;
mod events;
mod paced;
mod payloads;
pub mod producer_perf_test;
pub mod replica_verification;
pub mod share_consumer_perf_test;
mod statistics;
pub mod verifiable_consumer;
pub mod verifiable_producer;
pub mod verifiable_share_consumer;
