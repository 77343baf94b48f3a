//! `--generate`: Kafka's form, which places topics anew, and the goals that move only what they must.

use super::{Arguments, brokers, current_dirs, of_topics, plan, summary};
use crate::client::Cluster;
use crate::commands::print::{joined, json};
use crate::commands::{Streams, ToolError, lists};
use corelog_cluster::balancer::planner::{Assignment, Inventory, Placement, Sizes, TooFewBrokers};
use corelog_protocol::json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// The throttle of a plan for a goal, unless `--throttle` gives another.
const THROTTLE_DEFAULT_BYTES_PER_SECOND: i64 = 50_000_000;

/// Prints the current and the proposed assignment.
pub fn run(cluster: &mut Cluster, arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let listed = arguments.broker_list.as_deref().map(broker_list).transpose()?;
    let chosen = chosen_topics(cluster, arguments)?;
    let registered = brokers::registered(cluster)?;
    let mut targets: BTreeSet<i32> = registered.iter().filter(|(_, it)| !it.fenced).map(|(id, _)| *id).collect();
    targets.retain(|id| listed.as_ref().is_none_or(|ids| ids.contains(id)) && !arguments.remove_broker.contains(id));
    let racks = match arguments.disable_rack_aware {
        true => BTreeMap::new(),
        false => racks(&registered, &targets)?,
    };
    let (now, proposed) = if arguments.has_goal() {
        let all = brokers::assignment(cluster)?;
        let known = |id: &i32| registered.contains_key(id) || all.values().any(|replicas| replicas.contains(id));
        if let Some(id) = arguments.remove_broker.iter().chain(&arguments.add_broker).find(|id| !known(id)) {
            return Err(ToolError::Failed(format!("Unknown broker id {id}")));
        }
        let targets = brokers::with_usable_log_dir(cluster, targets)?;
        check_goals(cluster, arguments, &targets, !racks.is_empty())?;
        match brokers::hidden_partitions(cluster)? {
            Some(why) if chosen.is_none() && !arguments.remove_broker.is_empty() => return Err(ToolError::Failed(why)),
            Some(why) => writeln!(streams.err, "Warning: the plan counts only a part of the cluster. {why}")?,
            None => {}
        }
        let now = chosen.unwrap_or_else(|| all.clone());
        let sizes = if arguments.balance { sizes(cluster, &registered, &now, arguments)? } else { Sizes::new() };
        let (traffic, room) = (&Sizes::new(), &BTreeMap::new());
        let inventory = Inventory { racks: &racks, targets: &targets, current: &all, sizes: &sizes, traffic, room };
        let (now, proposed) = for_goals(&inventory, now, arguments, streams)?;
        if arguments.balance {
            let needs_election = now.values().zip(proposed.values()).any(|(old, new)| old.first() != new.first())
                || brokers::awaits_preferred_election(cluster)?;
            summary::balance(&inventory, &proposed, needs_election, streams)?;
        } else if arguments.replication_factor.is_some() {
            summary::uneven_leaders(&inventory, &proposed, streams)?;
        }
        (now, proposed)
    } else {
        let now = chosen.unwrap_or_default();
        let proposed = anew(&now, racks, targets)?;
        (now, proposed)
    };
    let dirs = current_dirs(cluster, &now)?;
    let current = plan::json(&now, &dirs);
    let mut proposed = plan::json(&proposed, &BTreeMap::new());
    if let (true, Json::Object(fields)) = (arguments.has_goal(), &mut proposed) {
        fields.push((plan::THROTTLE, Json::Int(arguments.throttle.unwrap_or(THROTTLE_DEFAULT_BYTES_PER_SECOND))));
    }
    if arguments.connect.json() {
        return Ok(json(streams, &Json::Object(vec![("current", current), ("proposed", proposed)]))?);
    }
    writeln!(streams.out, "Current partition replica assignment\n{current}\n")?;
    Ok(writeln!(streams.out, "Proposed partition reassignment configuration\n{proposed}")?)
}

fn broker_list(text: &str) -> Result<Vec<i32>, ToolError> {
    let ids: Result<Vec<i32>, _> = lists::split(text, ',').map(|id| id.trim().parse::<i32>()).collect();
    let ids = ids.map_err(|_| ToolError::Failed("--broker-list takes ids of brokers: 1,2".into()))?;
    let twice = plan::duplicates(ids.iter());
    if !twice.is_empty() {
        return Err(ToolError::Failed(format!("Broker list contains duplicate entries: [{}]", joined(twice))));
    }
    Ok(ids)
}

/// The partitions of `--topics-to-move-json-file`, if it is given.
fn chosen_topics(cluster: &mut Cluster, arguments: &Arguments) -> Result<Option<Assignment>, ToolError> {
    let Some(file) = &arguments.topics_to_move_json_file else { return Ok(None) };
    let topics = plan::topics(file).map_err(ToolError::Failed)?;
    let twice = plan::duplicates(topics.iter());
    if !twice.is_empty() {
        let twice = joined(twice);
        return Err(ToolError::Failed(format!("List of topics to reassign contains duplicate entries: [{twice}]")));
    }
    of_topics(cluster, &topics.iter().map(String::as_str).collect::<Vec<_>>()).map(Some)
}

