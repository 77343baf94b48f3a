//! A partition as the metrics tell of it.

use super::Partition;
use corelog_base::{BrokerId, Offset, TimestampMs, TopicIdPartition, TopicPartition};

/// One partition at one moment.
#[derive(Clone, Debug)]
pub struct PartitionFacts {
    /// Topic id and index.
    pub id: TopicIdPartition,
    /// Topic name and index.
    pub name: TopicPartition,
    /// The first offset there still is.
    pub start: Offset,
    /// Below it, records are committed.
    pub high_watermark: Offset,
    /// Where the next record goes.
    pub end: Offset,
    /// Bytes of its segments.
    pub size_bytes: u64,
    /// How many segments there are.
    pub segments: usize,
    /// Producers whose state is kept.
    pub producers: usize,
    /// In-sync replicas are fewer than `min.insync.replicas`.
    pub under_min_isr: bool,
    /// This node leads it.
    pub leads: bool,
    /// Shares of produce requests since it was opened.
    pub produces: u64,
    /// Bytes of batches taken since.
    pub bytes_in: u64,
    /// Records taken since.
    pub records_in: u64,
    /// The time of a record from the future that holds up `retention.ms`.
    pub held_up_until: Option<TimestampMs>,
}

/// A partition's replication at one moment.
#[derive(Clone, Debug, Default)]
pub struct ReplicationFacts {
    /// The replication factor, without replicas that a reassignment is adding.
    pub replicas: usize,
    /// The size of the ISR.
    pub in_sync: usize,
    /// `min.insync.replicas`, at most the number of replicas.
    pub min_isr: usize,
    /// A reassignment is under way.
    pub reassigning: bool,
    /// On the leader: its followers.
    pub followers: Vec<FollowerFacts>,
    /// On a follower that has had a response: records below the leader's high watermark that are missing here.
    pub lag: Option<i64>,
}

/// A follower as its leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFacts {
    /// The follower.
    pub id: BrokerId,
    /// Records that it has not confirmed; `None` before its first fetch in this leader epoch.
    pub lag: Option<i64>,
}

impl Partition {
    /// How it is replicated now.
    pub fn replication_facts(&self) -> ReplicationFacts {
        let state = self.state.borrow();
        let Some(registration) = state.registration() else { return ReplicationFacts::default() };
        let lag = |end: Offset| (end.0 >= 0).then(|| state.log.written_offset().since(end));
        let followers = state.isr().into_iter().flat_map(|isr| isr.followers());
        ReplicationFacts {
            replicas: registration.replicas.len().saturating_sub(registration.adding_replicas.len()),
            in_sync: state.in_sync_count(),
            min_isr: state.effective_min_isr(),
            reassigning: !registration.adding_replicas.is_empty() || !registration.removing_replicas.is_empty(),
            followers: followers.map(|it| FollowerFacts { id: it.id, lag: lag(it.log_end) }).collect(),
            lag: self.follower_lag(),
        }
    }

    /// What there is to tell of it now.
    pub fn facts(&self) -> PartitionFacts {
        let leads = self.leads().is_some();
        let state = self.state.borrow();
        let log = &state.log;
        PartitionFacts {
            id: self.id,
            name: self.name.clone(),
            start: log.start_offset(),
            high_watermark: state.high_watermark,
            end: log.end_offset(),
            size_bytes: log.size_bytes(),
            segments: log.segment_count(),
            producers: log.producers().len(),
            under_min_isr: !state.has_min_isr(),
            leads,
            produces: self.counts.produces.get(),
            bytes_in: self.counts.bytes.get(),
            records_in: self.counts.records.get(),
            held_up_until: self.held_up_until.get(),
        }
    }
}
