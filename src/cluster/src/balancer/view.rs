//! A cluster at one moment, as the controller or a command has seen it.

use super::markers::{LEADER_THROTTLED_RATE, Marker, Markers, Move, THROTTLED_RATE};
use super::planner::{Assignment, BYTES_MAX, Sizes};
use corelog_base::{BrokerId, TopicPartition, Uuid};
use corelog_config::BalancerConfig;
use corelog_metadata::{BrokerRegistration, MetadataImage, PartitionRegistration, ResourceType};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Clone, Debug, Default)]
pub struct View {
    /// The registered brokers. A replica can also be on a broker that was unregistered.
    pub brokers: BTreeMap<i32, Broker>,
    pub partitions: BTreeMap<TopicPartition, Partition>,
    pub sizes: Sizes,
    /// Produced bytes per second.
    pub traffic: Sizes,
    pub markers: Markers,
    /// [`THROTTLED_RATE`] in the default configuration of all brokers.
    pub throttled_rate: Option<i64>,
}

#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub rack: Option<String>,
    /// It is neither fenced nor shutting down.
    pub is_up: bool,
    /// Changes with each restart.
    pub epoch: i64,
    /// All its log directories are cordoned.
    pub is_cordoned: bool,
    /// Its online log directories; empty if it has not reported them.
    pub disks: Vec<Disk>,
    pub ineligibility: Option<Ineligibility>,
    /// It is known to run Apache Kafka or an older release, whose moves and elections can lose records.
    pub lacks_handover: bool,
    /// Its own [`THROTTLED_RATE`], which comes before the default.
    pub throttled_rate: Option<i64>,
    /// The [`LEADER_THROTTLED_RATE`] that is in force on it.
    pub leader_rate: Option<i64>,
}

/// Why a running broker gets no replicas and leaderships.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ineligibility {
    #[error("no other broker has reached it yet")]
    Unconfirmed,
    #[error(
        "brokers {0:?} cannot reach it at an address of its own. If it runs, check its advertised.listeners, certificate and firewall, or stop it. After a restart, DNS caches may only need time"
    )]
    Unreachable(Vec<i32>),
    #[error(
        "unlike other brokers, it cannot reach an address that it gives its clients. Check its advertised.listeners"
    )]
    ClientAddress,
    #[error("it advertises {0}, and so does broker {1}. Give each its own address in advertised.listeners")]
    SharedAddress(String, i32),
    #[error(
        "its {0} is {1} and that of broker {2} is {3}, so it could delete or refuse records. Give all brokers the same value"
    )]
    TopicDefault(String, String, i32, String),
    #[error(
        "its clock differs from that of broker {0} by {1:+} min, so it could delete or refuse records. Check both clocks"
    )]
    Clock(i32, i64),
    #[error(
        "it advertises {0}, which only its own machine can reach, unlike broker {1}. Check its advertised.listeners"
    )]
    LoopbackAddress(String, i32),
    #[error("one of its disks does not respond. Run `corelog doctor` there")]
    HungDisk,
    #[error(
        "it is fenced at its own request, as during log recovery or for a full or stalled disk, so its replicas are not rebuilt. Run `corelog doctor` there, or `corelog node drain`"
    )]
    FencedOnRequest,
    #[error("it has not reported its disks yet. If that lasts, check whether one hangs")]
    Unmeasured,
    #[error("it does not answer this command. Check its advertised.listeners")]
    Silent,
}

/// How full a disk is, in the balancer's terms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub total_bytes: i64,
    pub free_bytes: i64,
    pub replica_bytes: i64,
}

impl Usage {
    pub fn other_bytes(self) -> i64 {
        (self.total_bytes - self.free_bytes - self.replica_bytes).max(0)
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = 100 - self.free_bytes * 100 / self.total_bytes.max(1);
        let [total, free, replicas, other] =
            [self.total_bytes, self.free_bytes, self.replica_bytes, self.other_bytes()].map(|bytes| bytes / 1_000_000);
        write!(
            f,
            "{percent}% full: of {total} MB, {free} are free, {replicas} are replicas, and {other} are stray logs, other files or reserved by the file system"
        )
    }
}

#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub total_bytes: i64,
    pub usable_bytes: i64,
    pub is_cordoned: bool,
    pub logs: Sizes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// During a reassignment, those that it will have.
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
    /// Without replicas that are repairing themselves.
    pub isr: Vec<i32>,
    pub leader: Option<i32>,
    /// The replicas in a failed log directory of a running broker. Only [`View::of_image`] knows them.
    pub failed: Vec<i32>,
}