fn racks(
    registered: &BTreeMap<i32, brokers::Broker>,
    targets: &BTreeSet<i32>,
) -> Result<BTreeMap<i32, String>, ToolError> {
    let racks: BTreeMap<_, _> = registered.iter().filter_map(|(id, it)| Some((*id, it.rack.clone()?))).collect();
    match targets.iter().filter(|id| racks.contains_key(id)).count() {
        0 => Ok(BTreeMap::new()),
        count if count == targets.len() => Ok(racks),
        _ => Err(ToolError::Failed(
            "Not all brokers have rack information. Add --disable-rack-aware in command line to make replica \
             assignment without rack information."
                .into(),
        )),
    }
}

/// Stripes over the brokers, taken from the racks in turn.
fn anew(now: &Assignment, racks: BTreeMap<i32, String>, targets: BTreeSet<i32>) -> Result<Assignment, ToolError> {
    let mut order: Vec<i32> = targets.iter().copied().collect();
    order.sort_by_cached_key(|id| targets.range(..id).filter(|other| racks.get(other) == racks.get(id)).count());
    let mut proposed = plan::striped(now, &order)?;
    // Where racks differ in size, a stripe can hit one twice.
    Placement::new(racks, targets, &proposed).fix_racks(&mut proposed);
    Ok(proposed)
}

fn check_goals(
    cluster: &mut Cluster,
    arguments: &Arguments,
    targets: &BTreeSet<i32>,
    has_racks: bool,
) -> Result<(), ToolError> {
    let why = if let Some(id) = arguments.add_broker.iter().find(|id| !targets.contains(id)) {
        format!("Broker {id} cannot take replicas: it is fenced, cordoned, to be removed, or not in --broker-list.")
    } else if arguments.fix_racks && !has_racks {
        "--fix-racks needs broker.rack on the brokers, and excludes --disable-rack-aware.".into()
    } else if !cluster.reassignments()?.is_empty() {
        // Until it ends, a partition lists its old and its new replicas.
        "A reassignment is in progress (see --list). Wait for it, or cancel it.".into()
    } else {
        return Ok(());
    };
    Err(ToolError::Failed(why))
}

/// For `--balance`. A broker that is down has no sizes to tell, and a plan that names it cannot be executed.
fn sizes(
    cluster: &mut Cluster,
    registered: &BTreeMap<i32, brokers::Broker>,
    partitions: &Assignment,
    arguments: &Arguments,
) -> Result<Sizes, ToolError> {
    let is_up = |id: &i32| registered.get(id).is_some_and(|broker| !broker.fenced);
    if let Some(id) = partitions.values().flatten().find(|id| !is_up(id) && !arguments.remove_broker.contains(id)) {
        return Err(ToolError::Failed(format!(
            "Broker {id} holds replicas but is not running. Start it, or add --remove-broker {id}."
        )));
    }
    Ok(brokers::sizes(cluster, registered.keys().copied().filter(is_up))?)
}

/// The partitions that change, before and after. Explains the plan on standard error.
fn for_goals(
    inventory: &Inventory<'_>,
    mut now: Assignment,
    arguments: &Arguments,
    streams: &mut Streams<'_>,
) -> Result<(Assignment, Assignment), ToolError> {
    let mut placement = Placement::new(inventory.racks.clone(), inventory.targets.clone(), inventory.current);
    let mut proposed = now.clone();
    let failed = |error: TooFewBrokers| ToolError::Failed(error.to_string());
    placement.remove_brokers(&mut proposed, &arguments.remove_broker).map_err(failed)?;
    if let Some(factor) = arguments.replication_factor {
        placement.raise_replication_factor(&mut proposed, factor.into()).map_err(failed)?;
    }
    if arguments.fix_racks {
        placement.fix_racks(&mut proposed);
    }
    if arguments.balance {
        // This fills added brokers too, and knows the sizes.
        inventory.balance(&mut proposed);
    } else {
        placement.add_brokers(&mut proposed, &arguments.add_broker);
    }
    let mut copies = 0;
    for ((at, old), new) in now.iter().zip(proposed.values()) {
        copies += new.iter().filter(|id| !old.contains(id)).count();
        let shared = placement.shared_rack(old);
        if let Some(rack) = shared.filter(|_| arguments.fix_racks) {
            writeln!(streams.err, "Partition {at} (replicas {}) has several replicas in rack {rack:?}.", joined(old))?;
        }
        if let Some(rack) = placement.shared_rack(new).filter(|_| arguments.fix_racks || shared.is_none()) {
            writeln!(streams.err, "Warning: {at} will have several replicas in rack {rack:?}: no other rack is free.")?;
        }
    }
    proposed.retain(|at, new| now.get(at) != Some(new));
    now.retain(|at, _| proposed.contains_key(at));
    match proposed.len() {
        0 => writeln!(streams.err, "Nothing has to move.")?,
        count => writeln!(
            streams.err,
            "The plan copies {copies} replica(s) of {count} partition(s). Save the last line of the output as the \
             --reassignment-json-file of --execute and --verify."
        )?,
    }
    Ok((now, proposed))
}
