//! The calculation. Sizes are bytes, rates are per second, and counts are whole numbers kept as `f64`.

use super::arguments::SizeArguments;
use super::capacity::{self, Capacity};
use super::cpu;

/// The share of disk throughput, network and CPU to plan with. The rest is for catching up and for low latency.
pub const UTILIZATION: f64 = 0.6;
/// The share of a disk to fill; `doctor` and the alert rules warn above it.
pub const DISK_FILL: f64 = 0.85;
/// Indexes, segments that await deletion, and uneven partitions.
pub const STORAGE_OVERHEAD: f64 = 1.15;
/// Request headers and TCP.
pub const NETWORK_OVERHEAD: f64 = 1.05;
/// Memory of the process, and again of each core's buffers at their limit.
pub const BASE_MEMORY: f64 = 0.3e9;

/// The default limits of tiered storage's caches and uploads, together.
const TIERED_MEMORY: f64 = 1e9;
const REMOTE_SEGMENT_MEMORY: f64 = 100.0;
/// A segment of 1 GiB in parts of 25 MiB, with its two small objects.
pub const UPLOAD_REQUESTS_PER_BYTE: f64 = 45.0 / SEGMENT_BYTES;

const RECORD_FRAMING_BYTES: f64 = 10.0;
const BATCH_HEADER_BYTES: f64 = 61.0;
/// The defaults of `segment.bytes` and `segment.ms`.
const SEGMENT_BYTES: f64 = (1 << 30) as f64;
const SEGMENT_SECONDS: f64 = 7.0 * 86_400.0;
/// A tenth of the most that the bench has run on one broker (docs/internals/SCALING.md).
const REPLICAS_PER_BROKER_MAX: f64 = 10_000.0;
const BROKERS_MAX: f64 = 10_000.0;

/// What the whole cluster has to carry. Rates are those of the peak unless named otherwise.
pub struct Demand {
    pub batch_bytes: f64,
    /// A record with its framing and its share of the batch header.
    pub stored_record_bytes: f64,
    pub average_rate: f64,
    pub peak_rate: f64,
    /// 2 where records also go to the journal.
    pub writes_per_replica: f64,
    pub disk_writes: f64,
    pub network_in: f64,
    pub network_out: f64,
    /// CPU seconds per produced GB, by cause.
    pub cpu_costs: Vec<(&'static str, f64)>,
    pub busy_cores: f64,
    pub partitions_for_consumers: f64,
    /// A partition is served by one core.
    pub partitions_for_cores: f64,
    /// Retention deletes whole segments, so each replica keeps up to one segment too much.
    pub segment_slack: f64,
    pub storage: f64,
    /// With tiered storage, the leaders upload each record once.
    pub uploads: f64,
    pub remote_storage: f64,
}

impl Demand {
    fn new(input: &SizeArguments, capacities: &[Capacity]) -> Self {
        let (replicas, groups) = (f64::from(input.replicas), f64::from(input.consumer_groups));
        let framed = input.record_bytes + RECORD_FRAMING_BYTES;
        let records_per_batch = ((input.batch_bytes - BATCH_HEADER_BYTES) / framed).max(1.0);
        // A lone batch is filled with whole records. Batches that share a request differ, and their average has a fraction.
        let records_per_batch =
            if input.partitions_per_request > 1.0 { records_per_batch } else { records_per_batch.floor() };
        let batch_bytes = records_per_batch * framed + BATCH_HEADER_BYTES;
        let stored_record_bytes = batch_bytes / records_per_batch;
        let average_rate = input.records_per_second * stored_record_bytes;
        let peak_rate = average_rate * input.peak;
        let mut cpu_costs = cpu::costs(input, batch_bytes);
        let at_capacity = capacity::cores(input, capacities) / peak_rate * 1e9;
        let shortfall = at_capacity - cpu_costs.iter().map(|(_, cost)| cost).sum::<f64>();
        cpu_costs.extend((shortfall > 0.0).then_some(("to stay within the measured capacity", shortfall)));
        let busy_cores = peak_rate / 1e9 * cpu_costs.iter().map(|(_, cost)| cost).sum::<f64>();
        let consumers = (input.records_per_second * input.peak / input.consumer_rate).ceil();
        let partitions_for_consumers = if groups > 0.0 { consumers } else { 0.0 };
        let partitions_for_cores = (busy_cores / UTILIZATION).ceil();
        let partitions = partitions_for_consumers.max(partitions_for_cores);
        let segment_slack = replicas * (partitions * SEGMENT_BYTES).min(average_rate * SEGMENT_SECONDS);
        let writes_per_replica = if cpu::uses_journal(input, batch_bytes) { 2.0 } else { 1.0 };
        let copies = f64::from(input.local_retention_seconds.is_some());
        Self {
            batch_bytes,
            stored_record_bytes,
            average_rate,
            peak_rate,
            writes_per_replica,
            disk_writes: peak_rate * replicas * writes_per_replica,
            network_in: peak_rate * replicas * NETWORK_OVERHEAD,
            network_out: peak_rate * (replicas - 1.0 + groups + copies) * NETWORK_OVERHEAD,
            cpu_costs,
            busy_cores,
            partitions_for_consumers,
            partitions_for_cores,
            segment_slack,
            storage: average_rate * input.seconds_on_disk() * replicas * STORAGE_OVERHEAD + segment_slack,
            uploads: average_rate * copies,
            remote_storage: average_rate * copies * input.retention_seconds,
        }
    }

