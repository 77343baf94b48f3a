//! Reading a partition from its leader, as a consumer without a group would.

use super::memory::{BatchMemory, lacks_memory};
use super::page::Page;
use super::{Columns, RECORDS_PER_PAGE, Schemas, offset_of};
use crate::admin::console::partitions::{LATEST, leader_of, offsets_at};
use crate::admin::console::{Caller, Error, Result};
use crate::http_server::NoMemory;
use corelog_base::Offset;
use corelog_cluster::peer::leader::{FetchOptions, Fetched, Leader, fetch_request};
use corelog_metadata::image::TopicImage;
use corelog_protocol::ApiKey;
use corelog_record::{BatchHeader, Record, Records, batches};
use corelog_security::acl::Operation;
use std::sync::Arc;
use std::time::Duration;

/// Kafka's replica id. The leader does not count such a fetch of a node as the topic's traffic.
const DEBUGGING_CONSUMER: i32 = -2;
/// A larger batch still comes whole.
const FETCH_BYTES: i32 = 256 << 10;
/// Compaction can leave long runs of empty batches.
const FETCHES_MAX: usize = 2 * RECORDS_PER_PAGE;
/// Only offsets that exist are fetched, so this is a wait for remote storage.
const FETCH_WAIT: Duration = Duration::from_secs(4);

/// A partition that the user may read.
pub struct Reader<'a> {
    caller: &'a Caller<'a>,
    topic: &'a TopicImage,
    leader: Leader,
}

impl<'a> Reader<'a> {
    /// The topic, if the user may read it.
    pub fn topic(caller: &Caller<'_>, name: &str) -> Result<Arc<TopicImage>> {
        caller.topic(ApiKey::Fetch, Operation::Read, name)?;
        caller.topic(ApiKey::ListOffsets, Operation::Describe, name)
    }

    /// `topic` is from [`Self::topic`].
    pub fn new(caller: &'a Caller<'a>, topic: &'a TopicImage, partition: i32) -> Result<Self> {
        Ok(Self { caller, topic, leader: leader_of(topic, partition)? })
    }

    pub async fn offset_at(&self, timestamp: i64) -> Result<i64> {
        let found = offsets_at(self.caller, self.topic, [self.leader.id.partition], timestamp).await.all()?;
        Ok(found.get(&self.leader.id.partition).copied().unwrap_or(-1))
    }

    /// Reads until `page` is complete.
    pub async fn fill(&self, mut page: Page, schemas: &Schemas, columns: &Columns) -> Result<Page> {
        let _turn = self.caller.console.reading.lock().await;
        for _ in 0..FETCHES_MAX {
            if page.is_complete() {
                break;
            }
            let (fetched, schemas) = (self.fetch_with_outcomes(page.remaining.start).await?, schemas.clone());
            let (columns, share) = (columns.clone(), self.caller.console.memory.0.clone());
            page = self.caller.isolate(move || page.add(&fetched, &schemas, &columns, &share).map(|()| page)).await??;
        }
        Ok(page)
    }

    /// Runs `job` off the core, on the record at `offset`.
    pub async fn with_record<T: Send + 'static>(
        &self,
        offset: i64,
        job: impl FnOnce(&BatchHeader, &Record<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let missing = move || Error::not_found(format!("There is no readable record at offset {offset}."));
        // A fetch at the end would wait for a record.
        if offset == self.offset_at(LATEST).await? {
            return Err(missing());
        }
        let _turn = self.caller.console.reading.lock().await;
        let (fetched, share) = (self.fetch_batches(offset).await?, self.caller.console.memory.0.clone());
        let find = move || {
            let memory = BatchMemory::new(&share, &fetched.records);
            let batch = fetched.batches(Offset(offset), memory.bytes_max).next().ok_or_else(missing)?;
            let read = batch.and_then(|batch| Ok((batch.header, memory.body(&batch)?)));
            let (header, body) =
                read.map_err(|it| if lacks_memory(&it.cause) { NoMemory.into() } else { missing() })?;
            let mut records = Records::new(&body, header.count()).map_while(std::result::Result::ok);
            job(&header, &records.find(|record| offset_of(&header, record) == offset).ok_or_else(missing)?)
        };
        self.caller.isolate(find).await?
    }

    /// Fails if the user's quota allows no records now.
    async fn fetch_batches(&self, offset: i64) -> Result<Fetched> {
        within_quota(self.fetch(offset, FETCH_BYTES, false).await?)
    }

    /// Only a `read_committed` fetch tells which transactions were aborted, but it ends at the first open one.
    async fn fetch_with_outcomes(&self, offset: i64) -> Result<Fetched> {
        let fetched = self.fetch_batches(offset).await?;
        let mut headers = batches(&fetched.records).flatten().map(|batch| batch.header());
        if !headers.any(|it| it.is_transactional() && it.base_offset() < fetched.last_stable_offset) {
            return Ok(fetched);
        }
        within_quota(self.fetch(offset, FETCH_BYTES, true).await?)
    }

    /// With the throttle time in milliseconds.
    pub async fn fetch(&self, offset: i64, bytes_max: i32, is_read_committed: bool) -> Result<(Fetched, i32)> {
        let options = FetchOptions { wait: FETCH_WAIT, is_read_committed, ..FetchOptions::of_bytes(bytes_max) };
        let Leader { id, topic, broker, .. } = &self.leader;
        let mut request = fetch_request(&[(&self.leader, Offset(offset))], options);
        request.replica_state.replica_id = DEBUGGING_CONSUMER;
        let response = self.caller.read(*broker, &request).await?;
        let throttle_time_ms = response.throttle_time_ms;
        let fetched = Fetched::only(response).or_else(|error| {
            let action = format!("read {topic}-{}{}", id.partition, self.caller.via(*broker));
            Error::check(&action, error.code(), None).map(|()| Fetched::default())
        });
        Ok((fetched?, throttle_time_ms))
    }
}

fn within_quota((fetched, throttle_time_ms): (Fetched, i32)) -> Result<Fetched> {
    match throttle_time_ms {
        ms @ 1.. if fetched.records.is_empty() => {
            Err(Error::unavailable(format!("The consumer quota is used up. Try again in {ms} ms.")))
        }
        _ => Ok(fetched),
    }
}
