//! The command line of the tools that look into a stopped node's files.

use clap::Args;
use std::path::PathBuf;

/// The only class of Kafka's that can be named as a decoder.
pub const STRING_DECODER: &str = "org.apache.kafka.tools.api.StringDecoder";

/// What `dump-log` takes (kafka-dump-log.sh).
#[derive(Debug, Args)]
pub struct DumpArguments {
    /// The files to print, separated by commas
    #[arg(long = "files", value_name = "file1, file2, ...", value_delimiter = ',', required_unless_present = "more")]
    pub files: Vec<PathBuf>,
    /// The files to print, as separate arguments
    #[arg(value_name = "FILE")]
    pub more: Vec<PathBuf>,
    /// Print keys and values; implied by any decoder option
    #[arg(long)]
    pub print_data_log: bool,
    /// Print a line for each record; implied by --print-data-log
    #[arg(long)]
    pub deep_iteration: bool,
    /// Only print keys and values of the records
    #[arg(long)]
    pub skip_record_metadata: bool,
    /// Only run the index sanity check that the broker runs at startup
    #[arg(long)]
    pub index_sanity_check: bool,
    /// Compare the indexes with their segments without printing them
    #[arg(long)]
    pub verify_index_only: bool,
    /// Maximum number of bytes to read from each file
    #[arg(long, value_name = "size")]
    pub max_bytes: Option<u32>,
    /// The size of the largest batch, for checking an index
    #[arg(long, value_name = "size", default_value_t = 5 << 20)]
    pub max_message_size: u32,
    /// The value decoder; only org.apache.kafka.tools.api.StringDecoder is supported
    #[arg(long, value_name = "class", num_args = 0..=1, default_missing_value = STRING_DECODER)]
    pub value_decoder_class: Option<String>,
    /// The key decoder; only org.apache.kafka.tools.api.StringDecoder is supported
    #[arg(long, value_name = "class", num_args = 0..=1, default_missing_value = STRING_DECODER)]
    pub key_decoder_class: Option<String>,
    /// Decode records of __consumer_offsets
    #[arg(long)]
    pub offsets_decoder: bool,
    /// Decode records of __transaction_state
    #[arg(long)]
    pub transaction_log_decoder: bool,
    /// Decode records of __cluster_metadata
    #[arg(long)]
    pub cluster_metadata_decoder: bool,
    /// Decode records of __remote_log_metadata
    #[arg(long)]
    pub remote_log_metadata_decoder: bool,
    /// Decode records of __share_group_state
    #[arg(long)]
    pub share_group_state_decoder: bool,
}

/// What `verify` takes.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// A log directory or a partition directory
    #[arg(value_name = "DIR", required = true)]
    pub dirs: Vec<PathBuf>,
    /// Check even if a broker is using the directory; files being written may be reported as corrupt
    #[arg(long)]
    pub running: bool,
}

/// What `doctor` takes.
#[derive(Debug, Args)]
pub struct DoctorArguments {
    /// The node's properties file, to check its log directories and socket settings
    #[arg(long, short, value_name = "server.properties")]
    pub config: Option<PathBuf>,
    /// Print one JSON object instead of text
    #[arg(long)]
    pub json: bool,
    /// Also measure disk and loopback speed; takes a few seconds and writes 256 MB to each log directory
    #[arg(long)]
    pub self_test: bool,
    /// The format of the report
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    pub output: String,
}

/// What `takeover` takes.
#[derive(Debug, Args)]
pub struct TakeoverArguments {
    /// The log directories; defaults to those in the properties file
    #[arg(value_name = "DIR")]
    pub dirs: Vec<PathBuf>,
    /// Only report the planned changes and what blocks them; change nothing
    #[arg(long)]
    pub check: bool,
    /// The node's properties file
    #[arg(long, short, value_name = "server.properties")]
    pub config: Option<PathBuf>,
    /// Topic configurations of a ZooKeeper-era node: the output of kafka-topics.sh --describe, or lines of: topic
    /// key=value
    #[arg(long, value_name = "FILE", conflicts_with = "no_topic_configs")]
    pub topic_configs: Option<PathBuf>,
    /// Confirm that no topic of the ZooKeeper-era node has configuration overrides
    #[arg(long)]
    pub no_topic_configs: bool,
}
