//! The classic protocol: members, their rebalances, the states of a group.

pub(super) mod group;
pub(super) mod heartbeat;
pub(super) mod join;
pub(super) mod leave;
pub(super) mod member;
pub(super) mod rebalance;
pub(super) mod state;
pub(super) mod subscription;
pub(super) mod sync;
