//! CreatePartitions (`ReplicationControlManager.createPartitions`).

use super::placement::{Placer, Unresponsive};
use crate::controller::{Decision, Mode, RECORDS_PER_REQUEST_MAX, Refusal};
use corelog_base::ErrorCode;
use corelog_config::topic_rules::{Policy, TopicShape};
use corelog_metadata::{MetadataImage, MetadataRecord, PartitionRegistration, ResourceType, recovery};
use corelog_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use corelog_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use corelog_security::quota::MutationQuota;
use std::collections::{BTreeSet, HashSet};

/// Raises partition counts; each topic by itself succeeds or fails. `seed` makes the placement random.
pub fn create_partitions(
    image: &MetadataImage,
    request: &CreatePartitionsRequest,
    seed: u64,
    mode: Mode,
    unresponsive: Unresponsive<'_>,
    quota: &MutationQuota,
) -> Decision<Vec<CreatePartitionsTopicResult>> {
    let mut seen = HashSet::new();
    let twice: BTreeSet<&str> =
        request.topics.iter().map(|topic| &*topic.name).filter(|name| !seen.insert(*name)).collect();
    let (mut records, mut results) = (Vec::new(), Vec::new());
    let mut placer = Placer::new(image, seed, mode, unresponsive);
    let policy = Policy::of(&image.config(ResourceType::Broker, ""));
    for name in &twice {
        results.push(result(name, Some(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name."))));
    }
    for topic in request.topics.iter().filter(|topic| !twice.contains(&*topic.name)) {
        let added = add(image, topic, &policy, &mut placer, RECORDS_PER_REQUEST_MAX - records.len(), quota);
        let refusal = added.map(|mut new| records.append(&mut new)).err();
        results.push(result(&topic.name, refusal));
    }
    if request.validate_only {
        records.clear();
    }
    Decision { records, response: results }
}

fn result(name: &str, refusal: Option<Refusal>) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult {
        name: name.into(),
        error_code: refusal.as_ref().map_or(ErrorCode::None, |refusal| refusal.code).code(),
        error_message: refusal.as_ref().and_then(Refusal::text),
    }
}

/// `records_left` is what the topics before this one have left of the request's limit.
fn add(
    image: &MetadataImage,
    request: &CreatePartitionsTopic,
    policy: &Policy,
    placer: &mut Placer<'_>,
    records_left: usize,
    quota: &MutationQuota,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let topic = image.topic_by_name(&request.name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let present = topic.partition_count();
    let additional = request.count.saturating_sub(present);
    if additional <= 0 {
        let text = match additional {
            0 => format!("Topic already has {present} partition(s)."),
            _ => format!(
                "The topic {} currently has {present} partition(s); {} would not be an increase.",
                request.name, request.count
            ),
        };
        return Err(Refusal::new(ErrorCode::InvalidPartitions, text));
    }
    if additional as usize > RECORDS_PER_REQUEST_MAX {
        return Err(Refusal::too_many_records());
    }
    let first = topic.partitions.values().next();
    let factor = first.map_or(1, |first| first.replicas.len().saturating_sub(first.removing_replicas.len()));
    // New partitions need the policy's replicas, even if the topic is older than its rule.
    let shape = |count: i32, replicas| TopicShape { partitions: Some(count as usize), replicas, values: None };
    policy
        .check_change(&topic.name, shape(present, None), shape(request.count, Some(factor)))
        .map_err(Refusal::by_policy)?;
    // The history that a recovery has lost may have had these partitions, in the first epochs.
    let leader_epoch = first.map(|it| it.leader_epoch).filter(|epoch| epoch.0 >= recovery::EPOCH_STEP);
    let version = image.metadata_version();
    placer.begin_topic();
    let mut placed = (0..additional).map(|index| -> Result<MetadataRecord, Refusal> {
        let partition = match &request.assignments {
            None => placer.place(factor as i16)?,
            Some(given) => {
                let refused = |text: String| Refusal::new(ErrorCode::InvalidReplicaAssignment, text);
                let assignment = given.get(index as usize).filter(|_| given.len() == additional as usize);
                let assignment = assignment.ok_or_else(|| {
                    refused(format!(
                        "Attempted to add {additional} additional partition(s), but only {} assignment(s) were \
                         specified.",
                        given.len()
                    ))
                })?;
                placer.place_manually(&assignment.broker_ids, present + index, Some(factor))?
            }
        };
        let partition =
            PartitionRegistration { leader_epoch: leader_epoch.unwrap_or(partition.leader_epoch), ..partition };
        Ok(partition.record(topic.id, present + index, version).into())
    });
    // Placement errors come before the limit and the quota. Automatic placement fails at the first partition or never,
    // so the others are placed only once the topic is admitted.
    let checked = if request.assignments.is_some() { additional as usize } else { 1 };
    let mut records = placed.by_ref().take(checked).collect::<Result<Vec<_>, _>>()?;
    if additional as usize > records_left {
        return Err(Refusal::too_many_records());
    }
    super::charge(quota, additional as usize)?;
    for record in placed {
        records.push(record?);
    }
    Ok(records)
}
