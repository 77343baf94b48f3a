//! Where the schemas of a topic's records come from.

use super::Schemas;
use crate::admin::console::caller::within_timeout;
use crate::admin::console::{Caller, Error, Result};
use corelog_registry::Image;
use corelog_ring::runtime;
use corelog_security::acl::{Operation, ResourceType};
use std::sync::Arc;
use std::time::Duration;

/// While the leader of the registry's topic is away, the schemas that this broker has are used.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// One record may take such a part of the share. The allocator keeps freed memory for each thread that has decoded one.
const DECODING_PARTS: usize = 4;

/// All that has been registered so far. `None` if the cluster has no registry's topic, or the user may not see it.
pub async fn registry_image(caller: &Caller<'_>) -> Result<Option<Arc<Image>>> {
    let registry = &caller.console.admin.registry;
    let may_read_topic = || caller.permissions.allow(Operation::Read, ResourceType::Topic, corelog_registry::TOPIC);
    if !registry.has_topic() || !(may_read_topic() || caller.console.serves_registry) {
        return Ok(None);
    }
    let outdated = async {
        runtime::sleep(CATCH_UP_TIMEOUT).await;
        registry.image().await
    };
    let read = async {
        let image = futures_lite::future::or(registry.catch_up(), outdated).await;
        image.map_err(|why| Error::unavailable(format!("Cannot read the schemas: {why}")))
    };
    within_timeout("The schema registry", read).await.map(Some)
}

impl Schemas {
    /// The formats that `caller` may see the records of `topic` in.
    pub async fn of_topic(caller: &Caller<'_>, topic: &str) -> Result<Self> {
        if let Some(schemas) = Self::of_internal_topic(topic) {
            return Ok(schemas);
        }
        let Some(image) = registry_image(caller).await? else { return Ok(Self::None) };
        let (permissions, share) = (caller.permissions.clone(), &caller.console.memory.0);
        let memory = share.part("decoding", share.limit() / DECODING_PARTS);
        Ok(Self::Registry { image, topic: topic.into(), permissions, memory })
    }
}
