//! `corelog metadata-shell` (`org.apache.kafka.shell.MetadataShell`).

mod image;
mod shell;
mod tree;

use crate::commands::connect::required;
use crate::commands::{Output, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_metadata::MetadataImage;
use corelog_metadata::loader::Loader;
use corelog_metadata::store::{decode_batches, peek};
use corelog_ring::fs;
use corelog_ring::plain::Input;
use shell::Shell;
use std::error::Error;
use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};

pub const TOOL: Tool = Tool {
    name: "metadata-shell",
    script: "kafka-metadata-shell.sh",
    about: "Browses a metadata snapshot or log like a file system",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const FILE_BYTES_MAX: u64 = 2 << 30;
const LINE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Args)]
struct Arguments {
    /// A .checkpoint file, the first .log segment, or a node's metadata log directory for its latest state (required)
    #[arg(long, short, value_name = "PATH")]
    snapshot: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
    /// Print the Kafka version that this tool follows, and corelog's version
    #[arg(long)]
    version: bool,
    /// ls, cat, find or tree, with paths; without a command, commands are read from standard input
    command: Vec<String>,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let path = required(arguments.snapshot.as_deref(), "snapshot")?;
    let image =
        load(path).map_err(|why| ToolError::Failed(format!("Cannot load metadata from {}: {why}", path.display())))?;
    let root = image::tree_of(&image);
    let mut shell = Shell::new(&root, arguments.output.is_json());
    if !arguments.command.is_empty() {
        return Ok(shell.run(&arguments.command, streams).map(drop)?);
    }
    writeln!(streams.out, "Loading...\nStarting...\n[ Kafka Metadata Shell ]")?;
    let prompt = if Input::new().is_terminal() { ">> " } else { "" };
    loop {
        write!(streams.out, "{prompt}")?;
        streams.out.flush()?;
        let mut line = String::new();
        let read = io::stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line);
        match read.map_err(|error| ToolError::Failed(format!("Cannot read standard input: {error}")))? as u64 {
            LINE_BYTES_MAX => {
                return Err(ToolError::Failed(format!("A command must be shorter than {LINE_BYTES_MAX} bytes.")));
            }
            1.. if shell.run(&words(&line), streams)? => {}
            _ => return Ok(()),
        }
    }
}

fn load(path: &Path) -> Result<MetadataImage, Box<dyn Error>> {
    if fs::read_dir(path).is_ok() {
        let peeked = match peek(path)? {
            None if path.ends_with("__cluster_metadata-0") => peek(&path.join(".."))?,
            peeked => peeked,
        };
        return Ok(peeked.ok_or("the directory holds no metadata log")?.image().clone());
    }
    let mut loader = Loader::default();
    for (index, batch) in decode_batches(&fs::read_regular(path, FILE_BYTES_MAX)?).enumerate() {
        let batch = batch?;
        if index == 0 && batch.base.0 > 0 {
            return Err("the segment does not start at offset 0; name its directory instead".into());
        }
        loader.apply(&batch.records, batch.end)?;
    }
    Ok(loader.image().clone())
}

/// Splits at white space outside of quotes.
fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for letter in line.trim_start_matches('\u{feff}').chars() {
        match quote {
            Some(open) if open == letter => quote = None,
            None if matches!(letter, '"' | '\'') => quote = Some(letter),
            None if letter.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}
