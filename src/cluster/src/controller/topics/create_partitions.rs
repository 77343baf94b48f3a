//! CreatePartitions (`ReplicationControlManager.createPartitions`).

use super::placement::Placer;
use crate::controller::{Decision, Mode, RECORDS_PER_REQUEST_MAX, Refusal};
use corelog_base::ErrorCode;
use corelog_metadata::{MetadataImage, MetadataRecord};
use corelog_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use corelog_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use corelog_security::quota::MutationQuota;
use std::collections::HashSet;

/// Raises partition counts; each topic by itself succeeds or fails. `seed` makes the placement random.
pub fn create_partitions(
    image: &MetadataImage,
    request: &CreatePartitionsRequest,
    seed: u64,
    mode: Mode,
    quota: &MutationQuota,
) -> Decision<Vec<CreatePartitionsTopicResult>> {
    let mut seen = HashSet::new();
    let twice: HashSet<&str> =
        request.topics.iter().map(|topic| &*topic.name).filter(|name| !seen.insert(*name)).collect();
    let (mut records, mut results) = (Vec::new(), Vec::new());
    let mut placer = Placer::new(image, seed, mode);
    for name in &twice {
        results.push(result(name, Some(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name."))));
    }
    for topic in request.topics.iter().filter(|topic| !twice.contains(&*topic.name)) {
        let refusal = match add(image, topic, &mut placer) {
            Ok(new) if records.len() + new.len() > RECORDS_PER_REQUEST_MAX => Some(Refusal::too_many_records()),
            Ok(mut new) => super::charge(quota, new.len()).map(|()| records.append(&mut new)).err(),
            Err(refusal) => Some(refusal),
        };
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

fn add(
    image: &MetadataImage,
    request: &CreatePartitionsTopic,
    placer: &mut Placer<'_>,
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
    let version = image.metadata_version();
    let mut records = Vec::new();
    placer.begin_topic();
    for index in 0..additional {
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
        records.push(partition.record(topic.id, present + index, version).into());
    }
    Ok(records)
}
