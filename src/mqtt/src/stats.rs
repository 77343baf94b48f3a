//! What the listener counts.

/// Why a message was not stored, or not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// An ACL or a template forbids publishing it.
    PublishDenied,
    /// It does not fit its Kafka topic or the memory for retained messages, or its partition refused it.
    PublishRefused,
    /// An ACL forbids its subscriber to read it.
    ReadDenied,
    /// Its lifetime has passed.
    Expired,
    /// It exceeds its subscriber's Maximum Packet Size.
    TooLarge,
    /// A record's key is no topic name or maps to another Kafka topic, or its batch cannot be read.
    InvalidRecord,
    /// Retention removed a record before a subscriber had read that far. Each offset counts once.
    Retention,
    /// Its log lost it before its subscriber had acknowledged it.
    Truncated,
    /// It has QoS 2, and the member of a shared subscription that may have got it has ended without acknowledging it.
    SessionEnded,
    /// It is a will that had to wait for a leader, and its client has connected again.
    WillObsolete,
    /// It has QoS 0, so its client does not send it again, and it was not committed in time. It may be in the log.
    PublishFailed,
}

impl DropReason {
    /// All reasons, with their labels in metrics, in the order of their discriminants.
    pub const ALL: [(Self, &str); 11] = [
        (Self::PublishDenied, "publish_denied"),
        (Self::PublishRefused, "publish_refused"),
        (Self::ReadDenied, "read_denied"),
        (Self::Expired, "expired"),
        (Self::TooLarge, "too_large"),
        (Self::InvalidRecord, "invalid_record"),
        (Self::Retention, "retention"),
        (Self::Truncated, "truncated"),
        (Self::SessionEnded, "session_ended"),
        (Self::WillObsolete, "will_obsolete"),
        (Self::PublishFailed, "publish_failed"),
    ];
}

/// The counts of one core, or their sums.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Clients that are connected now.
    pub connections: u64,
    /// Their subscriptions.
    pub subscriptions: u64,
    /// Accepted CONNECT packets.
    pub connects: u64,
    /// Connections that ended without an accepting CONNACK.
    pub refused_connects: u64,
    /// Connections closed for what their client sent.
    pub protocol_errors: u64,
    /// PUBLISH packets from clients, by QoS.
    pub received: [u64; 3],
    /// PUBLISH packets to clients, by QoS.
    pub sent: [u64; 3],
    /// Bytes from clients.
    pub received_bytes: u64,
    /// Bytes to clients.
    pub sent_bytes: u64,
    /// Published wills.
    pub wills: u64,
    /// Bytes read from the log for subscribers that are behind.
    pub catch_up_bytes: u64,
    /// By [`DropReason`].
    pub dropped: [u64; DropReason::ALL.len()],
}

impl Counts {
    pub(crate) fn add(&mut self, other: &Self) {
        let add_all = |sums: &mut [u64], counts: &[u64]| sums.iter_mut().zip(counts).for_each(|(sum, it)| *sum += it);
        self.connections += other.connections;
        self.subscriptions += other.subscriptions;
        self.connects += other.connects;
        self.refused_connects += other.refused_connects;
        self.protocol_errors += other.protocol_errors;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.wills += other.wills;
        self.catch_up_bytes += other.catch_up_bytes;
        add_all(&mut self.received, &other.received);
        add_all(&mut self.sent, &other.sent);
        add_all(&mut self.dropped, &other.dropped);
    }
}

/// The metrics of one broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct Metrics {
    /// Of all cores.
    pub counts: Counts,
    /// The sessions of the cluster, connected or not.
    pub sessions: usize,
    /// The memory of sessions and subscriptions, and its limit.
    pub session_bytes: (usize, usize),
    /// The retained messages of the cluster.
    pub retained: usize,
    /// Their memory, and its limit.
    pub retained_bytes: (usize, usize),
}
