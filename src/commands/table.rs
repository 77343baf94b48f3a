//! The tools there are.

use super::{
    Tool, acls, broker_api_versions, cluster, configs, console_consumer, console_producer, consumer_groups,
    delegation_tokens, delete_records, features, get_offsets, groups, leader_election, log_dirs, metadata_quorum,
    reassign_partitions, topics, transactions,
};

/// One line a tool.
pub const TOOLS: &[Tool] = &[
    topics::TOOL,
    configs::TOOL,
    consumer_groups::TOOL,
    groups::TOOL,
    get_offsets::TOOL,
    delete_records::TOOL,
    console_producer::TOOL,
    console_consumer::TOOL,
    log_dirs::TOOL,
    leader_election::TOOL,
    cluster::TOOL,
    metadata_quorum::TOOL,
    broker_api_versions::TOOL,
    transactions::TOOL,
    features::TOOL,
    reassign_partitions::TOOL,
    acls::TOOL,
    delegation_tokens::TOOL,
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
            let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts").join(tool.script);
            assert!(script.exists(), "{}", tool.script);
        }
    }
}
