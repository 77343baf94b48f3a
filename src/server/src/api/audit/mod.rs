//! What requests leave in the audit log. Changes are read from the request and its response, so the log says what the
//! client was told, and handlers need not know of it.

mod changes;
mod configs;
mod denials;
mod groups;
mod previous_offsets;
mod security;
mod topics;

pub use denials::Denials;
pub use groups::RecentCommit;
pub use previous_offsets::PreviousOffsets;

use super::table::{Api, ReplyFuture};
use super::{Close, Reply, RequestContext, Response};
use crate::shard::Requester;
use bytes::Bytes;
use changes::Changes;
use corelog_base::local::oneshot;
use corelog_protocol::{ApiKey, DecodeError, decode_all, decode_request};
use corelog_ring::{runtime, stats};
use corelog_security::audit::Actor;
use futures_lite::future::{poll_once, zip};
use std::rc::Rc;

/// A request and response of this size together can make a thousand lines.
const OFF_CORE_BYTES_MIN: usize = 16 << 10;

/// Writes the lines for a request's body and its response's.
type Describe = fn(&mut Changes, Bytes, Bytes) -> Result<(), DecodeError>;

/// `None` for requests that are not administrative.
fn describer(ctx: &RequestContext, body: &Bytes) -> Option<Describe> {
    macro_rules! by {
        ($describe:path) => {
            Some(|out, request, response| {
                let version = out.api_version;
                $describe(out, &decode_request(request, version)?, &decode_all(response, version)?);
                Ok(())
            })
        };
    }
    match ctx.api_key {
        ApiKey::CreateTopics => by!(topics::create),
        ApiKey::DeleteTopics => by!(topics::delete),
        ApiKey::CreatePartitions => by!(topics::create_partitions),
        ApiKey::DeleteRecords => by!(topics::delete_records),
        ApiKey::AlterReplicaLogDirs => by!(topics::alter_log_dirs),
        ApiKey::AlterPartitionReassignments => by!(topics::reassign),
        ApiKey::ElectLeaders => by!(topics::elect_leaders),
        ApiKey::WriteTxnMarkers => by!(topics::write_markers),
        ApiKey::AlterConfigs => by!(configs::replace),
        ApiKey::IncrementalAlterConfigs => by!(configs::alter),
        ApiKey::AlterClientQuotas => by!(configs::alter_quotas),
        ApiKey::UpdateFeatures => by!(configs::update_features),
        ApiKey::UnregisterBroker => by!(configs::unregister_broker),
        ApiKey::UnregisterController => by!(configs::unregister_controller),
        ApiKey::AddRaftVoter => by!(configs::add_voter),
        ApiKey::RemoveRaftVoter => by!(configs::remove_voter),
        ApiKey::CreateAcls => by!(security::create_acls),
        ApiKey::DeleteAcls => by!(security::delete_acls),
        ApiKey::AlterUserScramCredentials => by!(security::alter_credentials),
        ApiKey::CreateDelegationToken => by!(security::create_token),
        ApiKey::RenewDelegationToken => by!(security::renew_token),
        ApiKey::ExpireDelegationToken => by!(security::expire_token),
        ApiKey::DeleteGroups => by!(groups::delete),
        ApiKey::LeaveGroup => by!(groups::remove_members),
        ApiKey::OffsetDelete => by!(groups::delete_offsets),
        ApiKey::OffsetCommit if groups::is_reset(ctx, body) => by!(groups::reset_offsets),
        ApiKey::AlterShareGroupOffsets => by!(groups::alter_share_offsets),
        ApiKey::DeleteShareGroupOffsets => by!(groups::delete_share_offsets),
        _ => None,
    }
}

/// Starts the handler. An audited one runs to its end even if the client disconnects, because its change may too.
pub(super) fn handle(api: &Api, ctx: Rc<RequestContext>, body: Bytes) -> ReplyFuture {
    let Some(describe) = ctx.shard.shared.audit.as_ref().and_then(|_| describer(&ctx, &body)) else {
        return (api.handle)(ctx, body);
    };
    let (shard, name, handle) = (ctx.shard.clone(), api.key.name(), api.handle);
    let mut audited: ReplyFuture = Box::pin(async move {
        // The connection may authenticate again meanwhile.
        let actor = ctx.actor();
        let (previous, reply) = match ctx.api_key {
            ApiKey::AlterShareGroupOffsets => {
                (previous_offsets::of_share_group(&ctx, &body).await, handle(ctx.clone(), body.clone()).await)
            }
            _ => zip(previous_offsets::of_group(&ctx, &body), handle(ctx.clone(), body.clone())).await,
        };
        if let Reply::Send(Response::Memory(response)) = &reply {
            let is_large = body.len() + response.len() >= OFF_CORE_BYTES_MIN;
            let (key, changes, response) = (ctx.api_key, Changes::new(&ctx, actor, previous), response.clone());
            let write = move || write_lines(key, describe, changes, body, response);
            let changes = if is_large { runtime::blocking_for_requests(write).await } else { write() };
            groups::note_reset(&ctx, changes);
        }
        reply
    });
    Box::pin(async move {
        // Ordered work happens in the first poll, which a new task would delay.
        if let Some(reply) = poll_once(&mut audited).await {
            return reply;
        }
        let audited: ReplyFuture = Box::pin(stats::named(name, audited));
        let rest = match shard.request_time.bucket() {
            Some(bucket) => super::throttle::timed(shard, bucket, audited),
            None => audited,
        };
        let (send, reply) = oneshot();
        runtime::spawn(async move { send.send(rest.await) }).detach();
        reply.await.unwrap_or(Reply::Close(Close::Stopping))
    })
}

fn write_lines(key: ApiKey, describe: Describe, mut changes: Changes, request: Bytes, response: Bytes) -> Changes {
    if let Err(e) = describe(&mut changes, request, response) {
        tracing::error!(api = %key, error = %e, "cannot write the request to the audit log");
    }
    changes.finish();
    changes
}

impl RequestContext {
    fn actor(&self) -> Actor {
        Actor {
            principal: Some(self.connection.principal.borrow().clone()),
            peer: self.connection.peer,
            listener: self.connection.listener.clone(),
            client_id: self.client_id.as_deref().map(str::to_owned),
            api: Some(self.api_key.name()),
        }
    }

    /// Writes the lines of a request that another broker has answered for this client.
    pub fn audit_exchange(&self, request: Bytes, response: Bytes, previous: PreviousOffsets) {
        let Some(describe) = self.shard.shared.audit.as_ref().and_then(|_| describer(self, &request)) else { return };
        let changes =
            write_lines(self.api_key, describe, Changes::new(self, self.actor(), previous), request, response);
        groups::note_reset(self, changes);
    }

    /// Writes one line about a change, or about its failure with `error_code`.
    pub fn audit_change(&self, resource_type: &str, name: &str, error_code: i16, details: serde_json::Value) {
        Changes::new(self, self.actor(), PreviousOffsets::new()).add(resource_type, name, error_code, details);
    }

    /// For topics that are created in the background because of this request.
    pub fn requester(&self) -> Requester {
        Requester {
            quota: self.mutation_quota(),
            actor: self.shard.shared.audit.as_ref().map(|_| self.actor()),
            origin: Some(self.origin()),
        }
    }
}