    fn partitions(&self) -> f64 {
        self.partitions_for_consumers.max(self.partitions_for_cores)
    }
}

/// How a [`Limit`] is counted.
#[derive(Clone, Copy)]
pub enum Unit {
    Count,
    Bytes,
    BytesPerSecond,
}

/// One resource that sets a minimum for the number of brokers.
pub struct Limit {
    pub resource: &'static str,
    pub unit: Unit,
    pub needed: f64,
    pub usable_per_broker: f64,
    /// 1 where the other brokers take over this load from one that is down.
    pub spare_brokers: f64,
}

impl Limit {
    pub fn brokers(&self) -> f64 {
        (self.needed / self.usable_per_broker).ceil() + self.spare_brokers
    }
}

/// What the commits to a broker's `disks` take. Busy cores combine more in each commit, which bounds this.
pub fn sync_cores(input: &SizeArguments, disks: f64) -> f64 {
    let most = f64::from(input.max_cores) * UTILIZATION / 2.0;
    if input.syncs() { (disks * cpu::CORES_PER_SYNCING_DISK).min(most) } else { 0.0 }
}

fn limits(input: &SizeArguments, demand: &Demand, spare: f64) -> [Limit; 6] {
    let (replicas, disks) = (f64::from(input.replicas), f64::from(input.max_disks));
    let (traffic, bandwidth) = (demand.network_in.max(demand.network_out), input.network_gbit * 1e9 / 8.0);
    let cores = f64::from(input.max_cores) * UTILIZATION;
    let usable_cores = cores - sync_cores(input, disks);
    [
        ("replication factor", Unit::Count, replicas, 1.0, 0.0),
        ("disk space", Unit::Bytes, demand.storage, disks * input.disk_bytes * DISK_FILL, 0.0),
        ("disk throughput", Unit::BytesPerSecond, demand.disk_writes, disks * input.disk_rate * UTILIZATION, 0.0),
        ("network", Unit::BytesPerSecond, traffic, bandwidth * UTILIZATION, spare),
        ("cores", Unit::Count, demand.busy_cores, usable_cores, spare),
        ("partition replicas", Unit::Count, demand.partitions() * replicas, REPLICAS_PER_BROKER_MAX, 0.0),
    ]
    .map(|(resource, unit, needed, usable_per_broker, spare_brokers)| Limit {
        resource,
        unit,
        needed,
        usable_per_broker,
        spare_brokers,
    })
}

/// The cluster. The fields from `disks` on describe one broker.
pub struct Plan<'a> {
    pub input: &'a SizeArguments,
    pub demand: Demand,
    pub limits: [Limit; 6],
    pub limited_by: &'static str,
    pub brokers: f64,
    /// The brokers among which network and CPU load is divided: all but the spare.
    pub serving_brokers: f64,
    pub partitions: f64,
    pub disks: f64,
    pub cores: f64,
    pub page_cache: f64,
    /// The cache, the parts of uploads, and what a broker knows of all remote segments.
    pub tiered_memory: f64,
    pub memory: f64,
}

impl<'a> Plan<'a> {
    /// The smallest cluster that meets every limit.
    pub fn new(input: &'a SizeArguments, capacities: &[Capacity]) -> Result<Self, String> {
        let demand = Demand::new(input, capacities);
        if demand.batch_bytes > f64::from(i32::MAX) {
            return Err("A batch must be smaller than 2 GiB. Lower --record-bytes or --batch-bytes.".to_owned());
        }
        if input.seconds_on_disk() > input.retention_seconds {
            return Err("--local-retention must not be longer than --retention.".to_owned());
        }
        let spare = f64::from(input.replicas > 1);
        let limits = limits(input, &demand, spare);
        let tightest = limits.iter().fold(&limits[0], |most, it| if it.brokers() > most.brokers() { it } else { most });
        let (brokers, limited_by) = (tightest.brokers(), tightest.resource);
        if brokers > BROKERS_MAX {
            return Err(format!(
                "This workload needs more than {BROKERS_MAX} brokers for its {limited_by}. \
                 Check the units: a size without one is in bytes."
            ));
        }
        let for_space = demand.storage / (input.disk_bytes * DISK_FILL);
        let for_writes = demand.disk_writes / (input.disk_rate * UTILIZATION);
        let serving_brokers = brokers - spare;
        let disks = (for_space.max(for_writes) / brokers).ceil();
        let cores = ((demand.busy_cores / serving_brokers + sync_cores(input, disks)) / UTILIZATION).ceil();
        let page_cache = demand.disk_writes / demand.writes_per_replica / brokers * input.lag_seconds;
        // A replica lives on one disk, so every disk needs one.
        let leaders = (demand.partitions() / brokers).max(disks / f64::from(input.replicas)).ceil();
        let segments = demand.remote_storage / SEGMENT_BYTES;
        let tiered_memory = if demand.uploads > 0.0 { TIERED_MEMORY + segments * REMOTE_SEGMENT_MEMORY } else { 0.0 };
        Ok(Self {
            input,
            demand,
            limits,
            limited_by,
            brokers,
            serving_brokers,
            partitions: leaders * brokers,
            disks,
            cores,
            page_cache,
            tiered_memory,
            memory: BASE_MEMORY * (1.0 + cores) + page_cache + tiered_memory,
        })
    }

    /// The fewest and the most cores per broker that Apache Kafka needs with its default settings.
    pub fn kafka_cores(&self) -> [f64; 2] {
        let costs = self.demand.cpu_costs.iter().filter(|(cause, _)| *cause != cpu::SYNCING);
        let busy = self.demand.peak_rate / 1e9 * costs.map(|(_, cost)| cost).sum::<f64>();
        cpu::PARTS_OF_KAFKA.map(|part| (busy / part / self.serving_brokers / UTILIZATION).ceil())
    }

    /// The size of one replica, if the partitions are equal.
    pub fn replica_bytes(&self) -> f64 {
        self.demand.storage / self.partitions / f64::from(self.input.replicas)
    }
}
