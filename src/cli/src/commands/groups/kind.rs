//! Where consumer, share and streams groups differ in the operations that their tools share.

use super::arguments::{GroupArguments, chosen};
use super::columns::{self, fitted, fixed};
use super::planner::Plan;
use crate::client::groups::Listing;
use crate::client::{ClientError, Cluster};
use crate::commands::print::{json, string};
use crate::commands::{Streams, ToolError};
use corelog_base::ErrorCode;
use corelog_protocol::json::Json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Consumer,
    Share,
    Streams,
}

/// What goes wrong once the command line is understood.
pub enum Failure {
    /// A usage that only the cluster's answers showed to be wrong.
    Usage(String),
    /// What Kafka's tool tells of with the exception's name when `ExecutionException` carries it.
    Cluster(ClientError),
    /// A sentence of the tool itself.
    Said(String),
    Output(std::io::Error),
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Cluster(error)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Output(error)
    }
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }

    /// `streams-groups` has other names for the flags that select topics.
    pub fn usage_error(self, why: &str) -> ToolError {
        ToolError::Usage(match self {
            Self::Streams => {
                why.replace("[topic]", "[input-topic]").replace("-topics, --topic", "-input-topics, --input-topic")
            }
            _ => why.to_owned(),
        })
    }

    pub fn list(self, cluster: &mut Cluster) -> Result<Vec<Listing>, ClientError> {
        if self == Self::Consumer {
            return cluster.list_consumer_groups();
        }
        Ok(cluster.list_groups()?.into_iter().filter(|group| group.kind.eq_ignore_ascii_case(self.name())).collect())
    }

    /// A group that does not exist is `Dead`.
    pub fn state(self, cluster: &mut Cluster, id: &str) -> Result<String, ClientError> {
        let state = match self {
            Self::Consumer => cluster.describe_consumer_group(id).map(|group| group.state),
            Self::Share => cluster.describe_share_group(id).map(|group| group.group_state.into()),
            Self::Streams => cluster.describe_streams_group(id).map(|group| group.group_state.into()),
        };
        match state {
            Err(ClientError::Broker(ErrorCode::GroupIdNotFound, _)) => Ok("Dead".into()),
            state => state,
        }
    }

    /// Committed offsets, or the start offsets of a share group; -1 where a share partition has none yet.
    pub fn offsets(self, cluster: &mut Cluster, id: &str) -> Result<Plan, ClientError> {
        Ok(match self {
            Self::Share => cluster.share_offsets(id)?.into_iter().map(|(at, it)| (at, it.start_offset)).collect(),
            _ => cluster.committed(id)?.into_iter().map(|(at, it)| (at, it.offset)).collect(),
        })
    }

    /// `--list` of share and streams groups.
    pub fn print_list(
        self,
        states: &[&'static str],
        arguments: &GroupArguments,
        cluster: &mut Cluster,
        streams: &mut Streams<'_>,
    ) -> Result<(), Failure> {
        let states = chosen(arguments.state.as_deref(), states, "state")?;
        let mut groups = self.list(cluster)?;
        groups.retain(|group| arguments.state.is_none() || states.contains(&&*group.state));
        let row = |group: &Listing| Json::Object(vec![("group", string(&group.id)), ("state", string(&group.state))]);
        let rows: Vec<Json> = groups.iter().map(row).collect();
        if arguments.connect.json() {
            json(streams, &Json::Array(rows))?;
        } else if arguments.state.is_some() {
            columns::print(
                &[fitted("GROUP", "group", 15), fixed("STATE", "state", 0)],
                &Json::Null,
                &rows,
                false,
                streams,
            )?;
        } else {
            groups.iter().try_for_each(|group| writeln!(streams.out, "{}", group.id))?;
        }
        Ok(())
    }

    /// Kafka's tools print failures to standard output, and only the one for streams groups then exits with 1.
    pub fn finish(self, done: Result<(), Failure>, streams: &mut Streams<'_>) -> Result<(), ToolError> {
        let why = match done {
            Ok(()) => return Ok(()),
            Err(Failure::Output(error)) => return Err(error.into()),
            Err(Failure::Usage(why)) => return Err(self.usage_error(&why)),
            Err(Failure::Said(why)) => why,
            Err(Failure::Cluster(error)) => error.with_exception(),
        };
        streams.print_failure(format_args!("\nError: Executing {} group command failed due to {why}", self.name()))?;
        if self == Self::Streams || streams.is_json_only() { Err(ToolError::Told) } else { Ok(()) }
    }
}
