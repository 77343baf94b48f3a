//! The command line that `consumer-groups`, `share-groups` and `streams-groups` have in common.

use super::kind::{Failure, Kind};
use super::planner::Target;
use crate::client::Cluster;
use crate::commands::connect::{count_given, refuse_if, set};
use crate::commands::{Connect, ToolError, lists};
use clap::Args;
use corelog_base::TopicPartition;
use std::collections::BTreeSet;

#[derive(Debug, Args)]
pub struct GroupArguments {
    #[command(flatten)]
    pub connect: Connect,
    /// List the groups
    #[arg(long)]
    pub list: bool,
    /// Describe groups: their offsets and lag, their --members or their --state
    #[arg(long)]
    pub describe: bool,
    /// Delete groups that have no members
    #[arg(long)]
    pub delete: bool,
    /// Set the offsets of groups that have no members
    #[arg(long)]
    pub reset_offsets: bool,
    /// Delete a group's offsets of some topics
    #[arg(long)]
    pub delete_offsets: bool,
    /// The group; may be repeated
    #[arg(long)]
    pub group: Vec<String>,
    /// Apply to all groups
    #[arg(long)]
    pub all_groups: bool,
    /// A topic whose offsets are reset or deleted, or some of its partitions (topic:0,1); may be repeated
    #[arg(long)]
    pub topic: Vec<String>,
    /// Apply to all topics for which the group has offsets
    #[arg(long)]
    pub all_topics: bool,
    /// How long to wait for the group's coordinator
    #[arg(long, value_name = "ms")]
    timeout: Option<u64>,
    /// Print the new offsets without setting them
    #[arg(long)]
    pub dry_run: bool,
    /// Set the new offsets
    #[arg(long)]
    pub execute: bool,
    /// Print the new offsets as CSV
    #[arg(long)]
    pub export: bool,
    #[command(flatten)]
    pub target: Target,
    /// With --describe: the members
    #[arg(long)]
    pub members: bool,
    /// With --describe: also epochs and assignments
    #[arg(long)]
    pub verbose: bool,
    /// With --describe: offsets and lag (the default)
    #[arg(long)]
    offsets: bool,
    /// Print the state; with --list, a value such as stable,empty selects groups
    #[arg(long, num_args = 0..=1, default_missing_value = "")]
    pub state: Option<String>,
}

