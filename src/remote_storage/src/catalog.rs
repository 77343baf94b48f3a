//! What a restore needs besides the segments: topics, configuration, log start offsets, group offsets and schemas.
//! The objects are under `{prefix}corelog/catalog/`.

use crate::error::StorageError;
use bytes::Bytes;
use corelog_base::Uuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const DIRECTORY: &str = "catalog";
const VERSION: u32 = 1;

pub type Configs = BTreeMap<String, String>;

/// One broker writes this for the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterCatalog {
    pub cluster_id: String,
    /// The registered brokers. The [`BrokerCatalog`] of any other is out of date.
    pub brokers: Vec<i32>,
    pub next_producer_id: i64,
    pub topics: BTreeMap<String, TopicEntry>,
    /// The `retention.ms` and `retention.bytes` of a topic that does not set them. The properties files may be lost.
    pub default_retention: Configs,
    /// The cluster-wide dynamic defaults for topics.
    pub broker_configs: Configs,
    /// ACLs, quotas and the configuration of groups and client metrics, as records of the metadata log in base64.
    pub metadata_records: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicEntry {
    pub id: String,
    pub partitions: i32,
    pub replication_factor: u16,
    pub configs: Configs,
}

/// Each broker writes this for the partitions that it leads and the groups that it coordinates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerCatalog {
    /// Those above 0, by topic id and partition.
    pub log_starts: BTreeMap<String, BTreeMap<i32, i64>>,
    pub groups: BTreeMap<String, GroupOffsets>,
}

/// The committed offset and its metadata, by topic id and partition.
pub type GroupOffsets = BTreeMap<String, BTreeMap<i32, (i64, String)>>;

/// A catalog as it is stored.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored<T> {
    version: u32,
    pub written_at_ms: i64,
    pub content: T,
}

/// The name of a cluster's catalog. Clusters that share a bucket, or follow each other in it, do not overwrite each other.
pub fn cluster_object(cluster_id: &str) -> String {
    format!("{DIRECTORY}/{}.json", escaped(cluster_id))
}

pub fn broker_object(cluster_id: &str, broker: i32) -> String {
    format!("{DIRECTORY}/{}/broker-{broker}.json", escaped(cluster_id))
}

/// The record batches of `_schemas`. A topic that is created again does not overwrite them, and a restored one continues them.
pub fn schemas_object(topic_id: Uuid) -> String {
    format!("{DIRECTORY}/schemas/{topic_id}.log")
}

/// A cluster id may be any text.
fn escaped(cluster_id: &str) -> String {
    let escape = |byte: u8| match byte {
        b'-' | b'_' | b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!("={byte:02x}"),
    };
    cluster_id.bytes().map(escape).collect()
}

pub fn encode(content: &impl Serialize, written_at_ms: i64) -> Bytes {
    // Maps with text or numbers as keys always serialize.
    serde_json::to_vec(&Stored { version: VERSION, written_at_ms, content }).unwrap_or_default().into()
}

pub fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<Stored<T>, StorageError> {
    #[derive(Deserialize)]
    struct Head {
        version: u32,
    }
    let damaged = |error| StorageError::corrupt(format!("The object corelog/{name} is damaged: {error}"));
    match serde_json::from_slice::<Head>(bytes).map_err(damaged)?.version {
        VERSION => serde_json::from_slice(bytes).map_err(damaged),
        other => {
            Err(StorageError::corrupt(format!("The object corelog/{name} has version {other}: use a newer corelog")))
        }
    }
}
