//! Changes to topics and their partitions.

use super::changes::{Changes, Codes, partition_codes};
use super::configs::public_value;
use corelog_protocol::messages::*;
use serde_json::{Value, json};

const TOPIC: &str = "TOPIC";

pub fn create(out: &mut Changes, request: &CreateTopicsRequest, response: &CreateTopicsResponse) {
    let codes = Codes::new(0, response.topics.iter().map(|topic| (&*topic.name, topic.error_code)));
    for topic in request.topics.iter().filter(|_| !request.validate_only) {
        let configs = topic.configs.iter().map(|it| (&*it.name, public_value(&it.name, it.value.as_deref())));
        let partitions =
            if topic.assignments.is_empty() { topic.num_partitions } else { topic.assignments.len() as i32 };
        let details = || {
            json!({
                "partitions": partitions,
                "replication_factor": topic.replication_factor,
                "configs": configs.collect::<Value>(),
            })
        };
        out.add_with(TOPIC, &topic.name, codes.of(&topic.name), details);
    }
}

pub fn delete(out: &mut Changes, _: &DeleteTopicsRequest, response: &DeleteTopicsResponse) {
    for topic in &response.responses {
        let id = (!topic.topic_id.is_zero()).then(|| topic.topic_id.to_string());
        out.add_with(TOPIC, topic.name.as_deref().unwrap_or_default(), topic.error_code, || json!({ "topic_id": id }));
    }
}

pub fn create_partitions(out: &mut Changes, request: &CreatePartitionsRequest, response: &CreatePartitionsResponse) {
    let codes = Codes::new(0, response.results.iter().map(|topic| (&*topic.name, topic.error_code)));
    for topic in request.topics.iter().filter(|_| !request.validate_only) {
        out.add_with(TOPIC, &topic.name, codes.of(&topic.name), || json!({ "partitions": topic.count }));
    }
}

pub fn delete_records(out: &mut Changes, _: &DeleteRecordsRequest, response: &DeleteRecordsResponse) {
    for topic in &response.topics {
        for it in &topic.partitions {
            let details = || json!({ "partition": it.partition_index, "log_start_offset": it.low_watermark });
            out.add_with(TOPIC, &topic.name, it.error_code, details);
        }
    }
}

pub fn alter_log_dirs(out: &mut Changes, request: &AlterReplicaLogDirsRequest, response: &AlterReplicaLogDirsResponse) {
    let codes = partition_codes!(0, response.results, topic_name);
    for dir in &request.dirs {
        for topic in &dir.topics {
            for partition in &topic.partitions {
                let details = || json!({ "partition": partition, "log_dir": &*dir.path });
                out.add_with(TOPIC, &topic.name, codes.of((&topic.name, *partition)), details);
            }
        }
    }
}

pub fn reassign(
    out: &mut Changes,
    request: &AlterPartitionReassignmentsRequest,
    response: &AlterPartitionReassignmentsResponse,
) {
    let codes = partition_codes!(response.error_code, response.responses, name);
    for topic in &request.topics {
        for it in &topic.partitions {
            let details = || json!({ "partition": it.partition_index, "replicas": it.replicas });
            out.add_with(TOPIC, &topic.name, codes.of((&topic.name, it.partition_index)), details);
        }
    }
}

pub fn elect_leaders(out: &mut Changes, request: &ElectLeadersRequest, response: &ElectLeadersResponse) {
    for topic in &response.replica_election_results {
        for it in &topic.partition_result {
            let details = || json!({ "partition": it.partition_id, "unclean": request.election_type == 1 });
            out.add_with(TOPIC, &topic.topic, it.error_code, details);
        }
    }
}

/// `kafka-transactions abort`; the broker's own markers do not come as requests.
pub fn write_markers(out: &mut Changes, _: &WriteTxnMarkersRequest, response: &WriteTxnMarkersResponse) {
    for marker in &response.markers {
        for topic in &marker.topics {
            for it in &topic.partitions {
                let details = || json!({ "partition": it.partition_index, "producer_id": marker.producer_id });
                out.add_with(TOPIC, &topic.name, it.error_code, details);
            }
        }
    }
}