impl Disk {
    pub fn usage(&self) -> Usage {
        Usage { total_bytes: self.total_bytes, free_bytes: self.usable_bytes, replica_bytes: self.logs.values().sum() }
    }

    /// The bytes until it is `percent` full; negative beyond that.
    pub fn room(&self, percent: i64) -> i64 {
        self.usable_bytes - self.total_bytes / 100 * (100 - percent)
    }
}

impl Broker {
    pub fn of(broker: &BrokerRegistration) -> Self {
        let has_all = |dirs: &Vec<Uuid>| !dirs.is_empty() && broker.log_dirs.iter().all(|dir| dirs.contains(dir));
        Self {
            rack: broker.rack.as_deref().map(str::to_owned),
            is_up: broker.is_active(),
            epoch: broker.epoch,
            is_cordoned: broker.cordoned_log_dirs.as_ref().is_some_and(has_all),
            disks: Vec::new(),
            ineligibility: None,
            lacks_handover: !broker.hands_over(),
            throttled_rate: None,
            leader_rate: None,
        }
    }

    pub fn takes_replicas(&self) -> bool {
        self.is_up && !self.is_cordoned && self.ineligibility.is_none()
    }

    /// Of the disk that decides [`Self::room`].
    pub fn usage(&self, percent: i64) -> Usage {
        self.open_disks().min_by_key(|disk| disk.room(percent)).map(Disk::usage).unwrap_or_default()
    }

    pub fn open_disks(&self) -> impl Iterator<Item = &Disk> {
        self.disks.iter().filter(|disk| !disk.is_cordoned)
    }

    /// Of its fullest disk, because the broker chooses the directory of a new replica. `None` if that is unknown.
    pub fn room(&self, percent: i64) -> Option<i64> {
        self.open_disks().map(|disk| disk.room(percent)).min()
    }

    fn log_bytes(&self, partition: &TopicPartition) -> i64 {
        self.disks.iter().find_map(|disk| disk.logs.get(partition)).copied().unwrap_or(0)
    }
}

impl Partition {
    pub fn of(state: &PartitionRegistration) -> Self {
        let raw = |id: &BrokerId| id.0;
        Self {
            replicas: state.replicas.iter().filter(|id| !state.removing_replicas.contains(id)).map(raw).collect(),
            adding: state.adding_replicas.iter().map(raw).collect(),
            removing: state.removing_replicas.iter().map(raw).collect(),
            isr: state.isr.iter().filter(|id| state.directory_of(**id) != Uuid::LOST).map(raw).collect(),
            leader: (state.leader != BrokerId::NONE).then_some(state.leader.0),
            failed: Vec::new(),
        }
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    pub fn is_running(&self, own: &Move) -> bool {
        self.adding == [own.to] && self.removing == [own.from]
    }

    /// The replicas that are out of sync, and were not just added.
    pub fn lagging(&self) -> impl Iterator<Item = i32> {
        self.replicas.iter().copied().filter(|id| !self.isr.contains(id) && !self.adding.contains(id))
    }

    /// Whether its first replica could lead, and does not.
    pub fn awaits_election(&self) -> bool {
        self.replicas.first().is_some_and(|first| self.isr.contains(first) && self.leader != Some(*first))
    }
}

impl View {
    /// Without sizes and traffic.
    pub fn of_image(image: &MetadataImage) -> Self {
        let partition = |state: &PartitionRegistration| {
            let has_failed = |id: &&BrokerId| {
                image.broker(**id).is_some_and(|it| it.is_active() && it.has_lost_disk(state.directory_of(**id)))
            };
            Partition {
                failed: state.replicas.iter().filter(has_failed).map(|id| id.0).collect(),
                ..Partition::of(state)
            }
        };
        let partitions = image.topics().flat_map(|topic| {
            topic.partitions.iter().map(|(index, it)| (TopicPartition::new(topic.name.clone(), *index), partition(it)))
        });
        let rate = |name: &str, key| image.config_value(ResourceType::Broker, name, key)?.trim().parse().ok();
        let broker = |it: &BrokerRegistration| Broker {
            throttled_rate: rate(&it.id.to_string(), THROTTLED_RATE),
            leader_rate: rate(&it.id.to_string(), LEADER_THROTTLED_RATE).or_else(|| rate("", LEADER_THROTTLED_RATE)),
            ..Broker::of(it)
        };
        Self {
            brokers: image.brokers().map(|it| (it.id.0, broker(it))).collect(),
            partitions: partitions.collect(),
            markers: Markers::of_image(image),
            throttled_rate: rate("", THROTTLED_RATE),
            ..Self::default()
        }
    }

