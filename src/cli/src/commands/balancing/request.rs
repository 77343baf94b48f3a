//! A drain or a rebalance: its plan, the wait for its end, and its cancellation.

use super::session::Session;
use super::{apply, observe, report};
use crate::commands::ToolError;
use crate::commands::print::json;
use clap::{Args, value_parser};
use corelog_base::TopicPartition;
use corelog_cluster::balancer::{
    Balancer, BalancerStatus, DISK_MARGIN_PERCENT, Ineligibility, Marker, Markers, Move, Obstacle, Plan, Reason, State,
    View,
};
use corelog_config::{BalancerConfig, BalancerMode};
use corelog_ring::clock;
use std::time::Duration;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The topics that are created at their first use, with the key of their replication factor and what needs them.
const INTERNAL_TOPICS: [(&str, &str, &str); 3] = [
    ("__consumer_offsets", "offsets.topic.replication.factor", "consumer group"),
    ("__transaction_state", "transaction.state.log.replication.factor", "transaction"),
    ("__share_group_state", "share.coordinator.state.topic.replication.factor", "share group"),
];

#[derive(Debug, Args)]
pub struct Flags {
    /// Check and print the plan, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// The rate at which each broker copies [default: corelog.balancer.bytes.per.second]
    #[arg(long, value_name = "bytes/s", value_parser = value_parser!(i64).range(1..))]
    throttle: Option<i64>,
    /// Withdraw an earlier request. Replicas that have moved stay where they are
    #[arg(long, conflicts_with_all = ["dry_run", "throttle"])]
    pub cancel: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Request {
    Drain {
        broker: i32,
        successor: Option<i32>,
        allows_fewer_racks: bool,
    },
    /// With the broker that is to get its share.
    Rebalance(Option<i32>),
}

/// What the balancer would do next. Only the moves that the cluster has started count as running.
pub fn preview(balancer: &mut Balancer, view: &View, config: &BalancerConfig) -> BalancerStatus {
    let mut status = balancer.step(view, config, clock::mono()).status;
    for it in &mut status.moves {
        it.is_running &= view.partitions[&TopicPartition::new(&*it.topic, it.partition_index)].is_reassigning();
    }
    status
}

impl Request {
    fn markers(self, flags: &Flags) -> Vec<Marker> {
        let (own, racks) = match self {
            Self::Drain { broker, successor, allows_fewer_racks } => {
                (Marker::Drain { broker, successor }, allows_fewer_racks.then_some(Marker::FewerRacks(broker)))
            }
            Self::Rebalance(_) => (Marker::Rebalance, None),
        };
        [own].into_iter().chain(racks).chain(flags.throttle.map(Marker::RequestedRate)).collect()
    }

    fn replaces(self, flags: &Flags, marker: &Marker) -> bool {
        match (self, marker) {
            (Self::Drain { broker, .. }, _) if marker.is_drain_of(broker) => true,
            (Self::Rebalance(_), Marker::Rebalance | Marker::RebalanceCancelled) => true,
            (_, Marker::RequestedRate(_)) => flags.throttle.is_some(),
            _ => false,
        }
    }

    /// Prints the plan, or refuses the request.
    pub fn plan(self, session: &mut Session<'_, '_>, flags: &Flags, mut view: View) -> Result<(), ToolError> {
        session.require_all_topics()?;
        observe::add_rates(&mut session.cluster, &mut view);
        let config = observe::config(&mut session.cluster, &view)?;
        view.markers.0.retain(|marker| !self.replaces(flags, marker));
        view.markers.0.extend(self.markers(flags));
        let mut balancer = Balancer::default();
        let status = preview(&mut balancer, &view, &config);
        let objections = self.objections(&view, &config, balancer.plan());
        if !objections.is_empty() {
            return session.refuse(format!(
                "Refused, and nothing was changed:{}",
                report::reasons(&objections, objections.len())
            ));
        }
        if matches!(self, Self::Drain { .. }) {
            warn_of_internal_topics(session, &view)?;
        }
        if session.target.connect.json() {
            json(session.streams, &report::document(&status))?;
        } else if flags.dry_run {
            report::moves(session.streams, &status)?;
        }
        report::loads(session.streams, &view, balancer.plan())?;
        if view.operators_rate().is_some() {
            session.say("The cluster's own follower.replication.throttled.rate limits these moves.")?;
        }
        let work = report::work_left(&status).unwrap_or_else(|| "no moves".into());
        session.say(format!("Plan: {work}.{}", report::reasons(&status.obstacles, status.obstacle_count as usize)))
    }

