//! `corelog balancer`.

use super::request::{Flags, Request, preview};
use super::session::{Session, Target, with_global_flags};
use super::{apply, observe, report};
use crate::commands::print::{joined, json};
use crate::commands::{Style, Tool, ToolError};
use clap::{Args, FromArgMatches, Subcommand};
use corelog_cluster::balancer::{Balancer, BalancerStatus};
use corelog_config::BalancerMode;

pub const TOOL: Tool = Tool {
    name: "balancer",
    script: "",
    about: "Shows which replicas move and why, balances the cluster once, or turns automatic balancing on and off",
    style: Style::Check,
    arguments: |command| with_global_flags(Arguments::augment_args(command)),
    run: |matches, streams| {
        let Arguments { target, action } = Arguments::from_arg_matches(matches)?;
        target.run(streams, |session| match &action {
            Action::Status => status(session),
            Action::Run(flags) => run(session, flags),
            Action::Mode { mode } => set_mode(session, mode),
        })
    },
};

const NO_BALANCER: &str = "The active controller has no balancer: replicas move only while `corelog node` or `corelog balancer run` is running.";

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print each move with its reason and the bytes left, and what holds moves up
    Status,
    /// Even out disks, racks, leaders and load once, in any mode, and wait for the end
    Run(Flags),
    /// Set corelog.balancer.mode for the whole cluster
    Mode {
        /// off moves replicas only on request, propose also shows what auto would move
        #[arg(value_parser = BalancerMode::ALL.map(BalancerMode::name))]
        mode: String,
    },
}

fn current_status(session: &mut Session<'_, '_>) -> Result<BalancerStatus, ToolError> {
    if let Some(status) = observe::status(&mut session.cluster)? {
        return Ok(status);
    }
    session.say(NO_BALANCER)?;
    session.require_all_topics()?;
    let view = observe::view(&mut session.cluster)?;
    Ok(preview(&mut Balancer::default(), &view, &observe::config(&mut session.cluster, &view)?))
}

fn status(session: &mut Session<'_, '_>) -> Result<(), ToolError> {
    let status = current_status(session)?;
    if session.target.connect.json() {
        return Ok(json(session.streams, &report::document(&status))?);
    }
    let facts = [
        ("Mode:", status.mode.to_string()),
        ("State:", status.state.to_string()),
        ("Draining:", joined(&status.draining_brokers)),
        ("Drained:", joined(&status.drained_brokers)),
        ("Left:", report::work_left(&status).unwrap_or_default()),
    ];
    for (name, value) in facts.iter().filter(|(_, value)| !value.is_empty()) {
        session.say(format!("{name:<10}{value}"))?;
    }
    status.obstacles.iter().try_for_each(|obstacle| session.say(format!("Obstacle: {obstacle}")))?;
    if let more @ 1.. = status.obstacle_count - status.obstacles.len() as i64 {
        session.say(format!("and {more} more"))?;
    }
    Ok(report::moves(session.streams, &status)?)
}

fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), ToolError> {
    let request = Request::Rebalance(None);
    if flags.cancel {
        return request.cancel(session, flags);
    }
    let view = observe::view(&mut session.cluster)?;
    request.plan(session, flags, view)?;
    if !flags.dry_run {
        request.carry_out(session, flags)?;
        session.say("The cluster is as even as its racks, disks and partitions allow.")?;
    }
    Ok(())
}

fn set_mode(session: &mut Session<'_, '_>, mode: &str) -> Result<(), ToolError> {
    if mode != BalancerMode::Off.name() && observe::status(&mut session.cluster)?.is_none() {
        return session.refuse(NO_BALANCER);
    }
    apply::write_keys(&mut session.cluster, &[(BalancerMode::KEY.into(), Some(mode.into()))])?;
    session.say(format!("The balancer's mode is {mode}."))
}
