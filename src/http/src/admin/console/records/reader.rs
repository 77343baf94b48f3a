//! Reading a partition from its leader, as a consumer without a group would.

use super::page::{Fetched, Page};
use super::{RECORDS_PER_PAGE, Schemas};
use crate::admin::console::partitions::{leader_of, offsets_at};
use crate::admin::console::{Caller, Error, Result};
use bytes::Bytes;
use corelog_base::BrokerId;
use corelog_metadata::image::TopicImage;
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use corelog_protocol::{ApiKey, Records};
use corelog_record::batches;
use corelog_security::acl::Operation;
use std::sync::Arc;

/// A larger batch still comes whole.
const FETCH_BYTES: i32 = 256 << 10;
/// Compaction can leave long runs of empty batches.
const FETCHES_MAX: usize = 2 * RECORDS_PER_PAGE;
/// Only offsets that exist are fetched, so this is a wait for remote storage.
const FETCH_WAIT_MS: i32 = 4000;

/// A partition that the user may read.
pub struct Reader<'a> {
    caller: &'a Caller<'a>,
    topic: &'a TopicImage,
    partition: i32,
    leader: BrokerId,
}

impl<'a> Reader<'a> {
    /// The topic, if the user may read it.
    pub fn topic(caller: &Caller<'_>, name: &str) -> Result<Arc<TopicImage>> {
        caller.topic(ApiKey::Fetch, Operation::Read, name)?;
        caller.topic(ApiKey::ListOffsets, Operation::Describe, name)
    }

    /// `topic` is from [`Self::topic`].
    pub fn new(caller: &'a Caller<'a>, topic: &'a TopicImage, partition: i32) -> Result<Self> {
        Ok(Self { caller, topic, partition, leader: leader_of(topic, partition)? })
    }

    pub async fn offset_at(&self, timestamp: i64) -> Result<i64> {
        let found = offsets_at(self.caller, self.topic, [self.partition], timestamp).await.all()?;
        Ok(found.get(&self.partition).copied().unwrap_or(-1))
    }

    /// Reads until `page` is complete.
    pub async fn fill(&self, mut page: Page, schemas: &Schemas) -> Result<Page> {
        let _turn = self.caller.console.reading.lock().await;
        for _ in 0..FETCHES_MAX {
            if page.is_complete() {
                break;
            }
            let (fetched, schemas) = (self.fetch_with_outcomes(page.remaining.start).await?, schemas.clone());
            page = self.caller.console.compute(move || page.add(&fetched, &schemas).map(|()| page)).await?;
        }
        Ok(page)
    }

    /// Fails if the user's quota allows no records now.
    pub async fn fetch_batches(&self, offset: i64) -> Result<Fetched> {
        within_quota(self.fetch(offset, FETCH_BYTES, false).await?)
    }

    /// Only a `read_committed` fetch tells which transactions were aborted, but it ends at the first open one.
    async fn fetch_with_outcomes(&self, offset: i64) -> Result<Fetched> {
        let fetched = self.fetch_batches(offset).await?;
        let mut headers = batches(&fetched.batches).flatten().map(|batch| batch.header());
        if !headers.any(|it| it.is_transactional() && it.base_offset().0 < fetched.last_stable_offset) {
            return Ok(fetched);
        }
        within_quota(self.fetch(offset, FETCH_BYTES, true).await?)
    }

    pub async fn fetch(&self, fetch_offset: i64, max_bytes: i32, is_committed: bool) -> Result<Fetched> {
        let partition = FetchPartition {
            partition: self.partition,
            fetch_offset,
            partition_max_bytes: max_bytes,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: (*self.topic.name).into(),
            topic_id: self.topic.id,
            partitions: vec![partition].into(),
        };
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            max_bytes,
            isolation_level: is_committed.into(),
            topics: vec![topic].into(),
            ..Default::default()
        };
        let response = self.caller.read(self.leader, &request).await?;
        self.check(response.error_code)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        self.check(data.error_code)?;
        Ok(Fetched {
            batches: match data.records {
                Some(Records::Bytes(batches)) => batches,
                _ => Bytes::new(),
            },
            aborted: data.aborted_transactions.iter().flatten().map(|it| (it.first_offset, it.producer_id)).collect(),
            last_stable_offset: data.last_stable_offset,
            throttle_time_ms: response.throttle_time_ms,
        })
    }

    fn check(&self, error_code: i16) -> Result<()> {
        if error_code == 0 {
            return Ok(());
        }
        let action = format!("read {}-{}{}", self.topic.name, self.partition, self.caller.via(self.leader));
        Error::check(&action, error_code, None)
    }
}

fn within_quota(fetched: Fetched) -> Result<Fetched> {
    match fetched.throttle_time_ms {
        ms @ 1.. if fetched.batches.is_empty() => {
            Err(Error::unavailable(format!("The consumer quota is used up. Try again in {ms} ms.")))
        }
        _ => Ok(fetched),
    }
}
