//! The JSON events of the verifiable clients, and what the two consumers have in common.

use crate::client::ClientError;
use crate::client::consumer::ConsumedRecord;
use crate::commands::print::{int, json, string};
use crate::commands::{Connect, Streams, ToolError};
use bytes::Bytes;
use clap::Args;
use corelog_base::{TimestampMs, TopicPartition};
use corelog_protocol::json::Json;
use corelog_ring::clock;
use std::collections::BTreeMap;
use std::io;

pub type Fields = Vec<(&'static str, Json)>;

pub fn emit(streams: &mut Streams<'_>, name: &str, fields: Fields) -> io::Result<()> {
    emit_at(streams, clock::now().wall, name, fields)
}

pub fn emit_at(streams: &mut Streams<'_>, time: TimestampMs, name: &str, fields: Fields) -> io::Result<()> {
    json(
        streams,
        &Json::Object([("timestamp", int(time.0)), ("name", string(name))].into_iter().chain(fields).collect()),
    )
}

/// Appends `success`, and `error` if there is one.
pub fn with_outcome(mut fields: Fields, error: Option<&ClientError>) -> Fields {
    fields.push(("success", Json::Bool(error.is_none())));
    fields.extend(error.map(|error| ("error", string(error))));
    fields
}

/// Kafka's verifiable consumers log a failure, shut down and exit with 0.
pub fn shut_down(result: Result<(), ToolError>, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    emit(streams, "shutdown_complete", Vec::new())?;
    match result {
        Err(ToolError::Failed(why)) => {
            Ok(writeln!(streams.err, "ERROR Error during processing, terminating consumer process: {why}")?)
        }
        result => result,
    }
}

#[derive(Debug, Args)]
pub struct VerifiableArguments {
    #[command(flatten)]
    pub connect: Connect,
    /// The topic (required)
    #[arg(long)]
    pub topic: Option<String>,
    /// The group id (required)
    #[arg(long, value_name = "ID")]
    pub group_id: Option<String>,
    /// Stop after this many records; -1 for no limit
    #[arg(long, value_name = "N", default_value_t = -1)]
    max_messages: i64,
    /// Also print an event for each record
    #[arg(long)]
    verbose: bool,
}

impl VerifiableArguments {
    pub fn count(&self) -> usize {
        usize::try_from(self.max_messages).unwrap_or(usize::MAX)
    }

    /// Prints the records with `--verbose`, and returns their offsets by partition.
    pub fn received(
        &self,
        records: &[ConsumedRecord],
        streams: &mut Streams<'_>,
    ) -> io::Result<BTreeMap<TopicPartition, Vec<i64>>> {
        let text = |bytes: &Option<Bytes>| bytes.as_ref().map_or(Json::Null, |it| string(String::from_utf8_lossy(it)));
        let mut offsets: BTreeMap<TopicPartition, Vec<i64>> = BTreeMap::new();
        for record in records {
            offsets.entry(TopicPartition::new(&*record.topic, record.partition)).or_default().push(record.offset);
            if self.verbose {
                let fields = vec![
                    ("key", text(&record.key)),
                    ("value", text(&record.value)),
                    ("topic", string(&record.topic)),
                    ("partition", int(record.partition)),
                    ("offset", int(record.offset)),
                ];
                emit(streams, "record_data", fields)?;
            }
        }
        Ok(offsets)
    }
}
