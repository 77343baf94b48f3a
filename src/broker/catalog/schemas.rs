//! Copies `_schemas` to the object store. It is compacted, so it cannot be tiered, but restored records need their schemas.

use super::Result;
use super::offsets::{LedPartitions, Listed};
use super::version::write_version;
use bytes::Bytes;
use corelog_base::{LeaderEpoch, Offset, Uuid};
use corelog_cluster::peer::leader::{FetchOptions, Leader, OffsetSpec};
use corelog_record::FetchedBatches;
use corelog_registry::TOPIC;
use corelog_remote_storage::catalog::{self, Series, Subject, version_1};
use corelog_remote_storage::{OBJECT_BYTES_MAX, RemoteStorage};
use corelog_ring::runtime;
use corelog_server::local::{LocalNode, NodeClient};
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

const FETCH: FetchOptions = FetchOptions::of_bytes(1 << 20);
const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;
/// More keys than this are not compared, and the stored copy stays.
const KEYS_MAX: usize = 4_000_000;

/// The topic's leader writes the whole of it whenever it has grown.
#[derive(Default)]
pub(super) struct Schemas {
    written: Option<Listed>,
    /// With the topic and the leader epoch for which it was made.
    series: Option<((Uuid, LeaderEpoch), Series)>,
}

impl Schemas {
    /// The stored copy may be the only one, so a newer version needs intact batches that account for all its keys.
    pub async fn write(
        &mut self,
        node: &LocalNode,
        led: &LedPartitions<'_>,
        storage: &RemoteStorage,
        generation: u32,
    ) -> Result<()> {
        // A registry uses only the first partition.
        let end = led.list_all(TOPIC, OffsetSpec::HighWatermark).await?.into_iter().find(|it| it.id.partition == 0);
        let Some(end) = end.filter(|end| end.offset > 0 && Some(*end) != self.written) else { return Ok(()) };
        let Some(leader) = Leader::of(led.image, &end.id) else { return Ok(()) };
        let copy = read(led.client, &leader, Offset(end.offset)).await;
        let copy = copy.map_err(|error| format!("cannot copy {TOPIC}: {error}"))?;
        let (topic_id, subject) = (end.id.topic_id, Subject::Schemas { topic_id: end.id.topic_id });
        self.series.take_if(|(made_for, _)| *made_for != (topic_id, leader.epoch));
        let (_, series) = self.series.get_or_insert_with(|| ((topic_id, leader.epoch), Series::new(subject.clone())));
        let (stored, place) = match catalog::newest(storage, &series.objects(), i64::MAX, &mut Vec::new()).await? {
            Some(version) => (version.content, format!("{}*", subject.prefix())),
            None => {
                let name = version_1::schemas_object(topic_id);
                (storage.get_object(&name).await?.unwrap_or_default(), name)
            }
        };
        let new = copy.clone();
        let missing = runtime::blocking_in_background(move || count_missing_keys(stored, new)).await;
        match missing.map_err(|error| format!("cannot copy {TOPIC}: {error}"))? {
            0 => write_version(node, series, storage, generation, copy).await?,
            missing => Err(format!(
                "{TOPIC} lacks {missing} record(s) that its copy has. Register them again, or move {} away to accept their loss",
                storage.object_url(&place)
            ))?,
        }
        self.written = Some(end);
        Ok(())
    }
}

/// The whole batches from the log start on, at least up to `end`.
async fn read(client: &NodeClient, leader: &Leader, end: Offset) -> Result<Bytes> {
    let (mut copy, mut offset) = (Vec::new(), client.offset(leader, OffsetSpec::LogStart).await?);
    while offset < end {
        let fetched = client.read(leader, offset, FETCH).await?;
        let mut batches = fetched.batches(offset, DECOMPRESSED_BYTES_MAX);
        let (batches, verified) = runtime::blocking_in_background(move || {
            let verified = batches.try_for_each(|batch| batch.map(drop));
            (batches, verified)
        })
        .await;
        verified?;
        // No checksum covers a base offset.
        if batches.position() <= offset || batches.position() > fetched.high_watermark {
            return Err(format!("it has no intact batch at offset {offset}").into());
        }
        copy.extend_from_slice(&fetched.records[..fetched.records.len() - batches.remaining().len()]);
        if copy.len() > OBJECT_BYTES_MAX {
            return Err(format!("{TOPIC} is larger than {} MiB, so it is not copied", OBJECT_BYTES_MAX >> 20).into());
        }
        offset = batches.position();
    }
    Ok(copy.into())
}

/// The keys with a value in `stored` that have neither a value nor a tombstone in `new`.
fn count_missing_keys(stored: Bytes, new: Bytes) -> std::result::Result<usize, String> {
    let (mut keys, hasher) = (HashSet::new(), RandomState::new());
    for batch in FetchedBatches::new(stored, Offset::ZERO, DECOMPRESSED_BYTES_MAX).flatten() {
        // What cannot be read of the stored copy cannot be restored either.
        let _ =
            batch.for_each_record(&mut |_, record| match (record.key.map(|key| hasher.hash_one(key)), record.value) {
                (Some(key), Some(_)) if keys.len() <= KEYS_MAX => _ = keys.insert(key),
                (Some(key), None) if keys.len() <= KEYS_MAX => _ = keys.remove(&key),
                _ => {}
            });
    }
    if keys.len() > KEYS_MAX {
        return Err(format!("its stored copy has more than {KEYS_MAX} keys"));
    }
    for batch in FetchedBatches::new(new, Offset::ZERO, DECOMPRESSED_BYTES_MAX) {
        let read = batch.and_then(|it| {
            it.for_each_record(&mut |_, record| _ = record.key.map(|key| keys.remove(&hasher.hash_one(key))))
        });
        read.map_err(|error| error.to_string())?;
    }
    Ok(keys.len())
}
