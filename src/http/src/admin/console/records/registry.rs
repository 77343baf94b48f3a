//! Where the schemas of a topic's records come from.

use super::Schemas;
use crate::admin::console::caller::within_timeout;
use crate::admin::console::{Caller, Error, Result};
use corelog_registry::Image;
use corelog_ring::runtime;
use std::sync::Arc;
use std::time::Duration;

/// While the leader of the registry's topic is away, the schemas that this broker has are used.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// All that has been registered so far. `None` if the cluster has no registry's topic.
pub async fn registry_image(caller: &Caller<'_>) -> Result<Option<Arc<Image>>> {
    let registry = &caller.console.admin.registry;
    if !registry.has_topic() {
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
    /// Who may read a record may see it decoded, so this checks no permission.
    pub async fn of_topic(caller: &Caller<'_>, topic: &str) -> Result<Self> {
        if let Some(schemas) = Self::of_internal_topic(topic) {
            return Ok(schemas);
        }
        Ok(registry_image(caller).await?.map_or(Self::None, |image| Self::Registry { image, topic: topic.into() }))
    }
}
