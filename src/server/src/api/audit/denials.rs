//! One line for a refused request, however many of its resources were refused.

use crate::api::RequestContext;
use corelog_security::audit::{Actor, AuditLog, Entry, Event};
use serde_json::json;
use std::cell::RefCell;
use std::sync::Arc;

/// Denials named in one line; the rest is counted.
const NAMED_MAX: usize = 10;

/// The denials of one request; written when the request ends.
#[derive(Default)]
pub struct Denials(RefCell<Option<Box<Line>>>);

struct Line {
    log: Arc<AuditLog>,
    actor: Actor,
    /// Operation, resource type and name.
    named: Vec<(&'static str, &'static str, String)>,
    unnamed: u64,
    /// The client's groups, sorted.
    groups: Vec<String>,
}

impl RequestContext {
    /// Notes that the authorizer refused `operation` on a resource.
    pub fn audit_denial(&self, operation: &'static str, resource_type: &'static str, name: &str) {
        let Some(log) = &self.shard.shared.audit else { return };
        let mut line = self.denials.0.borrow_mut();
        let new = || {
            Box::new(Line {
                log: log.clone(),
                actor: self.actor(),
                named: Vec::new(),
                unnamed: 0,
                groups: self.groups(),
            })
        };
        let line = line.get_or_insert_with(new);
        if line.named.iter().any(|it| (it.0, it.1, &*it.2) == (operation, resource_type, name)) {
            return;
        }
        if line.named.len() < NAMED_MAX {
            line.named.push((operation, resource_type, name.to_owned()));
        } else {
            line.unnamed += 1;
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let Some(((operation, resource_type, name), others)) = self.named.split_first() else { return };
        let mut details = json!({ "operation": operation });
        if !others.is_empty() {
            let others = others.iter().map(|it| json!({ "operation": it.0, "resource_type": it.1, "resource": it.2 }));
            details["others"] = others.collect();
            details["unnamed"] = self.unnamed.into();
        }
        if !self.groups.is_empty() {
            details["groups"] = self.groups.iter().take(NAMED_MAX).map(String::as_str).collect();
            details["group_count"] = self.groups.len().into();
        }
        let resource = Some((*resource_type, name.as_str()));
        self.log.record(&self.actor, Entry { event: Event::Denied, resource, result: "DENIED", details });
    }
}