    fn objections(self, view: &View, config: &BalancerConfig, plan: &Plan) -> Vec<String> {
        let drains = view.markers.drains();
        match self {
            Self::Drain { broker, .. } => {
                let offline =
                    view.partitions.iter().filter(|(_, it)| it.leader.is_none() && it.replicas.contains(&broker));
                let offline = offline.map(|(at, _)| Obstacle::NoLeader(at.clone()).to_string());
                let impossible = plan.obstacles.iter().filter(|obstacle| match obstacle {
                    Obstacle::NoTarget(_, from, _) => drains.contains_key(from),
                    other => matches!(other, Obstacle::NoSuccessor(_)),
                });
                let is_last = view.brokers.keys().all(|id| drains.contains_key(id));
                let last = is_last.then(|| "No other broker would remain.".to_owned());
                last.into_iter().chain(impossible.map(Obstacle::to_string)).chain(offline).collect()
            }
            Self::Rebalance(added) => {
                let down = view.holders().into_iter().filter(|id| !view.is_up(*id) && !drains.contains_key(id));
                let percent = config.disk_percent_max - 2 * DISK_MARGIN_PERCENT;
                let gets_nothing = |id| {
                    plan.obstacles.iter().any(|it| matches!(it, Obstacle::NoShare(broker, ..) if *broker == id))
                        && !plan.moves.iter().any(|it| it.what.copies() && it.what.to == id)
                };
                let unfit = added.and_then(|id| match view.brokers.get(&id)? {
                    _ if drains.contains_key(&id) => {
                        Some(format!("Broker {id} is drained. Run `corelog node drain {id} --cancel` first."))
                    }
                    broker if broker.is_cordoned => Some(format!("Broker {id} is cordoned (cordoned.log.dirs).")),
                    broker if broker.disks.is_empty() => {
                        Some(Obstacle::Ineligible(id, Ineligibility::Silent).to_string())
                    }
                    broker => (broker.room(percent)? < 0 || gets_nothing(id))
                        .then(|| Obstacle::NoShare(id, percent, broker.usage(percent)).to_string()),
                });
                down.map(|id| Obstacle::Down(id).to_string()).chain(unfit).collect()
            }
        }
    }

    /// Stores the request, and returns when all its moves are complete and their throttles are gone.
    pub fn carry_out(self, session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), ToolError> {
        apply::write_markers(&mut session.cluster, &self.markers(flags), |marker| self.replaces(flags, marker))?;
        loop {
            let is_complete = watch(session, |status, markers| self.outcome(status, markers))?;
            let view = observe::view(&mut session.cluster)?;
            match self {
                // The status can be older than a replica that was assigned to the broker by hand.
                Self::Drain { broker, .. } if is_complete && view.holders().contains(&broker) => session.pause()?,
                _ if is_complete => return Ok(()),
                // The balancer forgets the drain of an unregistered broker as soon as that is empty.
                Self::Drain { broker, .. } if !view.knows(broker) => return Ok(()),
                _ => return session.refuse("The request was cancelled by another command."),
            }
        }
    }

    /// True once it is complete, and false if it was withdrawn.
    fn outcome(self, status: &BalancerStatus, markers: &Markers) -> Option<bool> {
        match self {
            Self::Drain { broker, .. } if status.drained_brokers.contains(&broker) => Some(true),
            Self::Drain { broker, .. } => (!markers.drains().contains_key(&broker)).then_some(false),
            Self::Rebalance(_) if markers.has(&Marker::RebalanceCancelled) => Some(false),
            Self::Rebalance(_) => {
                (!markers.has(&Marker::Rebalance) && *status.state != *State::Moving.name()).then_some(true)
            }
        }
    }

