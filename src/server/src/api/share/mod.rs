//! Share groups and their state.

pub(super) mod alter_share_group_offsets;
pub(super) mod delete_share_group_offsets;
pub(super) mod delete_share_group_state;
pub(super) mod describe_share_group_offsets;
pub(super) mod initialize_share_group_state;
pub(super) mod read_share_group_state;
pub(super) mod read_share_group_state_summary;
pub(super) mod share_acknowledge;
pub(super) mod share_fetch;
pub(super) mod share_group_describe;
pub(super) mod share_group_heartbeat;
pub(super) mod share_member;
pub(super) mod share_progress;
pub(super) mod share_state;
pub(super) mod write_share_group_state;
