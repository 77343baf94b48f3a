//! The lines of one administrative request: one for each resource.

use super::PreviousOffsets;
use crate::api::RequestContext;
use corelog_base::{ErrorCode, TopicPartition};
use corelog_metadata::MetadataImage;
use corelog_security::audit::{Actor, AuditLog, Entry, Event};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

/// Failures with a line of their own; the rest is counted. Otherwise one request could fill the files.
const FAILURES_MAX: u64 = 100;

/// Where a request's changes are told. It holds nothing of a core, so that a large request can be described off it.
pub struct Changes {
    pub api_version: i16,
    pub image: Arc<MetadataImage>,
    /// The group whose offsets the request has reset.
    pub reset_group: Option<String>,
    previous_offsets: PreviousOffsets,
    log: Option<Arc<AuditLog>>,
    actor: Actor,
    failures: u64,
}

impl Changes {
    /// Takes the metadata as it is now.
    pub fn new(ctx: &RequestContext, actor: Actor, previous_offsets: PreviousOffsets) -> Self {
        let (image, log) = (ctx.shard.image(), ctx.shard.shared.audit.clone());
        Self { api_version: ctx.api_version, image, reset_group: None, previous_offsets, log, actor, failures: 0 }
    }

    /// One resource, with the error code that the client got for it.
    pub fn add(&mut self, resource_type: &str, name: &str, error_code: i16, details: Value) {
        self.add_with(resource_type, name, error_code, || details);
    }

    /// The same for one of very many resources, whose `details` are built only if they get a line.
    pub fn add_with(&mut self, resource_type: &str, name: &str, error_code: i16, details: impl FnOnce() -> Value) {
        use ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
        let resource = Some((resource_type, name));
        match ErrorCode::from_wire(error_code) {
            ErrorCode::None => self.record(Entry { event: Event::Changed, resource, result: "OK", details: details() }),
            // These have their `denied` line.
            ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed => {}
            error => {
                self.failures += 1;
                if self.failures <= FAILURES_MAX {
                    self.record(Entry {
                        event: Event::ChangeFailed,
                        resource,
                        result: error.name(),
                        details: details(),
                    });
                }
            }
        }
    }

    /// One partition of a group, with the offset that it had. `offset` is `None` for a deletion.
    pub fn add_offset(&mut self, group: &str, (topic, partition): (&str, i32), offset: Option<i64>, error_code: i16) {
        let previous = self.previous_offsets.get(&TopicPartition::new(topic, partition)).copied();
        self.add_with("GROUP", group, error_code, || {
            let mut details = json!({ "topic": topic, "partition": partition });
            for (name, offset) in [("offset", offset), ("previous_offset", previous)] {
                offset.into_iter().for_each(|offset| details[name] = offset.into());
            }
            details
        });
    }

    /// Tells how many failures have no line.
    pub fn finish(&self) {
        if self.failures > FAILURES_MAX {
            let details = json!({ "unnamed": self.failures - FAILURES_MAX });
            self.record(Entry { event: Event::ChangeFailed, resource: None, result: "FAILED", details });
        }
    }

    fn record(&self, entry: Entry<'_>) {
        if let Some(log) = &self.log {
            log.record(&self.actor, entry);
        }
    }
}

/// A response's error codes by resource: responses do not keep the order of their requests.
pub struct Codes<K> {
    by_resource: HashMap<K, i16>,
    of_request: i16,
}

impl<K: Eq + Hash> Codes<K> {
    /// `of_request` is the top-level error code, or 0. Of a resource that is answered twice, a success counts.
    pub fn new(of_request: i16, results: impl Iterator<Item = (K, i16)>) -> Self {
        let mut by_resource = HashMap::new();
        for (resource, code) in results {
            let known = by_resource.entry(resource).or_insert(code);
            if code == 0 {
                *known = 0;
            }
        }
        Self { by_resource, of_request }
    }

    /// The error code of one resource.
    pub fn of(&self, resource: K) -> i16 {
        match self.of_request {
            0 => self.by_resource.get(&resource).copied().unwrap_or(ErrorCode::UnknownServerError.code()),
            error => error,
        }
    }
}

/// The [`Codes`] of a response's topics, by topic name and partition index.
macro_rules! partition_codes {
    ($of_request:expr, $topics:expr, $name:ident) => {{
        let results = $topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|it| ((&*topic.$name, it.partition_index), it.error_code)));
        $crate::api::audit::changes::Codes::new($of_request, results)
    }};
}
pub(super) use partition_codes;