    pub fn cancel(self, session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), ToolError> {
        let note = matches!(self, Self::Rebalance(_)).then_some(Marker::RebalanceCancelled);
        apply::write_markers(&mut session.cluster, note.as_slice(), |marker| self.replaces(flags, marker))?;
        let is_auto = watch(session, |status, markers| {
            let is_auto = *status.mode == *BalancerMode::Auto.name();
            let has_to_end = |own: &Move| match self {
                Self::Drain { broker, .. } => own.reason == Reason::Drain && own.from == broker,
                Self::Rebalance(_) => !own.reason.is_urgent() && !is_auto,
            };
            (!markers.moves().any(has_to_end)).then_some(is_auto)
        })?;
        let note = " The controller still balances by itself; `corelog balancer mode off` stops that.";
        session.say(format!("Cancelled.{}", if is_auto { note } else { "" }))
    }
}

/// A cluster may never need these topics, so too few brokers for them are no reason to refuse.
fn warn_of_internal_topics(session: &mut Session<'_, '_>, view: &View) -> Result<(), ToolError> {
    let drains = view.markers.drains();
    let staying = || view.brokers.iter().filter(|(id, _)| !drains.contains_key(id));
    let Some((id, _)) = staying().find(|(_, broker)| !broker.disks.is_empty()) else { return Ok(()) };
    let count = staying().count() as i64;
    for (topic, key, user) in INTERNAL_TOPICS {
        if !view.partitions.contains_key(&TopicPartition::new(topic, 0))
            && let Some(factor) = observe::number(&mut session.cluster, *id, key).filter(|factor| *factor > count)
        {
            writeln!(
                session.streams.err,
                "Warning: {topic} does not exist yet, and {count} broker(s) are too few for {key}={factor}. No {user} can start until you lower that or add a broker."
            )?;
        }
    }
    Ok(())
}

/// Prints the progress until there is an `outcome`. Runs the balancer whenever the active controller has none.
fn watch<T>(
    session: &mut Session<'_, '_>,
    outcome: impl Fn(&BalancerStatus, &Markers) -> Option<T>,
) -> Result<T, ToolError> {
    let (mut local, mut printed, mut printed_at) = (None, String::new(), session.elapsed());
    loop {
        let status = match observe::status(&mut session.cluster)? {
            Some(status) => {
                local = None;
                status
            }
            None => step_locally(session, &mut local)?,
        };
        let markers = observe::markers(&mut session.cluster)?;
        let is_starting = *status.state == *State::Starting.name();
        if let Some(outcome) = outcome(&status, &markers).filter(|_| !is_starting) {
            return Ok(outcome);
        }
        let waiting = if is_starting { "Waiting. Not all brokers have reported their disks yet." } else { "Waiting." };
        let work = report::work_left(&status).map_or(waiting.into(), |work| format!("Left: {work}."));
        let text = work + &report::reasons(&status.obstacles, status.obstacle_count as usize);
        if text != printed && (session.elapsed() >= printed_at + PROGRESS_INTERVAL || session.has_timed_out()) {
            session.say(&text)?;
            (printed, printed_at) = (text, session.elapsed());
        }
        session.pause()?;
    }
}

fn step_locally(
    session: &mut Session<'_, '_>,
    local: &mut Option<(Balancer, BalancerConfig)>,
) -> Result<BalancerStatus, ToolError> {
    let mut view = observe::view(&mut session.cluster)?;
    // This controller collects no reports from peers, so the command's own connection is the evidence.
    view.brokers
        .values_mut()
        .filter(|it| it.disks.is_empty())
        .for_each(|it| it.ineligibility = Some(Ineligibility::Silent));
    let (balancer, config) = match local {
        Some(running) => running,
        None => {
            session.require_all_topics()?;
            session.say(
                "The controller has no balancer, so this command does the work. Repeat it if it is interrupted.",
            )?;
            local.insert((Balancer::default(), observe::config(&mut session.cluster, &view)?))
        }
    };
    let step = balancer.step(&view, config, clock::mono());
    apply::changes(&mut session.cluster, step.changes)?;
    Ok(step.status)
}
