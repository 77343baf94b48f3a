//! Arguments that several commands share.

use clap::Args;
use std::path::PathBuf;

/// Which node is meant.
#[derive(Debug, Args)]
pub struct NodeArguments {
    /// The node's properties file, or env: in a container; without it, the node in ./data, or else the installed service (not for restore)
    #[arg(long, short, value_name = "server.properties")]
    pub config: Option<PathBuf>,
    /// An override that the node is started with, such as log.dirs
    #[arg(long = "override", value_name = "key=value", value_parser = key_value)]
    pub overrides: Vec<(String, String)>,
}

impl NodeArguments {
    /// Whether the command line names no node.
    pub fn is_empty(&self) -> bool {
        self.config.is_none() && self.overrides.is_empty()
    }
}

/// Splits `key=value` at the first `=`.
pub(crate) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("expected key=value".into()),
    }
}

/// Parses the words after a command's name.
#[cfg(test)]
pub(crate) fn parse<'a, T: Args>(words: impl IntoIterator<Item = &'a str>) -> T {
    let command = T::augment_args(clap::Command::new("test")).no_binary_name(true);
    T::from_arg_matches(&command.try_get_matches_from(words).unwrap()).unwrap()
}
