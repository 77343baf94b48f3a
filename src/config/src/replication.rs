//! How a member of a cluster replicates (docs/concepts/REPLICATION.md).

use super::dynamic::Dynamic;
use super::settings::Settings;
use std::time::Duration;

const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const RESPONSE_MAX_BYTES: &str = "replica.fetch.response.max.bytes";
/// Unless the key is set: with its headers such a response fits a pooled buffer, whose pages are not faulted in again.
const POOLED_RESPONSE_BYTES: i32 = (4 << 20) - (128 << 10);

/// Which replica consumers are sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaSelector {
    /// Always the leader.
    Leader,
    /// One in the consumer's rack (KIP-392).
    RackAware,
    /// A Java class that corelog cannot run: the leader.
    Unsupported(String),
}

/// The settings in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationConfig {
    /// `num.replica.fetchers`
    pub fetchers: usize,
    /// `replica.fetch.backoff.ms`
    pub fetch_backoff: Duration,
    /// `replica.fetch.max.bytes`
    pub partition_max_bytes: i32,
    /// `replica.fetch.min.bytes`
    pub fetch_min_bytes: i32,
    /// `replica.fetch.response.max.bytes`
    pub response_max_bytes: i32,
    /// `replica.fetch.wait.max.ms`
    pub fetch_wait_max: Duration,
    /// `corelog.replica.pipeline.min.rtt.ms`
    pub pipeline_rtt_min: Option<Duration>,
    /// `replica.socket.timeout.ms`
    pub socket_timeout: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`
    pub checkpoint_interval: Duration,
    /// `replica.lag.time.max.ms`
    pub lag_time_max: Duration,
    /// `replica.selector.class`
    pub selector: ReplicaSelector,
    /// `leader.replication.throttled.rate`
    pub leader_rate: Option<u64>,
    /// `follower.replication.throttled.rate`
    pub follower_rate: Option<u64>,
    /// `replication.quota.window.num` times `replication.quota.window.size.seconds`
    pub quota_window: Duration,
}

impl ReplicationConfig {
    pub(super) fn of(settings: &Settings, dynamic: Dynamic<'_>) -> Self {
        let millis = |key| Duration::from_millis(settings.number(key));
        let rate = |key: &str| dynamic.levels().into_iter().find_map(|(map, _)| map.get(key)?.trim().parse().ok());
        let response_max_bytes = settings.number(RESPONSE_MAX_BYTES);
        let partition_max_bytes = settings.number("replica.fetch.max.bytes");
        let pipeline_rtt_ms: i32 = settings.number("corelog.replica.pipeline.min.rtt.ms");
        Self {
            fetchers: settings.number("num.replica.fetchers"),
            fetch_backoff: millis("replica.fetch.backoff.ms"),
            partition_max_bytes,
            fetch_min_bytes: settings.number("replica.fetch.min.bytes"),
            response_max_bytes: match settings.is_given(RESPONSE_MAX_BYTES) {
                true => response_max_bytes,
                false => POOLED_RESPONSE_BYTES.max(partition_max_bytes).min(response_max_bytes),
            },
            fetch_wait_max: millis("replica.fetch.wait.max.ms"),
            pipeline_rtt_min: u64::try_from(pipeline_rtt_ms).ok().map(Duration::from_millis),
            socket_timeout: millis("replica.socket.timeout.ms"),
            checkpoint_interval: millis("replica.high.watermark.checkpoint.interval.ms"),
            lag_time_max: millis("replica.lag.time.max.ms"),
            selector: match settings.text("replica.selector.class") {
                None | Some("") => ReplicaSelector::Leader,
                Some(RACK_AWARE_SELECTOR) => ReplicaSelector::RackAware,
                Some(class) => ReplicaSelector::Unsupported(class.to_owned()),
            },
            leader_rate: rate("leader.replication.throttled.rate"),
            follower_rate: rate("follower.replication.throttled.rate"),
            quota_window: Duration::from_secs(settings.number("replication.quota.window.size.seconds"))
                .saturating_mul(settings.number("replication.quota.window.num")),
        }
    }
}
