//! On whose behalf topics are created in the background.

use super::changes::change_metadata;
use super::{Shard, SharedServices};
use corelog_base::ErrorCode;
use corelog_cluster::controller::{Mode, TopicContext, Unresponsive, create_topics};
use corelog_cluster::peer::envelope::Origin;
use corelog_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use corelog_protocol::messages::create_topics_response::CreatableTopicResult;
use corelog_security::audit::{Actor, Entry, Event};
use corelog_security::quota::MutationQuota;
use serde_json::json;
use std::rc::Rc;

/// The client whose request makes the broker create topics.
#[derive(Clone, Debug)]
pub struct Requester {
    /// Charged with their partitions.
    pub quota: MutationQuota,
    /// Named in the audit log.
    pub actor: Option<Actor>,
    /// Authorized and charged by the controller of a cluster.
    pub origin: Option<Origin>,
}

impl Requester {
    /// The broker itself, for its internal topics.
    pub const BROKER: Self = Self { quota: MutationQuota::Unlimited, actor: None, origin: None };
}

/// Has the controller create `topics`, and returns those that it refused.
pub async fn create_topics_for(
    shard: &Rc<Shard>,
    Requester { quota, actor, origin }: Requester,
    topics: Vec<CreatableTopic>,
) -> Result<Vec<CreatableTopicResult>, ErrorCode> {
    let timeout_ms = shard.shared.config.settings.number("request.timeout.ms");
    let request = CreateTopicsRequest { topics, timeout_ms, validate_only: false };
    let mut results = if shard.is_member() {
        shard.cluster.create_topics_at_controller(shard, origin.as_ref(), &request).await?.topics
    } else {
        let shared = shard.shared.clone();
        let created = change_metadata(shard, move |image, circumstances| {
            let defaults = &shared.topic_defaults(image);
            let (policy, dirs) = (&shared.config.topics, &shared.hung_dir_ids());
            let unresponsive = Unresponsive { dirs, brokers: &[] };
            let context = TopicContext { policy, defaults, quota: &quota, mode: Mode::Standalone, unresponsive };
            create_topics(image, &request, context, &mut || (circumstances.random)())
        });
        created.await?
    };
    audit_created(&shard.shared, actor.as_ref(), &results);
    // Somebody else may have asked a moment ago.
    results.retain(|result| result.error_code != 0 && result.error_code != ErrorCode::TopicAlreadyExists.code());
    Ok(results)
}

/// Records the topics that were created.
fn audit_created(shared: &SharedServices, actor: Option<&Actor>, results: &[CreatableTopicResult]) {
    let (Some(log), Some(actor)) = (&shared.audit, actor) else { return };
    for topic in results.iter().filter(|topic| topic.error_code == 0) {
        let details = json!({ "auto_created": true, "partitions": topic.num_partitions });
        let resource = Some(("TOPIC", &*topic.name));
        log.record(actor, Entry { event: Event::Changed, resource, result: "OK", details });
    }
}
