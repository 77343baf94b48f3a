//! Tools for brokers, controllers and the metadata they share.

pub mod broker_api_versions;
pub mod cluster;
pub mod features;
pub mod log_dirs;
pub mod metadata_quorum;
pub mod metadata_shell;
pub mod storage;
