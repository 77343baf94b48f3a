//! `corelog accept-recovery` (docs/recover/AFTER_A_RECOVERY.md).

use super::session::{Session, Target};
use super::{apply, observe};
use crate::client::ClientError;
use crate::client::cluster::At;
use crate::client::configs::ResourceType;
use crate::commands::partitions::reassign_partitions::brokers::registered;
use crate::commands::print::table;
use crate::commands::{Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_metadata::recovery::HOLD_KEY;
use corelog_protocol::messages::DescribeLogDirsRequest;
use corelog_protocol::messages::describe_log_dirs_response::HeldLog;
use std::collections::BTreeSet;

pub const TOOL: Tool = Tool {
    name: "accept-recovery",
    script: "",
    about: "Shows the recovered records that retention would delete, and with --execute lets it",
    style: Style::Check,
    arguments: Arguments::augment_args,
    run: |matches, streams| {
        let Arguments { target, flags } = Arguments::from_arg_matches(matches)?;
        target.run(streams, |session| accept(session, flags))
    },
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Clone, Copy, Debug, Args)]
struct Flags {
    /// End the hold. Without this flag nothing is changed
    #[arg(long)]
    execute: bool,
    /// End it although some brokers or logs cannot tell what they would delete
    #[arg(long, requires = "execute")]
    ignore_unknown: bool,
    /// End it although the object store has records of another history that are not served
    #[arg(long, requires = "execute")]
    give_up_unserved: bool,
}

fn accept(session: &mut Session<'_, '_>, flags: Flags) -> Result<(), ToolError> {
    let Flags { execute, ignore_unknown, give_up_unserved } = flags;
    if !observe::keys(&mut session.cluster, ResourceType::Broker, "")?.contains_key(HOLD_KEY) {
        return session.say("No recovery waits to be accepted.");
    }
    let (mut logs, mut unknown) = (Vec::new(), Vec::new());
    for (id, broker) in registered(&mut session.cluster)? {
        if broker.fenced {
            unknown.push(format!("broker {id} is not running"));
            continue;
        }
        let request =
            DescribeLogDirsRequest { topics: Some(Vec::new()), include_held_logs: true, ..Default::default() };
        let answer = session.cluster.ask_until_answered(At::Broker(id), &request)?;
        ClientError::check(answer.error_code, None)?;
        logs.extend(answer.held_logs.into_iter().map(|log| (id, log)));
    }
    logs.sort_by(|(a, first), (b, second)| {
        (&first.topic, first.partition, a).cmp(&(&second.topic, second.partition, b))
    });
    let incomplete = logs.iter().filter(|(_, log)| log.is_incomplete);
    unknown.extend(
        incomplete
            .map(|(id, log)| format!("broker {id} does not know all segments of {}-{} yet", log.topic, log.partition)),
    );
    report(session, &logs)?;
    unknown.iter().try_for_each(|cause| session.say(format!("More may be deleted: {cause}.")))?;
    let unserved = logs.iter().map(|(_, log)| log).filter(|log| !log.unserved.is_empty());
    let unserved =
        BTreeSet::from_iter(unserved.map(|log| format!("{}-{}: {}", log.topic, log.partition, log.unserved)));
    unserved.iter().try_for_each(|records| session.say(format!("In the object store, but not served: {records}.")))?;
    if !execute {
        return session.say("Nothing was changed. Raise the retention of what you want to keep, then add --execute.");
    }
    if !unknown.is_empty() && !ignore_unknown {
        return session.refuse("Nothing was changed. Try again later, or add --ignore-unknown.");
    }
    if !unserved.is_empty() && !give_up_unserved {
        return session.refuse(
            "Nothing was changed. Copy the records that are not served (docs/recover/AFTER_A_RECOVERY.md), then add \
             --give-up-unserved.",
        );
    }
    apply::write_keys(&mut session.cluster, &[(HOLD_KEY.into(), None)])?;
    session.say("The recovery is accepted, and retention applies again.")
}

fn report(session: &mut Session<'_, '_>, logs: &[(i32, HeldLog)]) -> Result<(), ToolError> {
    let sum = |bytes: fn(&HeldLog) -> i64| logs.iter().map(|(_, log)| i128::from(bytes(log))).sum::<i128>();
    let (held, expired) = (sum(|log| log.bytes), sum(|log| log.expired_bytes));
    session
        .say(format!("{held} bytes in {} log(s) are held. Retention would delete {expired} bytes now.", logs.len()))?;
    let rows = Vec::from_iter(logs.iter().filter(|(_, log)| log.expired_bytes > 0).map(|(id, log)| {
        let name = format!("{}-{}", log.topic, log.partition);
        [name, id.to_string(), log.expired_bytes.to_string(), log.next_log_start_offset.to_string()]
    }));
    if !rows.is_empty() {
        table(session.streams, ["PARTITION", "BROKER", "BYTES", "BEFORE-OFFSET"], &rows)?;
    }
    Ok(())
}
