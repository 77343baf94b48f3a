//! Tells share consumers where a partition is led now, so that they need no Metadata request (KIP-951).

use crate::api::RequestContext;
use crate::base::{BrokerId, ErrorCode, TopicIdPartition, Uuid};
use crate::protocol::Str;
use std::collections::BTreeMap;

/// Collects the leaders that one response names.
#[derive(Default)]
pub struct LeaderHints(BTreeMap<i32, (Str, i32, Option<Str>)>);

impl LeaderHints {
    /// The partition's leader id and epoch, if `error_code` says that the client has the wrong ones.
    pub fn leader(
        &mut self,
        ctx: &RequestContext,
        topic_id: Uuid,
        partition: i32,
        error_code: i16,
    ) -> Option<(i32, i32)> {
        if error_code != ErrorCode::NotLeaderOrFollower.code() && error_code != ErrorCode::FencedLeaderEpoch.code() {
            return None;
        }
        let image = ctx.shard.image();
        let Some(registration) = image.partition(&TopicIdPartition { topic_id, partition }) else {
            return Some((BrokerId::NONE.0, -1));
        };
        if let Some(broker) = image.broker(registration.leader).filter(|broker| !broker.fenced)
            && let Some(endpoint) = broker.endpoint(&ctx.connection.listener)
        {
            let rack = broker.rack.as_deref().map(Str::from);
            self.0.insert(registration.leader.0, (Str::from(&*endpoint.host), i32::from(endpoint.port), rack));
        }
        Some((registration.leader.0, registration.leader_epoch.0))
    }

    /// The leaders' endpoints, each built from node id, host, port and rack.
    pub fn endpoints<E>(self, endpoint: impl Fn(i32, Str, i32, Option<Str>) -> E) -> Vec<E> {
        self.0.into_iter().map(|(id, (host, port, rack))| endpoint(id, host, port, rack)).collect()
    }
}
