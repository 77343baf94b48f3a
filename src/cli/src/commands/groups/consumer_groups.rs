//! `corelog consumer-groups` (`org.apache.kafka.tools.consumer.group.ConsumerGroupCommand`).

mod describe;
mod rows;

use super::arguments::{GroupArguments, chosen};
use super::kind::{Failure, Kind};
use super::{delete, reset};
use crate::client::Cluster;
use crate::client::groups::Listing;
use crate::commands::connect::refuse_if;
use crate::commands::print::json;
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_base::pattern::re2::{Alphabet, Re2};
use corelog_protocol::json::Json;

pub const TOOL: Tool = Tool {
    name: "consumer-groups",
    script: "kafka-consumer-groups.sh",
    about: "Lists, describes and deletes consumer groups, and resets their offsets",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    common: GroupArguments,
    /// List the types, or groups of some types: classic,consumer
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "TYPE")]
    r#type: Option<String>,
    /// Check whether a regular expression can be used in a subscription
    #[arg(long, value_name = "REGEX")]
    validate_regex: Option<String>,
}

fn run(all: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let arguments = &all.common;
    arguments.check(Kind::Consumer)?;
    refuse_if(all.r#type.is_some() && !arguments.list, "Option [type] can only be used with [list]")?;
    refuse_if(
        arguments.actions() + usize::from(all.validate_regex.is_some()) != 1,
        "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, \
         --delete-offsets, --validate-regex",
    )?;
    if let Some(regex) = &all.validate_regex {
        return match Re2::check(regex, Alphabet::Ascii) {
            Ok(()) => Ok(writeln!(streams.out, "The regular expression `{regex}` is valid.")?),
            Err(why) => {
                writeln!(streams.out, "The regular expression `{regex}` is invalid.")?;
                Ok(writeln!(streams.err, "{why}")?)
            }
        };
    }
    if arguments.reset_offsets && !arguments.dry_run && !arguments.execute {
        writeln!(
            streams.err,
            "WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will \
             require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if \
             you are scripting this command and want to keep the current default behavior without prompting."
        )?;
    }
    let cluster = &mut arguments.cluster()?;
    let done = match arguments {
        GroupArguments { list: true, .. } => list(all, cluster, streams),
        GroupArguments { describe: true, .. } => describe::describe(arguments, cluster, streams),
        GroupArguments { delete: true, .. } => delete::groups(Kind::Consumer, arguments, cluster, streams).map(drop),
        GroupArguments { delete_offsets: true, .. } => delete::offsets(arguments, cluster, streams),
        _ => reset::reset(Kind::Consumer, arguments, cluster, streams).map(drop),
    };
    Kind::Consumer.finish(done, streams)
}

const STATES: [&str; 7] =
    ["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];
const TYPES: [&str; 2] = ["Classic", "Consumer"];

fn list(arguments: &Arguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), Failure> {
    let states = chosen(arguments.common.state.as_deref(), &STATES, "state")?;
    let types = chosen(arguments.r#type.as_deref(), &TYPES, "type")?;
    // Brokers that tell neither are taken at their word only where nobody asked.
    let asked = |given: &Option<String>| given.as_deref().is_some_and(|text| !text.is_empty());
    let fits = |group: &Listing| {
        (!asked(&arguments.common.state) || states.contains(&&*group.state))
            && (!asked(&arguments.r#type) || types.contains(&&*group.kind))
    };
    let groups: Vec<Listing> = cluster.list_consumer_groups()?.into_iter().filter(fits).collect();
    if arguments.common.connect.json() {
        let item = |group: &Listing| {
            Json::Object(vec![
                ("group", Json::Text(group.id.clone())),
                ("type", Json::Text(group.kind.clone())),
                ("state", Json::Text(group.state.clone())),
            ])
        };
        return Ok(json(streams, &Json::Array(groups.iter().map(item).collect()))?);
    }
    let (with_type, with_state) = (arguments.r#type.is_some(), arguments.common.state.is_some());
    if !with_type && !with_state {
        groups.iter().try_for_each(|group| writeln!(streams.out, "{}", group.id))?;
        return Ok(());
    }
    let width = groups.iter().map(|group| group.id.chars().count()).max().unwrap_or(0).max(15) + 10;
    let mut row = |group: &str, kind: &str, state: &str| -> std::io::Result<()> {
        write!(streams.out, "{group:<width$}")?;
        if with_type {
            write!(streams.out, " {kind:<20}")?;
        }
        if with_state {
            write!(streams.out, " {state:<20}")?;
        }
        writeln!(streams.out)
    };
    row("GROUP", "TYPE", "STATE")?;
    groups.iter().try_for_each(|group| row(&group.id, &group.kind, &group.state))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_and_types_are_chosen_in_any_case() {
        assert_eq!(
            chosen(Some("stable, PREPARINGREBALANCE"), &STATES, "state").ok().unwrap(),
            ["Stable", "PreparingRebalance"]
        );
        assert_eq!(chosen(Some(""), &TYPES, "type").ok().unwrap(), TYPES);
        assert!(chosen(Some("bogus"), &TYPES, "type").is_err());
    }
}
