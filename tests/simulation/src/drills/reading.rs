//! Compares what the replicas of a drill serve and store with its model.

use super::{Drill, HOUR, NAME, ensure};
use crate::coverage::count;
use crate::model::{Table, Write, next_offset, stored_records};
use crate::node::Node;
use crate::random::{pause, pick};
use crate::scenario::{eventually, step};
use crate::workload::{Client, LATEST_TIMESTAMP, TOPIC, keyed, list_offset};
use corelog::base::ErrorCode;
use corelog::ring::sim;

impl Drill {
    /// Asks the leader.
    pub(super) async fn list_offset(&self, client: &mut Client, timestamp: i64, read_committed: bool) -> i64 {
        let ask = async |client: &mut Client| {
            let route = client.route(0).await?;
            list_offset(client, route, 0, timestamp, read_committed).await
        };
        step("listing an offset", client.retry(ask)).await.expect("an offset").offset
    }

    /// Waits until no transaction is open, and returns the high watermark.
    pub(super) async fn wait_for_markers(&self, client: &mut Client) -> i64 {
        loop {
            let last_stable = self.list_offset(client, LATEST_TIMESTAMP, true).await;
            if last_stable == self.list_offset(client, LATEST_TIMESTAMP, false).await {
                return last_stable;
            }
            pause(20..100).await;
        }
    }

    /// Reads one replica to its end with read_committed. The caller sets the time limit.
    pub(super) async fn read(&self, node: &Node) {
        let (client, end) = (&mut self.client(), self.model().end_offset());
        let mut offset = self.model().log_start_max;
        while offset < end {
            match keyed::fetch(client, TOPIC, Some(node.id), offset).await {
                Ok((_, response)) => {
                    assert_eq!(self.model().check_fetch(offset, &response), Ok(()), "{NAME} on broker {}", node.id);
                    offset = next_offset(offset, &response);
                }
                // A follower may be catching up.
                Err(ErrorCode::OffsetOutOfRange) if !self.leads(node) => client.back_off().await,
                Err(error) if client.is_retriable(error) => client.back_off().await,
                Err(error) => panic!("{NAME} on broker {}: {error} at offset {offset}", node.id),
            }
        }
    }

    /// Every replica is in sync, serves what the model has, and does not warn that it may differ.
    pub(super) async fn verify(&self) {
        self.wait_until_in_sync().await;
        for node in self.replicas() {
            step("reading a replica", self.read(node)).await;
            assert!(!node.may_differ(TOPIC), "{NAME}: broker {} warns without cause", node.id);
            if self.is_compacted() {
                let check = || self.model().check_table(&Table::read(node.machine, NAME));
                eventually(|| check().map_err(|why| format!("{NAME} on broker {}: {why}", node.id))).await;
            }
        }
        self.look_up_by_time().await;
    }

    /// Timestamps rise with the offsets, so a record's timestamp leads to it, or to a record of the same millisecond.
    async fn look_up_by_time(&self) {
        let client = &mut self.client();
        let mut present: Vec<Write> = self.model().preserved().copied().collect();
        present.retain(|write| write.state == crate::model::State::Committed);
        for _ in 0..present.len().min(4) {
            let wanted = pick(&present);
            let found = Some(self.list_offset(client, wanted.timestamp_ms, false).await);
            let earlier = present.iter().filter(|it| it.timestamp_ms < wanted.timestamp_ms).map(|it| it.offset).max();
            let is_right = earlier.unwrap_or(Some(-1)) < found && found <= wanted.offset;
            assert!(is_right, "{NAME}: the timestamp of {wanted:?} leads to offset {found:?}");
            count("offsets looked up by time");
        }
    }

    /// Lets `delete.retention.ms` pass once, with writes before and after, which make the cleaner run.
    pub(super) async fn age(&self, hours: u32) {
        self.write_plain(8).await;
        pause(600..900).await;
        sim::advance_wall_clock(hours * HOUR);
        self.write_plain(8).await;
        pause(600..900).await;
    }

    /// With all replicas in sync, the tombstones, aborted records and overwritten values so far leave every replica.
    pub(super) async fn check_compaction_finishes(&self) {
        let end = self.model().end_offset();
        let leftover = |node: &Node| {
            let table = Table::read(node.machine, NAME);
            let old = Vec::from_iter(stored_records(node.machine, NAME).into_iter().filter(|it| it.offset < end));
            let is_rewritten = |key| self.model().writes.iter().any(|it| it.key == key && it.offset >= Some(end));
            let found = old.iter().find(|it| table.values.get(&it.key) != Some(&it.id) && !is_rewritten(it.key));
            ensure(found.is_none(), || format!("{NAME}: broker {} never removes {found:?}", node.id))
        };
        let mut rounds = 0;
        while let Err(why) = self.replicas().into_iter().try_for_each(leftover) {
            assert!(rounds < 12, "{why}");
            self.age(13).await;
            rounds += 1;
        }
        count("logs compacted completely");
    }
}
