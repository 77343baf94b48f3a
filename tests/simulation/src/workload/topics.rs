//! An operator who deletes a topic and creates it again, grows it and changes its configuration, and writes to it in
//! between. Under faults any request may fail, or take effect late.

use super::client::Client;
use super::producer::NewBatch;
use super::reconfiguration::{TOPIC_RESOURCE, set};
use crate::coverage::count;
use crate::random::{one_in, pick};
use crate::wire::status;
use corelog::base::{BrokerId, ErrorCode, Offset};
use corelog::protocol::messages::*;
use corelog::record::BatchBuilder;

const TOPIC: &str = crate::metadata::RECREATED_TOPIC;
const PARTITIONS_MAX: i32 = 4;

pub async fn recreate(mut client: Client) {
    while client.next_round(1200).await {
        let _ = match pick(&[0, 0, 0, 1, 2]) {
            0 => delete(&mut client).await,
            1 => grow(&mut client).await,
            _ => configure(&mut client).await,
        };
        let _ = create(&mut client).await;
        if !one_in(3) {
            let _ = write(&mut client).await;
        }
    }
    // The last topic takes writes on every partition.
    while write(&mut client).await.is_err() {
        let _ = create(&mut client).await;
        client.back_off().await;
    }
}

async fn create(client: &mut Client) -> Result<(), ErrorCode> {
    let topic = create_topics_request::CreatableTopic {
        name: TOPIC.into(),
        num_partitions: pick(&[1, 2, PARTITIONS_MAX - 1]),
        replication_factor: client.cluster.brokers().len().min(3) as i16,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    status(client.send_to_any(&request).await?.topics[0].error_code)
}

async fn delete(client: &mut Client) -> Result<(), ErrorCode> {
    let topic = delete_topics_request::DeleteTopicState { name: Some(TOPIC.into()), ..Default::default() };
    let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: client.timeout_ms, ..Default::default() };
    status(client.send_to_any(&request).await?.responses[0].error_code)?;
    count("topics deleted");
    Ok(())
}

async fn grow(client: &mut Client) -> Result<(), ErrorCode> {
    let topic = create_partitions_request::CreatePartitionsTopic {
        name: TOPIC.into(),
        count: PARTITIONS_MAX,
        assignments: None,
    };
    let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: client.timeout_ms, validate_only: false };
    status(client.send_to_any(&request).await?.results[0].error_code)?;
    count("topics grown");
    Ok(())
}

async fn configure(client: &mut Client) -> Result<(), ErrorCode> {
    set(client, (TOPIC_RESOURCE, TOPIC), &[("segment.ms", pick(&["100", "604800000"]))]).await?;
    count("topic configurations changed");
    Ok(())
}

/// One batch to each partition.
async fn write(client: &mut Client) -> Result<(), ErrorCode> {
    let topic = client.describe(TOPIC).await?;
    status(topic.error_code)?;
    for partition in &topic.partitions {
        status(partition.error_code)?;
        let request = NewBatch::new(BatchBuilder::new(Offset::ZERO)).request(
            topic.topic_id,
            partition.partition_index,
            (-1, client.timeout_ms / 2),
        );
        let response = client.send(BrokerId(partition.leader_id), &request).await?;
        let written = status(response.responses[0].partition_responses[0].error_code);
        let is_offline = written == Err(ErrorCode::KafkaStorageError) && !client.cluster.has_had_disk_fault();
        assert!(!is_offline, "{TOPIC}-{} is offline", partition.partition_index);
        written?;
    }
    Ok(())
}
