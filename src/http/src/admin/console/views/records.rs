//! Reading a partition as a consumer without a group would.

use super::page::{self, Page};
use super::{Caller, Content, Error, Head, Result};
use crate::admin::console::partitions::{EARLIEST, LATEST, list_offsets};
use bytes::Bytes;
use corelog_base::BrokerId;
use corelog_metadata::image::TopicImage;
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use corelog_protocol::{ApiKey, Records};
use corelog_security::acl::Operation;
use serde_json::{Value, json};
use std::sync::Arc;

const RECORDS_PER_PAGE: usize = 50;
/// A larger batch still comes whole.
const FETCH_BYTES: i32 = 256 << 10;
/// Compaction can leave long runs of empty batches.
const FETCHES_MAX: usize = 2 * RECORDS_PER_PAGE;

/// Each stays in memory until its client has taken it.
const DOWNLOADS_MAX: usize = 4;

struct Download {
    bytes: Vec<u8>,
    _slot: Arc<()>,
}

impl AsRef<[u8]> for Download {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A partition that the user may read.
struct Reader<'a> {
    caller: &'a Caller<'a>,
    topic: Arc<TopicImage>,
    partition: i32,
    leader: BrokerId,
}

/// One page: from `offset` or `time`, or the offsets `before` one, or the newest.
pub(super) async fn list(caller: &Caller<'_>, head: &Head) -> Result<Value> {
    let reader = Reader::open(caller, head)?;
    let start = reader.offset_at(EARLIEST).await?.max(0);
    let end = reader.offset_at(LATEST).await?.max(start);
    let range = match (head.optional::<i64>("offset")?, head.optional::<i64>("time")?) {
        (Some(offset), _) => offset.clamp(start, end)..end,
        (None, Some(time)) => match reader.offset_at(time.max(0)).await? {
            ..0 => end..end,
            offset => offset.clamp(start, end)..end,
        },
        (None, None) => {
            let before = head.optional("before")?.unwrap_or(end).clamp(start, end);
            (before - RECORDS_PER_PAGE as i64).max(start)..before
        }
    };
    let (from, mut page) = (range.start, Page::new(range, RECORDS_PER_PAGE));
    let _turn = caller.console.reading.lock().await;
    for _ in 0..FETCHES_MAX {
        if page.is_complete() {
            break;
        }
        let batches = reader.fetch(page.remaining.start).await?;
        page = caller.console.compute(move || page.add(&batches).map(|()| page)).await?;
    }
    let [start, end, from, next] = [start, end, from, page.remaining.start].map(|offset| offset.to_string());
    let mut view = json!({ "start": start, "end": end, "from": from, "next": next });
    view["records"] = page.records.into();
    Ok(view)
}

/// The whole value of one record, or its key.
pub(super) async fn download(caller: &Caller<'_>, head: &Head) -> Result<Content> {
    let reader = Reader::open(caller, head)?;
    let (offset, wants_key) = (head.required("offset")?, head.optional("key")?.unwrap_or(false));
    let _turn = caller.console.reading.lock().await;
    if Arc::strong_count(&caller.console.downloads) > DOWNLOADS_MAX {
        return Err(Error::unavailable("Too many downloads are in progress. Try again in a moment."));
    }
    let batches = reader.fetch(offset).await?;
    let bytes = caller.console.compute(move || page::field(&batches, offset, wants_key)).await;
    let bytes = bytes.ok_or_else(|| Error::not_found(format!("There is no readable record at offset {offset}.")))?;
    let download = Download { bytes, _slot: caller.console.downloads.clone() };
    Ok(Content::Bytes("application/octet-stream", Bytes::from_owner(download)))
}

impl<'a> Reader<'a> {
    fn open(caller: &'a Caller<'a>, head: &Head) -> Result<Self> {
        let (name, partition): (String, i32) = (head.required("name")?, head.required("partition")?);
        let topic = caller.topic(ApiKey::Fetch, Operation::Read, &name)?;
        caller.topic(ApiKey::ListOffsets, Operation::Describe, &name)?;
        match topic.partition(partition).map(|partition| partition.leader) {
            None => Err(Error::not_found(format!("Topic {name} has no partition {partition}."))),
            Some(BrokerId::NONE) => Err(Error::unavailable(format!("Partition {name}-{partition} has no leader."))),
            Some(leader) => Ok(Self { caller, topic, partition, leader }),
        }
    }

    fn check(&self, error_code: i16) -> Result<()> {
        let mut action = format!("read {}-{}", self.topic.name, self.partition);
        if self.leader != self.caller.node_id() {
            action += &format!(" from broker {} with this broker's credentials", self.leader.0);
        }
        Error::check(&action, error_code, None)
    }

    async fn offset_at(&self, timestamp: i64) -> Result<i64> {
        let request = list_offsets(&[(&self.topic.name, vec![self.partition])], timestamp);
        let response = self.caller.read(self.leader, &request).await?;
        let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        self.check(found.error_code).map(|()| found.offset)
    }

    async fn fetch(&self, fetch_offset: i64) -> Result<Bytes> {
        let partition = FetchPartition {
            partition: self.partition,
            fetch_offset,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: (*self.topic.name).into(),
            topic_id: self.topic.id,
            partitions: vec![partition].into(),
        };
        let request = FetchRequest { max_bytes: FETCH_BYTES, topics: vec![topic].into(), ..Default::default() };
        let response = self.caller.read(self.leader, &request).await?;
        self.check(response.error_code)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        self.check(data.error_code)?;
        match (data.records, response.throttle_time_ms) {
            (Some(Records::Bytes(batches)), _) if !batches.is_empty() => Ok(batches),
            (_, ms @ 1..) => Err(Error::unavailable(format!("The consumer quota is used up. Try again in {ms} ms."))),
            _ => Ok(Bytes::new()),
        }
    }
}