impl GroupArguments {
    /// Refuses flags that do not fit together (`ConsumerGroupCommandOptions.checkArgs`).
    pub fn check(&self, kind: Kind) -> Result<(), ToolError> {
        let usage = |why: &str| Err(kind.usage_error(why));
        let scoped = !self.group.is_empty() || self.all_groups;
        if self.describe && !scoped {
            return usage("Option [describe] takes one of these options: [group], [all-groups]");
        }
        if self.describe && [self.members, self.offsets, self.state.is_some()].iter().filter(|one| **one).count() > 1 {
            return usage("Option [describe] takes at most one of these options: [members], [offsets], [state]");
        }
        if self.describe && self.state.as_deref().is_some_and(|state| !state.is_empty()) {
            return usage("Option [describe] does not take a value for [state]");
        }
        if self.delete && !scoped {
            return usage("Option [delete] takes one of these options: [group], [all-groups]");
        }
        if self.delete && !self.topic.is_empty() {
            return usage("The consumer does not support topic-specific offset deletion from a consumer group.");
        }
        if self.delete_offsets
            && (self.group.is_empty() || (self.topic.is_empty() && !(self.all_topics && kind == Kind::Streams)))
        {
            return usage("Option [delete-offsets] takes the following options: [group], [topic]");
        }
        if self.reset_offsets && self.dry_run && self.execute {
            return usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]");
        }
        if self.reset_offsets && !scoped {
            return usage("Option [reset-offsets] takes one of these options: [group], [all-groups]");
        }
        if self.target.count() > 1 {
            return usage(
                "Only one of --to-offset, --shift-by, --to-datetime, --by-duration, --to-earliest, --to-latest, --to-current, --from-file can be given",
            );
        }
        if !self.group.is_empty() && (self.all_groups || self.list) {
            let other = if self.all_groups { "all-groups" } else { "list" };
            return usage(&format!("Option \"[group]\" can't be used with option \"[{other}]\""));
        }
        if !self.topic.is_empty() && (self.list || self.describe) {
            let other = if self.list { "list" } else { "describe" };
            return usage(&format!("Option \"[topic]\" can't be used with option \"[{other}]\""));
        }
        if !self.describe && (self.members || self.verbose || self.offsets) {
            return usage("Options [members], [verbose] and [offsets] can only be used with [describe]");
        }
        if self.state.is_some() && !self.describe && !self.list {
            return usage("Option [state] can only be used with [describe] or [list]");
        }
        if kind == Kind::Consumer { Ok(()) } else { self.check_strictly() }
    }

    /// What only the tools for share and streams groups refuse.
    fn check_strictly(&self) -> Result<(), ToolError> {
        let has_mode = self.dry_run || self.execute;
        refuse_if(self.reset_offsets && !has_mode, "Option [reset-offsets] takes the option: [execute] or [dry-run]")?;
        refuse_if(self.dry_run && !self.reset_offsets, "Only Option [reset-offsets] accepts [dry-run]")?;
        refuse_if(self.delete && self.all_topics, "Option [delete] deletes whole groups and takes no topics")?;
        refuse_if(self.delete_offsets && self.group.len() > 1, "Option [delete-offsets] supports only one [group]")?;
        refuse_if(
            self.actions() != 1,
            "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets.",
        )
    }

    pub fn actions(&self) -> usize {
        count_given(&[self.list, self.describe, self.delete, self.reset_offsets, self.delete_offsets])
    }

    pub fn cluster(&self) -> Result<Cluster, ToolError> {
        let mut properties = self.connect.properties()?;
        if let Some(timeout) = self.timeout {
            set(&mut properties, "default.api.timeout.ms", timeout);
        }
        self.connect.cluster_with("adminclient-1", &properties)
    }

    /// The groups of `--group` or `--all-groups`.
    pub fn group_ids(&self, kind: Kind, cluster: &mut Cluster) -> Result<BTreeSet<String>, Failure> {
        Ok(match self.all_groups {
            true => kind.list(cluster)?.into_iter().map(|group| group.id).collect(),
            false => self.group.iter().cloned().collect(),
        })
    }
}

/// The names of a list, as Kafka writes them; nothing is all.
pub fn chosen(given: Option<&str>, known: &[&'static str], what: &str) -> Result<Vec<&'static str>, Failure> {
    let given = given.unwrap_or_default();
    if given.is_empty() {
        return Ok(known.to_vec());
    }
    let plain = |text: &str| text.trim().replace('_', "").to_ascii_lowercase();
    let one = |text: &str| known.iter().copied().find(|name| plain(name) == plain(text));
    lists::split(given, ',').map(one).collect::<Option<_>>().ok_or_else(|| {
        Failure::Usage(format!("Invalid {what} list '{given}'. Valid {what}s are: {}", known.join(", ")))
    })
}

/// `topic:0,1`.
pub fn partitions_of(argument: &str) -> Result<Vec<TopicPartition>, Failure> {
    let [topic, list] = lists::split(argument, ':').collect::<Vec<_>>()[..] else {
        return Err(Failure::Usage(format!("Invalid topic arg '{argument}', expected topic name and partitions")));
    };
    let partition = |text: &str| match text.parse() {
        Ok(index) => Ok(TopicPartition::new(topic, index)),
        Err(_) => Err(Failure::Usage(format!("Invalid partition '{text}' specified in topic arg '{argument}''"))),
    };
    lists::split(list, ',').map(partition).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_of_a_topic_are_read() {
        let names = |text| partitions_of(text).ok().map(|all| all.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(names("t:0,3").unwrap(), ["t-0", "t-3"]);
        for wrong in ["t", "t:x", "t:1:2"] {
            assert_eq!(names(wrong), None, "{wrong}");
        }
    }
}
