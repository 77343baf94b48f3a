//! Brings `_schemas` back from its copy in the object store when all its replicas have lost their disks. Tiered records still
//! name those schemas' ids, so no other schema may get one.

use super::topic::{self, unless_changed};
use super::writer::batches;
use super::{Registry, after};
use crate::TOPIC;
use crate::error::{Error, Result, code};
use crate::image::Image;
use crate::records::Record;
use bytes::Bytes;
use corelog_base::{Instant, Offset, TimestampMs};
use corelog_cluster::peer::before;
use corelog_cluster::peer::leader::Leader;
use corelog_record::FetchedBatches;
use corelog_remote_storage::catalog::{self, Series, Subject};
use corelog_remote_storage::{ErrorKind, OBJECT_BYTES_MAX};
use corelog_ring::runtime;
use corelog_server::local::FencedAppend;
use std::rc::Rc;
use std::time::Duration;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Registry {
    /// So that readers need not wait for a change. Runs until the node stops.
    pub(super) async fn reload_when_elected(self: Rc<Self>) {
        while self.node.shared().config.remote_log.is_some() && !self.node.is_stopping() {
            let leader = topic::partition(&self.node);
            let reload = async {
                let own = leader.as_ref().filter(|it| it.broker == self.node.shared().identity.node_id);
                while let Some(partition) = own
                    && self.catch_up_and_reload(partition).await.is_err()
                {
                    runtime::sleep(RETRY_PAUSE).await;
                }
                std::future::pending::<()>().await;
            };
            unless_changed(&self.node, leader.as_ref(), reload).await;
        }
    }

    async fn catch_up_and_reload(self: &Rc<Self>, partition: &Leader) -> Result<bool> {
        let end = self.catch_up().await?.next_offset;
        self.reload_if_lost(partition, end, after(ATTEMPT_TIMEOUT)).await
    }

    /// For the leader, whose log ends at `end`. True if it has appended the copy.
    pub(super) async fn reload_if_lost(&self, partition: &Leader, end: Offset, deadline: Instant) -> Result<bool> {
        // A replica gets a new disk only with an election.
        let Some(storage) = self.node.remote_storage().filter(|_| end == Offset::ZERO && partition.epoch.0 > 0) else {
            return Ok(false);
        };
        let objects = Series::new(Subject::Schemas { topic_id: partition.id.topic_id }).objects();
        let copy = match before(deadline, catalog::newest(&storage, &objects, i64::MAX, &mut Vec::new())).await {
            Some(Ok(Some(copy))) => copy.content,
            // S3 denies the read of a missing object to those who may not list.
            Some(Err(error)) if error.kind != ErrorKind::Misconfigured => return Err(failed(error)),
            Some(_) => return Ok(false),
            None => return Err(failed("the store does not answer")),
        };
        let bytes_max = usize::try_from(self.client.topic_config(TOPIC).max_message_bytes).unwrap_or(0);
        let now = self.node.now().wall;
        let batches =
            runtime::blocking_for_requests(move || batches(&with_skipped_ids(records_of(copy)?, now), bytes_max, now))
                .await?;
        if batches.is_empty() {
            return Ok(false);
        }
        let append = FencedAppend { id: partition.id, epoch: partition.epoch, end, batches, deadline };
        self.node.append_fenced(append).await.map_err(failed)?;
        tracing::warn!("{TOPIC} was empty; loaded its copy from the object store");
        Ok(true)
    }
}

fn failed(cause: impl std::fmt::Display) -> Error {
    Error::new(
        code::STORE_FAILED,
        format!("{TOPIC} is empty, and its copy in the object store cannot be loaded: {cause}."),
    )
}

/// Records may name schemas that are newer than the copy.
fn with_skipped_ids(mut records: Vec<Record>, now: TimestampMs) -> Vec<Record> {
    let mut image = Image::default();
    for (offset, record) in (0..).zip(&records) {
        image.apply(Offset(offset), Some(record.key.as_ref()), record.value.as_deref());
    }
    records.extend((!records.is_empty()).then(|| image.skip_ids_record(now)));
    records
}

fn records_of(copy: Bytes) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    for batch in FetchedBatches::new(copy, Offset::ZERO, OBJECT_BYTES_MAX) {
        let read = batch.and_then(|batch| {
            batch.for_each_record(&mut |_, it| {
                records.extend(it.key.map(|key| Record { key: key.into(), value: it.value.map(Vec::from) }));
            })
        });
        read.map_err(failed)?;
    }
    Ok(records)
}