    /// Takes a broker's report of one log directory.
    pub fn add_disk(&mut self, id: i32, mut disk: Disk) {
        const DISK_BYTES_MAX: i64 = 1 << 52;
        let Some(broker) = self.brokers.get_mut(&id) else { return };
        for (at, bytes) in &mut disk.logs {
            *bytes = (*bytes).clamp(0, BYTES_MAX);
            self.sizes.entry(at.clone()).and_modify(|size| *size = (*size).max(*bytes)).or_insert(*bytes);
        }
        // Some network file systems report no size, or the largest number.
        if !(1..=DISK_BYTES_MAX).contains(&disk.total_bytes) {
            (disk.total_bytes, disk.usable_bytes) = (DISK_BYTES_MAX, DISK_BYTES_MAX);
        }
        disk.usable_bytes = disk.usable_bytes.clamp(0, disk.total_bytes);
        broker.disks.push(disk);
        broker.is_cordoned = broker.disks.iter().all(|disk| disk.is_cordoned);
    }

    pub fn is_up(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.is_up)
    }

    pub fn lacks_handover(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.lacks_handover)
    }

    /// The leader, if replacing it could lose records.
    pub fn pinned_leader(&self, partition: &Partition) -> Option<i32> {
        partition.leader.filter(|id| self.lacks_handover(*id))
    }

    pub fn size_of(&self, partition: &TopicPartition) -> i64 {
        self.sizes.get(partition).copied().unwrap_or(0)
    }

    pub fn traffic_of(&self, partition: &TopicPartition) -> i64 {
        self.traffic.get(partition).copied().unwrap_or(0)
    }

    pub fn bytes_left(&self, of: &Move) -> i64 {
        let copied = self.brokers.get(&of.to).map_or(0, |broker| broker.log_bytes(&of.partition));
        if of.copies() { self.size_of(&of.partition) - copied } else { 0 }
    }

    /// The brokers that have a replica.
    pub fn holders(&self) -> BTreeSet<i32> {
        let mut holders = BTreeSet::new();
        self.partitions.values().for_each(|it| holders.extend(it.replicas.iter().chain(&it.removing)));
        holders
    }

    /// Whether the broker is registered or has a replica.
    pub fn knows(&self, id: i32) -> bool {
        self.brokers.contains_key(&id) || self.holders().contains(&id)
    }

    pub fn assignment(&self) -> Assignment {
        self.partitions.iter().map(|(at, partition)| (at.clone(), partition.replicas.clone())).collect()
    }

    /// The bytes that each broker has still to copy, or has copied since its last report.
    pub fn incoming_bytes(&self) -> BTreeMap<i32, i64> {
        let mut incoming = BTreeMap::from_iter(self.brokers.keys().map(|id| (*id, 0)));
        for (at, size) in &self.sizes {
            let Some(partition) = self.partitions.get(at) else { continue };
            for (id, broker) in partition.replicas.iter().filter_map(|id| self.brokers.get_key_value(id)) {
                let own = broker.log_bytes(at);
                if own < size / 2 || !partition.isr.contains(id) {
                    *incoming.entry(*id).or_default() += size - own;
                }
            }
        }
        incoming
    }

    /// A default rate that the balancer has not set.
    pub fn operators_rate(&self) -> Option<i64> {
        self.throttled_rate.filter(|rate| !self.markers.has(&Marker::Rate(*rate)))
    }

    /// As [`Self::copy_rate`], unless this broker has a rate of its own.
    pub fn copy_rate_of(&self, id: i32, config: &BalancerConfig) -> i64 {
        let own = self.brokers.get(&id).and_then(|broker| broker.throttled_rate);
        own.map_or_else(|| self.copy_rate(config), |rate| rate.clamp(1, BYTES_MAX))
    }

    /// The bytes per second at which a broker copies.
    pub fn copy_rate(&self, config: &BalancerConfig) -> i64 {
        let requested =
            self.markers.0.iter().find_map(|it| if let Marker::RequestedRate(rate) = it { Some(*rate) } else { None });
        self.operators_rate().or(requested).unwrap_or(config.bytes_per_second).clamp(1, BYTES_MAX)
    }
}
