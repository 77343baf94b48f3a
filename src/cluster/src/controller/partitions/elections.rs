//! Preferred and unclean elections, on request (ElectLeaders) and periodic.

use super::change::Election;
use crate::controller::AvoidedLeaders;
use crate::controller::draft::Draft;
use crate::controller::{Decision, LocalNode, RECORDS_PER_REQUEST_MAX, Refusal};
use corelog_base::{BrokerId, ErrorCode, TopicIdPartition};
use corelog_metadata::{MetadataImage, PartitionRegistration};
use corelog_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use corelog_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

/// How many leaders one run of a periodic election moves.
const ELECTIONS_PER_RUN_MAX: usize = 1000;

/// Elects leaders for the partitions named, or for all; those of all that need none are left out of the answer.
pub fn elect_leaders(
    image: &MetadataImage,
    request: &ElectLeadersRequest,
    node: LocalNode,
) -> Decision<ElectLeadersResponse> {
    elect_leaders_by_logs(image, request, node, &|_| None, &AvoidedLeaders::default())
}

/// Which live replica of a partition has the best log, if that is known.
type BestLog<'a> = &'a dyn Fn(TopicIdPartition) -> Option<BrokerId>;

/// As [`elect_leaders`]. An unclean election prefers `best_log`.
pub fn elect_leaders_by_logs(
    image: &MetadataImage,
    request: &ElectLeadersRequest,
    node: LocalNode,
    best_log: BestLog<'_>,
    avoided_leaders: &AvoidedLeaders,
) -> Decision<ElectLeadersResponse> {
    // Nothing asked for is nothing wrong, whatever the type.
    if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
        return Decision::unchanged(ElectLeadersResponse::default());
    }
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        unknown => {
            let text = format!("Unknown election type {unknown}");
            return refused(request, &Refusal::new(ErrorCode::InvalidRequest, text));
        }
    };
    let mut draft = Draft::new(image, node).avoiding(avoided_leaders);
    let mut elect =
        |topic: &str, index: i32| result(index, elect_leader(&mut draft, topic, index, election, best_log).err());
    let results = match &request.topic_partitions {
        Some(named) => named
            .iter()
            .map(|topic| ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: topic.partitions.iter().map(|index| elect(&topic.topic, *index)).collect(),
            })
            .collect(),
        None => image
            .topics()
            .map(|topic| {
                let all = topic.partitions.keys().map(|index| elect(&topic.name, *index));
                let needed = |result: &PartitionResult| result.error_code != ErrorCode::ElectionNotNeeded.code();
                ReplicaElectionResult { topic: (&*topic.name).into(), partition_result: all.filter(needed).collect() }
            })
            .collect(),
    };
    if draft.record_count() > RECORDS_PER_REQUEST_MAX {
        return refused(request, &ErrorCode::PolicyViolation.into());
    }
    draft.finish(ElectLeadersResponse { replica_election_results: results, ..Default::default() })
}

fn refused(request: &ElectLeadersRequest, refusal: &Refusal) -> Decision<ElectLeadersResponse> {
    let topic = |topic: &TopicPartitions| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic.partitions.iter().map(|index| result(*index, Some(refusal.clone()))).collect(),
    };
    Decision::unchanged(ElectLeadersResponse {
        error_code: refusal.code.code(),
        replica_election_results: request.topic_partitions.iter().flatten().map(topic).collect(),
        ..Default::default()
    })
}

fn result(partition_id: i32, refusal: Option<Refusal>) -> PartitionResult {
    PartitionResult {
        partition_id,
        error_code: refusal.as_ref().map_or(ErrorCode::None, |refusal| refusal.code).code(),
        error_message: refusal.as_ref().and_then(Refusal::text),
    }
}

fn elect_leader(
    draft: &mut Draft,
    name: &str,
    index: i32,
    election: Election,
    best_log: BestLog<'_>,
) -> Result<(), Refusal> {
    let unknown = |what: String| Refusal::new(ErrorCode::UnknownTopicOrPartition, what);
    let topic = draft.image().topic_by_name(name).ok_or_else(|| unknown(format!("No such topic as {name}")))?;
    let partition = topic.partition(index).ok_or_else(|| unknown(format!("No such partition as {name}-{index}")))?;
    if !is_needed(partition, election) {
        return Err(Refusal::new(ErrorCode::ElectionNotNeeded, "Leader election not needed for topic partition."));
    }
    let id = TopicIdPartition { topic_id: topic.id, partition: index };
    let best_log = if election == Election::Unclean { best_log(id) } else { None };
    draft.change_partition(id, |change| (change.election, change.best_log) = (election, best_log));
    outcome(draft.image().partition(&id).map(|it| &**it), election)
}

/// Updates the results that waited for a handover. True while any still does.
pub fn await_handovers(image: &MetadataImage, response: &mut ElectLeadersResponse) -> bool {
    let is_waiting = |result: &PartitionResult| result.error_code == ErrorCode::RequestTimedOut.code();
    let mut is_any_waiting = false;
    for results in &mut response.replica_election_results {
        for waiting in results.partition_result.iter_mut().filter(|it| is_waiting(it)) {
            let partition = image.topic_by_name(&results.topic).and_then(|topic| topic.partition(waiting.partition_id));
            *waiting = result(waiting.partition_id, outcome(partition.map(|it| &**it), Election::Preferred).err());
            is_any_waiting |= is_waiting(waiting);
        }
    }
    is_any_waiting
}

fn outcome(partition: Option<&PartitionRegistration>, election: Election) -> Result<(), Refusal> {
    if partition.is_some_and(|partition| !is_needed(partition, election)) {
        Ok(())
    } else if partition.is_some_and(|partition| partition.handover_requested.0) {
        let text = "The leader hands over as soon as its in-sync followers have all records that it has acknowledged.";
        Err(Refusal::new(ErrorCode::RequestTimedOut, text))
    } else if election == Election::Preferred {
        Err(Refusal::new(ErrorCode::PreferredLeaderNotAvailable, "The preferred leader was not available."))
    } else {
        Err(Refusal::new(ErrorCode::EligibleLeadersNotAvailable, "Eligible topic partition leaders are not available."))
    }
}

fn is_needed(partition: &PartitionRegistration, election: Election) -> bool {
    match election {
        Election::Preferred => !partition.has_preferred_leader(),
        Election::Clean | Election::Unclean | Election::AsConfigured => partition.leader == BrokerId::NONE,
    }
}

/// Gives leadership back to first replicas that are in sync. False if some may be left.
pub fn elect_preferred_leaders(draft: &mut Draft) -> bool {
    draft.image().imbalanced_partition_count() == 0 || elect_some(draft, Election::Preferred)
}

/// Finds leaders for offline partitions whose topics allow unclean elections by now. False if some may be left.
pub fn elect_unclean_leaders(draft: &mut Draft) -> bool {
    draft.image().offline_partition_count() == 0 || elect_some(draft, Election::AsConfigured)
}

fn elect_some(draft: &mut Draft, election: Election) -> bool {
    let before = draft.image().clone();
    let needed = before.partitions().filter(|(_, partition)| is_needed(partition, election));
    let changed = needed.filter(|(id, _)| draft.change_partition(*id, |change| change.election = election));
    let count = changed.take(ELECTIONS_PER_RUN_MAX).count();
    if count > 0 {
        tracing::info!("a periodic leader election changed {count} partitions");
    }
    count < ELECTIONS_PER_RUN_MAX
}
