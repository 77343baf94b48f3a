//! Copies `_schemas` to the object store. It is compacted, so it cannot be tiered, but restored records need their schemas.

use super::Result;
use super::offsets::{EARLIEST, LATEST, Leader, Listed};
use corelog_base::ErrorCode;
use corelog_protocol::Records;
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use corelog_registry::TOPIC;
use corelog_remote_storage::{OBJECT_BYTES_MAX, RemoteStorage, catalog};
use corelog_ring::runtime;

const FETCH_BYTES: i32 = 1 << 20;

/// The topic's leader writes the whole of it whenever it has grown.
#[derive(Default)]
pub(super) struct Schemas {
    written: Option<Listed>,
}

impl Schemas {
    pub async fn write(&mut self, leader: &Leader<'_>, storage: &RemoteStorage) -> Result<()> {
        // A registry uses only the first partition.
        let first = async |marker| {
            Result::Ok(leader.list_all(TOPIC, marker).await?.into_iter().find(|it| it.id.partition == 0))
        };
        let Some(end) = first(LATEST).await?.filter(|end| end.offset > 0 && Some(*end) != self.written) else {
            return Ok(());
        };
        let Some(start) = first(EARLIEST).await? else { return Ok(()) };
        let batches = read(leader, start.offset, end).await?;
        storage.put_object(&catalog::schemas_object(end.id.topic_id), batches.into()).await?;
        self.written = Some(end);
        Ok(())
    }
}

/// The batches from `offset` on, at least up to `end`.
async fn read(leader: &Leader<'_>, mut offset: i64, end: Listed) -> Result<Vec<u8>> {
    let mut batches = Vec::new();
    while offset < end.offset {
        let partition = FetchPartition { fetch_offset: offset, partition_max_bytes: FETCH_BYTES, ..Default::default() };
        let topic = FetchTopic { topic: TOPIC.into(), topic_id: end.id.topic_id, partitions: vec![partition].into() };
        let request = FetchRequest { topics: vec![topic].into(), ..Default::default() };
        let response = leader.client.send_locally(&request).await?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        let (from, records) =
            (offset, if let Some(Records::Bytes(records)) = &data.records { &records[..] } else { &[] });
        let mut len = 0;
        for batch in corelog_record::batches(records).map_while(std::result::Result::ok) {
            (offset, len) = (batch.header().next_offset().0, len + batch.size());
        }
        if offset <= from {
            let error = ErrorCode::from_wire(data.error_code);
            return Err(format!("{TOPIC} has no batch at offset {from} (error {error})").into());
        }
        if batches.len() + len > OBJECT_BYTES_MAX {
            return Err(format!("{TOPIC} is larger than {} MiB, so it is not copied", OBJECT_BYTES_MAX >> 20).into());
        }
        batches.extend_from_slice(&records[..len]);
        runtime::yield_now().await;
    }
    Ok(batches)
}
