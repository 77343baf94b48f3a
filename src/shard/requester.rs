//! On whose behalf topics are created in the background.

use super::Shard;
use crate::audit::{Actor, Entry, Event};
use crate::protocol::messages::create_topics_response::CreatableTopicResult;
use crate::quota::MutationQuota;
use serde_json::json;

/// The client whose request makes the broker create topics.
#[derive(Clone, Debug)]
pub struct Requester {
    /// Charged with their partitions.
    pub quota: MutationQuota,
    /// Named in the audit log.
    pub actor: Option<Actor>,
}

impl Requester {
    /// The broker itself, for its internal topics.
    pub const BROKER: Self = Self { quota: MutationQuota::Unlimited, actor: None };
}

impl Shard {
    /// Records the topics that were created.
    pub(super) fn audit_created(&self, actor: Option<&Actor>, results: &[CreatableTopicResult]) {
        let (Some(log), Some(actor)) = (&self.shared.audit, actor) else { return };
        for topic in results.iter().filter(|topic| topic.error_code == 0) {
            let details = json!({ "auto_created": true, "partitions": topic.num_partitions });
            let resource = Some(("TOPIC", &*topic.name));
            log.record(actor, Entry { event: Event::Changed, resource, result: "OK", details });
        }
    }
}
