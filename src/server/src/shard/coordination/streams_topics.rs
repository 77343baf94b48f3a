//! Internal topics of streams applications (changelogs, repartition topics), created because a group wants them. Nobody
//! waits: the heartbeat is told that they are missing, the next ones why, should that not change
//! (`AutoTopicCreationManager.createStreamsInternalTopics`).

use crate::shard::auto_create::AutoCreate;
use crate::shard::requester::create_topics_for;
use crate::shard::{Requester, Shard};
use corelog_base::{ErrorCode, Instant};
use corelog_protocol::Str;
use corelog_protocol::messages::create_topics_request::CreatableTopic;
use corelog_ring::runtime;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// So many reasons are kept; those that end soonest go first.
const FAILURES_MAX: usize = 1_000;
/// A reason can quote a configuration value of the client.
const REASON_CHARS_MAX: usize = 500;

/// What this core has asked for and not heard of yet, and what could not be created lately.
#[derive(Default)]
pub struct StreamsTopics {
    asked: AutoCreate,
    failures: RefCell<Failures>,
}

/// Why topics could not be created, for a while each: so long nothing is tried again.
#[derive(Default)]
struct Failures(HashMap<Str, (String, Instant)>);

impl Failures {
    fn put(&mut self, name: Str, why: &str, now: Instant, until: Instant) {
        self.0.insert(name, (why.chars().take(REASON_CHARS_MAX).collect(), until));
        self.0.retain(|_, (_, until)| *until > now);
        while self.0.len() > FAILURES_MAX {
            let soonest = self.0.iter().min_by_key(|(_, (_, until))| *until).map(|(name, _)| name.clone());
            soonest.map(|name| self.0.remove(&name));
        }
    }

    fn get(&self, name: &str, now: Instant) -> Option<&str> {
        self.0.get(name).filter(|(_, until)| *until > now).map(|(why, _)| why.as_str())
    }
}

impl StreamsTopics {
    /// Starts the creation of those of `topics` that are not on their way and have not failed in the last
    /// `keep_failures_ms`. Returns why the others could not be created: name and reason.
    pub fn create(
        &self,
        shard: &Rc<Shard>,
        topics: Vec<CreatableTopic>,
        keep_failures_ms: i64,
        requester: Requester,
    ) -> Vec<(Str, String)> {
        let now = shard.now().mono;
        let mut failed = Vec::new();
        let mut fresh = Vec::new();
        for topic in topics {
            match self.failures.borrow().get(&topic.name, now) {
                Some(why) => failed.push((topic.name, why.to_owned())),
                None if self.asked.begin(&topic.name) => fresh.push(topic),
                None => {}
            }
        }
        if !fresh.is_empty() {
            let shard = shard.clone();
            runtime::spawn(
                async move { shard.streams_topics.create_now(&shard, fresh, keep_failures_ms, requester).await },
            )
            .detach();
        }
        failed
    }

    async fn create_now(
        &self,
        shard: &Rc<Shard>,
        topics: Vec<CreatableTopic>,
        keep_failures_ms: i64,
        requester: Requester,
    ) {
        let names: Vec<Str> = topics.iter().map(|topic| topic.name.clone()).collect();
        let failures: Vec<(Str, String)> = match create_topics_for(shard, requester, topics).await {
            Ok(refused) => {
                let why =
                    |code: i16| ErrorCode::from_code(code).map_or_else(|| code.to_string(), |c| c.name().to_owned());
                refused
                    .into_iter()
                    .map(|result| {
                        let text = result.error_message.as_deref().filter(|text| !text.is_empty()).map(str::to_owned);
                        (result.name, text.unwrap_or_else(|| why(result.error_code)))
                    })
                    .collect()
            }
            Err(error) => names.iter().map(|name| (name.clone(), error.name().to_owned())).collect(),
        };
        let now = shard.now().mono;
        for (name, why) in failures {
            tracing::warn!(topic = %name, error = %why, "cannot create an internal topic of a streams application");
            self.failures.borrow_mut().put(name.copied(), &why, now, now.plus_ms(keep_failures_ms));
        }
        self.asked.finish(&names);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_kept_for_a_while_and_so_many() {
        let mut failures = Failures::default();
        let at = |ms: i64| Instant(0).plus_ms(ms);
        failures.put("a".into(), "no", at(0), at(10));
        assert_eq!((failures.get("a", at(9)), failures.get("a", at(10))), (Some("no"), None));
        failures.put("a".into(), &"x".repeat(32_000), at(0), at(10));
        assert_eq!(failures.get("a", at(0)).map(str::len), Some(REASON_CHARS_MAX));
        for index in 0..=FAILURES_MAX {
            let until = at(100 + i64::try_from(index).unwrap());
            failures.put(format!("t{index}").into(), "no", at(20), until);
        }
        assert_eq!(failures.0.len(), FAILURES_MAX);
        assert_eq!((failures.get("t0", at(20)), failures.get("t1", at(20))), (None, Some("no")));
    }
}
