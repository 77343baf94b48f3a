//! What the commands share: the connection, the deadline, and their exit codes.

use crate::client::Cluster;
use crate::commands::partitions::reassign_partitions::brokers::hidden_partitions;
use crate::commands::{Connect, Streams, ToolError};
use crate::deployment::cluster_setup;
use crate::profile::SETUP_DIR;
use clap::Args;
use corelog_base::Instant;
use corelog_ring::clock;
use corelog_ring::plain::pause;
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Args)]
pub struct Target {
    #[command(flatten)]
    pub connect: Connect,
    /// The directory of cluster-setup. It supplies the brokers and the login, and a removal updates it
    #[arg(long, global = true)]
    pub dir: Option<PathBuf>,
    /// Stop waiting after this time, with exit code 1 [default: never; 0 for may-stop]
    #[arg(long, global = true, value_name = "SECONDS")]
    pub timeout: Option<u32>,
}

pub struct Session<'a, 'b> {
    pub cluster: Cluster,
    pub streams: &'a mut Streams<'b>,
    pub target: &'a Target,
    began: Instant,
}

/// Lets the connection's flags stand before or after the subcommand.
pub fn with_global_flags(command: clap::Command) -> clap::Command {
    let flags = ["bootstrap_server", "command_config", "profile", "via_node"];
    flags.into_iter().fold(command, |command, name| command.mut_arg(name, |flag| flag.global(true)))
}

impl Target {
    pub fn run(
        &self,
        streams: &mut Streams<'_>,
        work: impl FnOnce(&mut Session<'_, '_>) -> Result<(), ToolError>,
    ) -> Result<(), ToolError> {
        let mut connect = self.connect.clone();
        connect.command_config = connect.command_config.or(self.dir.as_deref().map(cluster_setup::admin_properties));
        let properties = connect.properties()?;
        let dir_of_profile = connect.with_profile(&properties)?.and_then(|mut merged| merged.remove(SETUP_DIR));
        let target = &Self { dir: self.dir.clone().or(dir_of_profile.map(PathBuf::from)), ..self.clone() };
        let mut cluster = connect.cluster_with("corelog-balancer", &properties)?;
        let id = cluster.call(|cluster| cluster.metadata(Some(&[])))?.cluster_id;
        if let Some(dir) = &target.dir {
            cluster_setup::check_cluster_id(dir, id.as_deref().unwrap_or_default()).map_err(ToolError::Failed)?;
        }
        work(&mut Session { cluster, streams, target, began: clock::mono() }).map_err(|error| match error {
            // Other tools exit with 0 when their reader has gone. Here that would mean that the work is done.
            ToolError::Output(error) => ToolError::Failed(format!("Cannot write the output: {error}")),
            other => other,
        })
    }
}

impl Session<'_, '_> {
    pub fn say(&mut self, text: impl Display) -> Result<(), ToolError> {
        writeln!(self.streams.out, "{text}")?;
        Ok(self.streams.out.flush()?)
    }

    /// Ends the command with exit code 1.
    pub fn refuse<T>(&mut self, why: impl Display) -> Result<T, ToolError> {
        writeln!(self.streams.err, "{why}")?;
        Err(ToolError::Exit(1))
    }

    /// Refuses a user from whom ACLs hide topics.
    pub fn require_all_topics(&mut self) -> Result<(), ToolError> {
        hidden_partitions(&mut self.cluster)?.map_or(Ok(()), |why| self.refuse(why))
    }

    pub fn elapsed(&self) -> Duration {
        clock::mono().since(self.began)
    }

    pub fn has_timed_out(&self) -> bool {
        self.target.timeout.is_some_and(|seconds| self.elapsed().as_secs() >= seconds.into())
    }

    /// Between two looks at the cluster.
    pub fn pause(&mut self) -> Result<(), ToolError> {
        if self.has_timed_out() {
            return self.refuse("Not finished within --timeout. Repeat the command to go on, or add --cancel.");
        }
        pause(POLL_INTERVAL);
        Ok(())
    }
}
