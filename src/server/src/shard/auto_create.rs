//! Topics that come into being because somebody asked for them. Nobody waits: the first answer is "unknown, try again",
//! and creation follows at the controller.

use super::requester::create_topics_for;
use super::{Requester, Shard};
use corelog_base::topic::is_internal;
use corelog_cluster::controller::{InternalTopics, creatable};
use corelog_protocol::Str;
use corelog_protocol::messages::create_topics_request::CreatableTopic;
use corelog_ring::runtime;
use std::cell::RefCell;
use std::collections::HashSet;
use std::rc::Rc;

/// While the controller is away, requests for further topics are dropped; their clients ask again.
const PENDING_TOPICS_MAX: usize = 10_000;

/// Topics this core has asked for and not heard of yet: many clients ask at once, and again and again.
#[derive(Default)]
pub struct AutoCreate {
    asked: RefCell<HashSet<Str>>,
}

impl AutoCreate {
    /// True where the caller is to ask for the topic, and to call [`Self::finish`] afterwards.
    pub(super) fn begin(&self, name: &Str) -> bool {
        let mut asked = self.asked.borrow_mut();
        (asked.len() < PENDING_TOPICS_MAX || is_internal(name)) && asked.insert(name.clone())
    }

    pub(super) fn finish(&self, names: &[Str]) {
        for name in names {
            self.asked.borrow_mut().remove(name);
        }
    }

    /// Starts the creation of one internal topic.
    pub fn create_internal_topic(&self, shard: &Rc<Shard>, name: &str) {
        self.create_topics(shard, vec![name.into()], Requester::BROKER);
    }

    /// Starts the creation of those of `names` that do not exist and may. Failures are logged, rate-limited.
    /// Internal topics, which have many partitions, hold the others up no longer than they must.
    pub fn create_topics(&self, shard: &Rc<Shard>, names: Vec<Str>, requester: Requester) {
        // Copies: a slice of the request would keep its frame.
        let fresh = names.iter().map(Str::copied).filter(|name| self.begin(name));
        let (internal, others): (Vec<_>, Vec<_>) = fresh.partition(|name| is_internal(name));
        let batches = [(others, requester), (internal, Requester::BROKER)];
        for (names, requester) in batches.into_iter().filter(|(names, _)| !names.is_empty()) {
            let shard = shard.clone();
            runtime::spawn(async move {
                create_missing(&shard, &names, requester).await;
                shard.auto_create.finish(&names);
            })
            .detach();
        }
    }
}

fn topic_on_demand(shard: &Shard, name: &str) -> Option<CreatableTopic> {
    let config = &shard.shared.config;
    let internal = InternalTopics { groups: &config.groups, transactions: &config.transactions, share: &config.share };
    let mut topic = creatable(name, internal)?;
    // As in Kafka, the controller's defaults apply unless this broker's file has the key.
    let is_own = |key| shard.is_member() && !is_internal(name) && config.settings.is_given(key);
    if is_own("num.partitions") {
        topic.num_partitions = config.topics.num_partitions;
    }
    if is_own("default.replication.factor") {
        topic.replication_factor = config.topics.default_replication_factor;
    }
    Some(topic)
}

async fn create_missing(shard: &Rc<Shard>, names: &[Str], requester: Requester) {
    let topics = names.iter().filter_map(|name| topic_on_demand(shard, name)).collect();
    match create_topics_for(shard, requester, topics).await {
        Ok(refused) => {
            for result in refused {
                let why = result.error_message.as_deref().unwrap_or("refused");
                tracing::warn!(topic = %result.name, error = %why, "automatic topic creation failed");
            }
        }
        Err(error) => {
            tracing::warn!(%error, "automatic topic creation failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_topics_are_limited_but_for_internal_ones() {
        let pending = AutoCreate::default();
        let begun = (0..=PENDING_TOPICS_MAX).filter(|n| pending.begin(&n.to_string().into()));
        assert_eq!(begun.count(), PENDING_TOPICS_MAX);
        pending.finish(&["0".into()]);
        let names = ["1", "next", "another", "__consumer_offsets"];
        assert_eq!(names.map(|name| pending.begin(&name.into())), [false, true, false, true]);
    }
}
