//! Which partitions of a fetch the client may read. A partition is checked whenever it is read, and all of a session
//! after a change of the metadata, so a removed ACL takes effect with the next request.

use crate::api::RequestContext;
use crate::partition::Reader;
use crate::shard::fetch_session::{Key, TopicKey};
use corelog_base::{ErrorCode, TopicIdPartition};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// From this version on a name stands for the zero topic id.
const TOPIC_IDS_FROM: i16 = 13;

pub struct ReadAccess<'a> {
    ctx: &'a RequestContext,
    image: &'a MetadataImage,
    /// The decision for all partitions, where it does not depend on the topic.
    for_all: Option<bool>,
    /// The latest result: the partitions of a topic mostly follow each other.
    latest: Option<(&'a TopicKey, Result<&'a TopicImage, ErrorCode>)>,
}

impl<'a> ReadAccess<'a> {
    pub fn new(ctx: &'a RequestContext, image: &'a MetadataImage, reader: Reader) -> Self {
        let for_all = match reader {
            _ if !ctx.has_authorizer() => Some(true),
            Reader::Replica { .. } => Some(may_replicate(ctx)),
            Reader::Consumer | Reader::CommittedConsumer => None,
        };
        Self { ctx, image, for_all, latest: None }
    }

    /// The partition, if it exists and may be read.
    #[inline]
    pub fn resolve(&mut self, Key { topic, partition }: &'a Key) -> Result<TopicIdPartition, ErrorCode> {
        let topic = match self.latest {
            Some((latest, found)) if latest == topic => found,
            _ => self.latest.insert((topic, self.resolve_topic(topic))).1,
        }?;
        let id = TopicIdPartition { topic_id: topic.id, partition: *partition };
        topic.has_partition(*partition).then_some(id).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn resolve_topic(&self, topic: &TopicKey) -> Result<&'a TopicImage, ErrorCode> {
        let found = match topic {
            TopicKey::Id(id) => self.image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId),
            TopicKey::Name(_) if self.ctx.api_version >= TOPIC_IDS_FROM => return Err(ErrorCode::UnknownTopicId),
            TopicKey::Name(name) => self.image.topic_by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition),
        };
        let may_read = |name| self.ctx.authorize(Operation::Read, ResourceType::Topic, name);
        let is_allowed = match (self.for_all, topic) {
            (Some(is_allowed), _) => is_allowed,
            (None, TopicKey::Id(_)) => may_read(&found?.name),
            // A denied name gets the same answer whether or not the topic exists.
            (None, TopicKey::Name(name)) => may_read(name),
        };
        if is_allowed { Ok(found?) } else { Err(ErrorCode::TopicAuthorizationFailed) }
    }
}

pub fn may_replicate(ctx: &RequestContext) -> bool {
    !ctx.has_authorizer() || ctx.authorize(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
}
