//! `corelog dump-log`.

use super::failed;
use crate::commands::{Output, Streams, Style, Tool, ToolError};
use crate::tools::dump::{self, DumpArguments, DumpError, DumpRequest};
use clap::{ArgMatches, Args, FromArgMatches};
use std::io::{self, BufWriter, Write};

pub const TOOL: Tool = Tool {
    name: "dump-log",
    script: "kafka-dump-log.sh",
    about: "Prints log segments, indexes and snapshots",
    style: Style::Plain,
    arguments: |command| Output::add_to(DumpArguments::augment_args(command)),
    run,
};

fn run(matches: &ArgMatches, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let request = DumpRequest::of(&DumpArguments::from_arg_matches(matches)?).map_err(failed)?;
    let request = DumpRequest { as_json: Output::from_arg_matches(matches)?.is_json(), ..request };
    let mut out = BufWriter::with_capacity(Streams::BUFFER_BYTES, streams.document());
    let done = dump::dump(&request, &mut dump::Streams { out: &mut out, err: &mut io::stderr() });
    match (done, out.flush()) {
        (Ok(()), Ok(())) => Ok(()),
        (Err(DumpError::File(error)), _) => Err(failed(error)),
        (Err(DumpError::Output(error)), _) | (_, Err(error)) => Err(error.into()),
    }
}
