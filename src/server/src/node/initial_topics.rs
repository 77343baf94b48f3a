//! Creates the topics that a container's variables name.

use super::Handle;
use crate::shard::{Requester, Shard, create_topics_for};
use corelog_base::ErrorCode;
use corelog_protocol::messages::create_topics_request::CreatableTopic;
use corelog_ring::runtime;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const READY_POLL_INTERVAL: Duration = Duration::from_millis(5);
const RETRY_BACKOFF: Duration = Duration::from_secs(2);
/// The other brokers of a new cluster get ten minutes to register.
const ATTEMPTS_MAX: u32 = 300;

/// Creates those of `topics` that do not exist, as soon as the node serves.
pub fn create_when_ready(node: &Handle, topics: Vec<CreatableTopic>) {
    let ready = node.ready.clone();
    let _ = node.first_core.send(Box::new(move |shard| {
        let shard = shard.clone();
        runtime::spawn(async move {
            while !ready.load(Ordering::Acquire) {
                runtime::sleep(READY_POLL_INTERVAL).await;
            }
            create(&shard, topics).await;
        })
        .detach();
    }));
}

async fn create(shard: &Rc<Shard>, mut topics: Vec<CreatableTopic>) {
    for _ in 0..ATTEMPTS_MAX {
        if let Ok(mut refused) = create_topics_for(shard, Requester::BROKER, topics.clone()).await {
            refused.retain(|result| {
                let lacks_brokers =
                    shard.is_member() && result.error_code == ErrorCode::InvalidReplicationFactor.code();
                if !lacks_brokers {
                    let why = result.error_message.as_deref().unwrap_or("the controller refused it");
                    tracing::error!("cannot create topic {} of KAFKA_CREATE_TOPICS: {why}", result.name);
                }
                lacks_brokers
            });
            topics.retain(|topic| refused.iter().any(|result| result.name == topic.name));
        }
        if topics.is_empty() {
            return;
        }
        runtime::sleep(RETRY_BACKOFF).await;
    }
    for topic in topics {
        tracing::error!("cannot create topic {} of KAFKA_CREATE_TOPICS: too few brokers, or no controller", topic.name);
    }
}
