//! Creates `__remote_log_metadata`.

use crate::shard::{Requester, Shard, create_topics_for};
use corelog_base::ErrorCode;
use corelog_base::topic::REMOTE_LOG_METADATA_TOPIC as TOPIC;
use corelog_config::RemoteLogConfig;
use corelog_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use std::rc::Rc;

/// Asks the controller for the topic. It may not be in this core's image yet when this returns.
pub(super) async fn create(shard: &Rc<Shard>, config: &RemoteLogConfig) -> Result<(), String> {
    let entry = |(name, value): (&str, String)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
    let topic = CreatableTopic {
        name: TOPIC.into(),
        num_partitions: config.topic_partitions,
        replication_factor: config.topic_replication_factor,
        assignments: Vec::new(),
        configs: config.topic_configs().into_iter().map(entry).collect(),
    };
    let cause = match create_topics_for(shard, Requester::BROKER, vec![topic]).await {
        Ok(refused) => match refused.first() {
            None => return Ok(()),
            Some(result) if result.error_code == ErrorCode::InvalidReplicationFactor.code() => format!(
                "fewer than {} brokers are running. Start more, or lower \
                 rlmm.config.remote.log.metadata.topic.replication.factor",
                config.topic_replication_factor
            ),
            Some(result) => ErrorCode::from_wire(result.error_code).to_string(),
        },
        Err(error) => error.to_string(),
    };
    Err(format!("cannot create {TOPIC}: {cause}"))
}
