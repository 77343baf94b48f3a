//! The catalog of release 0.2.0, with one object for each subject. It is read, and neither written nor deleted.

use super::{Stored, escaped};
use crate::error::{Result, StorageError};
use crate::manager::RemoteStorage;
use corelog_base::Uuid;
use serde::Deserialize;
use serde::de::DeserializeOwned;

const DIRECTORY: &str = "catalog";
/// That of a cluster which adopts the store.
const GENERATION: u32 = 1;

pub async fn cluster_objects(storage: &RemoteStorage) -> Result<Vec<String>> {
    Ok(storage.list_objects(DIRECTORY).await?.into_iter().filter(|name| name.ends_with(".json")).collect())
}

pub fn cluster_object(cluster_id: &str) -> String {
    format!("{DIRECTORY}/{}.json", escaped(cluster_id))
}

pub fn broker_object(cluster_id: &str, broker: i32) -> String {
    format!("{DIRECTORY}/{}/broker-{broker}.json", escaped(cluster_id))
}

/// It holds only the batches.
pub fn schemas_object(topic_id: Uuid) -> String {
    format!("{DIRECTORY}/schemas/{topic_id}.log")
}

pub async fn read<T: DeserializeOwned>(storage: &RemoteStorage, name: &str) -> Result<Option<Stored<T>>> {
    #[derive(Deserialize)]
    struct Object<T> {
        written_at_ms: i64,
        content: T,
    }
    let Some(bytes) = storage.get_object(name).await? else { return Ok(None) };
    let damaged = |error| StorageError::corrupt(format!("{} is damaged: {error}", storage.object_url(name)));
    let Object { written_at_ms, content } = serde_json::from_slice(&bytes).map_err(damaged)?;
    Ok(Some(Stored { generation: GENERATION, written_at_ms, content }))
}
