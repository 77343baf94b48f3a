//! Broker CPU in seconds per GB. Every figure is a result of the bench, and a test finds it in docs/deploy/SIZING.md.

use super::arguments::{ProducerCodec, SizeArguments};

const KIB: f64 = 1024.0;
const MIB: f64 = KIB * KIB;

/// One workload, measured with small requests and with requests of 1 MiB.
struct Measured {
    small_request_bytes: f64,
    small: f64,
    large: f64,
}

const PRODUCE: Measured = Measured { small_request_bytes: 16.0 * KIB, small: 1.78, large: 0.27 };
const FETCH: Measured = Measured { small_request_bytes: 64.0 * KIB, small: 0.39, large: 0.20 };
const LEADER_OF_THREE: Measured = Measured { small_request_bytes: 16.0 * KIB, small: 3.74, large: 0.97 };
const FOLLOWER: Measured = Measured { small_request_bytes: 16.0 * KIB, small: 1.78, large: 0.51 };

/// With TLS, less the same in plaintext.
const TLS_RECEIVE: f64 = 0.49 - 0.27;
const TLS_SEND: f64 = 0.50 - 0.20;

/// What a replica pays to copy a GB into its journal.
const JOURNAL: f64 = 0.29;
/// A larger append syncs its segment, and is written only once.
const JOURNAL_APPEND_BYTES_MAX: f64 = 256.0 * KIB;
/// The cores that the commits to one disk's journal take at everyday rates.
pub const CORES_PER_SYNCING_DISK: f64 = 0.04;
/// corelog's CPU as a part of Apache Kafka's while neither syncs: at full speed, and at everyday rates.
pub const PARTS_OF_KAFKA: [f64; 2] = [0.58, 0.28];
/// The cause that Apache Kafka does not have with its default settings.
pub const SYNCING: &str = "syncing";

/// Whether records are written twice: to the journal, and to their segment.
pub fn uses_journal(input: &SizeArguments, batch_bytes: f64) -> bool {
    input.syncs() && batch_bytes <= JOURNAL_APPEND_BYTES_MAX
}

/// CPU time to append one more batch in a produce request, or to return one more in a fetch response.
///
/// To measure it, run `bench campaign bench/campaigns/batch-cost.toml`. Its two rows have the same records and requests,
/// and differ in batches. Each batch is appended once and fetched once, so the cost is half of the difference in CPU
/// microseconds per second (1% of a core is 10,000), divided by the difference in batches per second.
pub const BATCH_MICROSECONDS: f64 = 2.3;

impl Measured {
    /// Fits a cost per byte and a cost per request through the two measurements.
    fn at(&self, request_bytes: f64) -> f64 {
        let extra_requests = |bytes: f64| MIB / bytes.min(MIB) - 1.0;
        let share = extra_requests(request_bytes) / extra_requests(self.small_request_bytes);
        self.large + (self.small - self.large) * share
    }
}

/// Validated less trusted, divided by the compression ratio of the bench's text.
fn decompression(codec: ProducerCodec) -> f64 {
    match codec {
        ProducerCodec::None => 0.0,
        ProducerCodec::Lz4 => 0.31,
        ProducerCodec::Snappy => 1.35,
        ProducerCodec::Zstd => 3.19,
        ProducerCodec::Gzip => 2.26,
    }
}

/// What one produced GB costs the whole cluster, by cause. A fetch is taken to return the batches of a single produce
/// request, the worst case.
pub fn costs(input: &SizeArguments, batch_bytes: f64) -> Vec<(&'static str, f64)> {
    let (followers, groups) = (f64::from(input.replicas - 1), f64::from(input.consumer_groups));
    let request_bytes = batch_bytes * input.partitions_per_request;
    let produce = PRODUCE.at(request_bytes);
    let per_follower = (LEADER_OF_THREE.at(request_bytes) - produce) / 2.0 + FOLLOWER.at(request_bytes);
    // The cost of a request includes its first batch.
    let extra_batches_per_gb = (input.partitions_per_request - 1.0) * 1e9 / request_bytes;
    let (appends, fetches) = (1.0 + followers, followers + groups);
    let tls = TLS_RECEIVE * appends + TLS_SEND * fetches;
    let all = [
        ("produce", produce),
        ("replication", followers * per_follower),
        ("fetch", groups * FETCH.at(request_bytes)),
        ("batches", extra_batches_per_gb * (appends + fetches) * BATCH_MICROSECONDS / 1e6),
        ("decompression", decompression(input.compression)),
        (SYNCING, if uses_journal(input, batch_bytes) { JOURNAL * appends } else { 0.0 }),
        ("TLS", if input.tls { tls } else { 0.0 }),
    ];
    all.into_iter().filter(|(_, cost)| *cost > 0.0).collect()
}
