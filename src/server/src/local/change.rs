//! Changes that one particular broker must make, such as a partition's leader or a group's coordinator.
//!
//! Kafka can pass a user's name only to the controller. So this node checks the user's ACLs as the other broker would,
//! sends the request with its own credentials, and writes the audit log's lines in the user's name.

use super::client::newest_version;
use super::{Client, ClientError};
use crate::api::PreviousOffsets;
use corelog_base::{BrokerId, ErrorCode, Uuid};
use corelog_cluster::peer::PeerError;
use corelog_metadata::MetadataImage;
use corelog_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteRecordsRequest, IncrementalAlterConfigsRequest,
    OffsetCommitRequest, OffsetCommitResponse, ProduceRequest,
};
use corelog_protocol::{ApiKey, Request, Str, encode_to_bytes};
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use serde_json::{Value, json};
use std::time::Duration;

/// The last version of OffsetCommit that has topic names.
const COMMIT_BY_NAME: i16 = 9;

type Permission = (Operation, ResourceType, Str);

/// A request whose ACL checks this node can make for another broker.
pub trait Change: Request {
    /// All that the request needs, by its row in the table of authorization. `None` if that is unknown, as for a topic whose name and id disagree.
    fn permissions(&self, image: &MetadataImage) -> Option<Vec<Permission>>;

    /// The version in which `response` matches its request, if that is not the newest.
    fn older_version(_response: &Self::Response) -> Option<i16> {
        None
    }
}

/// Why a change has no response.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The user lacks this permission, and nothing was sent.
    #[error("no {} permission on {} {}", .0.name(), .1.name().to_lowercase(), .2)]
    Denied(Operation, ResourceType, String),
    /// The permissions that the request needs are unknown, and it was not sent.
    #[error("unknown resource")]
    UnknownResource,
    /// This node's handler failed.
    #[error("{0}")]
    Local(ClientError),
    /// The other broker may have made the change.
    #[error("{0}")]
    Remote(PeerError),
}

impl Client<'_> {
    /// Sends `request` to `broker` if the user may make all of it. `timeout` applies to another broker.
    /// The audit log's lines of an offset reset get `previous`.
    pub async fn send_change<R: Change>(
        &self,
        broker: BrokerId,
        request: &R,
        previous: PreviousOffsets,
        timeout: Duration,
    ) -> Result<R::Response, ChangeError> {
        let permissions = request.permissions(self.permissions().image()).ok_or(ChangeError::UnknownResource)?;
        if let Some((operation, resource, name)) =
            permissions.iter().find(|it| !self.authorize(R::API, it.0, it.1, &it.2))
        {
            return Err(ChangeError::Denied(*operation, *resource, name.to_string()));
        }
        let newest = newest_version::<R>();
        let mut context = self.context(R::API, newest);
        if broker == context.shard.shared.identity.node_id {
            return self.send(request).await.map_err(ChangeError::Local);
        }
        let response = self.send_as_node(broker, request, timeout).await.map_err(|error| {
            if let Some((_, resource, name)) = permissions.first() {
                let code = ErrorCode::NetworkException.code();
                context.audit_change(resource.name(), name, code, json!({ "broker": broker.0 }));
            }
            ChangeError::Remote(error)
        })?;
        context.api_version = R::older_version(&response).unwrap_or(newest);
        match (encode_to_bytes(request, context.api_version), encode_to_bytes(&response, context.api_version)) {
            (Ok(request), Ok(response)) => context.audit_exchange(request, response, previous),
            (Err(e), _) | (_, Err(e)) => {
                tracing::error!(api = %R::API, error = %e, "cannot write the request to the audit log");
            }
        }
        Ok(response)
    }

    /// Writes a line for a request that the audit log leaves out for ordinary clients, such as a produce.
    pub fn audit_change(&self, api_key: ApiKey, resource: ResourceType, name: &str, error_code: i16, details: Value) {
        self.context(api_key, 0).audit_change(resource.name(), name, error_code, details);
    }
}

/// The negotiated version decides whether the other broker reads the name or the id.
fn on_topic(image: &MetadataImage, operation: Operation, name: &Str, id: Uuid) -> Option<Permission> {
    (image.topic_by_name(name)?.id == id).then(|| (operation, ResourceType::Topic, name.clone()))
}

impl Change for ProduceRequest {
    fn permissions(&self, image: &MetadataImage) -> Option<Vec<Permission>> {
        let topics = self.topic_data.iter().map(|it| on_topic(image, Operation::Write, &it.name, it.topic_id));
        let transaction =
            self.transactional_id.clone().map(|id| Some((Operation::Write, ResourceType::TransactionalId, id)));
        topics.chain(transaction).collect()
    }
}

/// Only a broker's own keys need to go to that broker.
impl Change for IncrementalAlterConfigsRequest {
    fn permissions(&self, _: &MetadataImage) -> Option<Vec<Permission>> {
        let is_for_brokers =
            self.resources.iter().all(|it| it.resource_type == corelog_metadata::ResourceType::Broker.id());
        is_for_brokers.then(|| vec![(Operation::AlterConfigs, ResourceType::Cluster, CLUSTER_NAME.into())])
    }
}

impl Change for DeleteRecordsRequest {
    fn permissions(&self, _: &MetadataImage) -> Option<Vec<Permission>> {
        Some(self.topics.iter().map(|it| (Operation::Delete, ResourceType::Topic, it.name.clone())).collect())
    }
}

impl Change for DeleteGroupsRequest {
    fn permissions(&self, _: &MetadataImage) -> Option<Vec<Permission>> {
        Some(self.groups_names.iter().map(|id| (Operation::Delete, ResourceType::Group, id.clone())).collect())
    }
}

impl Change for OffsetCommitRequest {
    fn permissions(&self, image: &MetadataImage) -> Option<Vec<Permission>> {
        let topics = self.topics.iter().map(|it| on_topic(image, Operation::Read, &it.name, it.topic_id));
        [Some((Operation::Read, ResourceType::Group, self.group_id.clone()))].into_iter().chain(topics).collect()
    }

    fn older_version(response: &OffsetCommitResponse) -> Option<i16> {
        response.topics.iter().any(|topic| !topic.name.is_empty()).then_some(COMMIT_BY_NAME)
    }
}

impl Change for AlterShareGroupOffsetsRequest {
    fn permissions(&self, _: &MetadataImage) -> Option<Vec<Permission>> {
        let topics = self.topics.iter().map(|it| (Operation::Read, ResourceType::Topic, it.topic_name.clone()));
        Some([(Operation::Read, ResourceType::Group, self.group_id.clone())].into_iter().chain(topics).collect())
    }
}
