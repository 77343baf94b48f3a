//! The list of all commands.

use super::{Tool, balancing, groups, local, nodes, partitions, records, schemas, scripts, settings, testing};

/// All commands, in the order of `corelog help`. [`super::help`] has their groups.
pub const TOOLS: &[Tool] = &[
    local::storage::TOOL,
    local::cluster_setup::TOOL,
    balancing::node::TOOL,
    balancing::balancer::TOOL,
    local::dump_log::TOOL,
    local::verify::TOOL,
    local::stray_logs::TOOL,
    local::replica::TOOL,
    local::give_up_voter::TOOL,
    local::replay_journal::TOOL,
    super::takeover::TOOL,
    super::takeover::HAND_BACK,
    local::strimzi_check::TOOL,
    local::doctor::TOOL,
    local::restart::RESTART,
    local::size::TOOL,
    local::restart::STATUS,
    local::backup::BACKUP,
    local::backup::RESTORE,
    balancing::accept_recovery::TOOL,
    local::shell_files::TOOL,
    local::env_properties::TOOL,
    partitions::topics::TOOL,
    settings::configs::TOOL,
    groups::consumer_groups::TOOL,
    groups::list::TOOL,
    partitions::get_offsets::TOOL,
    partitions::delete_records::TOOL,
    records::console_producer::TOOL,
    records::console_consumer::TOOL,
    schemas::TOOL,
    records::schema_consoles::AVRO_PRODUCER,
    records::schema_consoles::AVRO_CONSUMER,
    records::schema_consoles::PROTOBUF_PRODUCER,
    records::schema_consoles::PROTOBUF_CONSUMER,
    records::schema_consoles::JSON_SCHEMA_PRODUCER,
    records::schema_consoles::JSON_SCHEMA_CONSUMER,
    nodes::log_dirs::TOOL,
    partitions::leader_election::TOOL,
    nodes::cluster::TOOL,
    nodes::metadata_quorum::TOOL,
    nodes::metadata_shell::TOOL,
    nodes::broker_api_versions::TOOL,
    partitions::transactions::TOOL,
    nodes::features::TOOL,
    partitions::reassign_partitions::TOOL,
    settings::acls::TOOL,
    settings::delegation_tokens::TOOL,
    groups::share_groups::TOOL,
    groups::streams_groups::TOOL,
    groups::streams_application_reset::TOOL,
    settings::client_metrics::TOOL,
    records::console_share_consumer::TOOL,
    testing::producer_perf_test::TOOL,
    testing::consumer_perf_test::TOOL,
    testing::share_consumer_perf_test::TOOL,
    testing::e2e_latency::TOOL,
    testing::verifiable_producer::TOOL,
    testing::verifiable_consumer::TOOL,
    testing::verifiable_share_consumer::TOOL,
    testing::replica_verification::TOOL,
    super::profile::TOOL,
    super::top::TOOL,
    super::usage::connections::TOOL,
    super::usage::by_prefix::TOOL,
    scripts::TOOL,
];

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn each_tool_says_in_a_line_of_its_own_what_it_does() {
        let mut told = std::collections::BTreeSet::new();
        for tool in TOOLS {
            let mut command = tool.command();
            assert!(command.render_long_help().to_string().starts_with(tool.about), "{}", tool.name);
            assert!(told.insert(tool.about), "{}", tool.about);
        }
    }

    /// clap checks each for flags that exclude each other or stand twice.
    #[test]
    fn each_tool_has_a_sound_command_line_and_its_script() {
        for tool in TOOLS {
            tool.command().debug_assert();
            let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts").join(tool.script);
            assert!(script.exists(), "{}", tool.script);
        }
    }
}
