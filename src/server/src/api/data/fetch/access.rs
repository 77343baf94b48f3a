//! Which partitions of a fetch the client may read. A partition is checked whenever it is read, and all of a session
//! after a change of the metadata, so a removed ACL takes effect with the next request.

use crate::api::RequestContext;
use crate::partition::Reader;
use crate::shard::fetch_session::Key;
use corelog_base::ErrorCode;
use corelog_metadata::MetadataImage;
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub struct ReadAccess<'a> {
    ctx: &'a RequestContext,
    /// The decision for all partitions, where it does not depend on the topic.
    for_all: Option<bool>,
    /// The latest decision: the partitions of a topic mostly follow each other.
    latest: Option<(&'a Key, bool)>,
}

impl<'a> ReadAccess<'a> {
    pub fn new(ctx: &'a RequestContext, reader: Reader) -> Self {
        let for_all = match reader {
            _ if !ctx.has_authorizer() => Some(true),
            Reader::Replica { .. } => Some(may_replicate(ctx)),
            Reader::Consumer | Reader::CommittedConsumer => None,
        };
        Self { ctx, for_all, latest: None }
    }

    pub fn check(&mut self, image: &MetadataImage, key: &'a Key) -> Result<(), ErrorCode> {
        let allowed = match (self.for_all, self.latest) {
            (Some(allowed), _) => allowed,
            (None, Some((latest, allowed))) if latest.topic_id == key.topic_id && latest.topic == key.topic => allowed,
            (None, _) => {
                let name = match key.topic_id.is_zero() {
                    true => &key.topic,
                    false => &image.topic_by_id(&key.topic_id).ok_or(ErrorCode::UnknownTopicId)?.name,
                };
                self.latest.insert((key, self.ctx.authorize(Operation::Read, ResourceType::Topic, name))).1
            }
        };
        if allowed { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed) }
    }
}

pub fn may_replicate(ctx: &RequestContext) -> bool {
    !ctx.has_authorizer() || ctx.authorize(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
}
