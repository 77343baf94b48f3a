//! The intended structure, as tables.

pub const LINES_MAX: usize = 800;
pub const CRATE_PERCENT_MAX: usize = 30;
/// The package at the top of the repository: `src/main.rs`, `src/lib.rs` and `src/broker`.
pub const ROOT_CRATE: &str = "corelog";

/// What only `ring` may name, outside of tests: system calls, clocks, threads and the runtime.
pub const ONLY_IN_RING: &[&str] = &[
    "std::fs",
    "libc::",
    "nix::",
    "io_uring::",
    "glommio::",
    "core_affinity::",
    "Instant::now",
    "SystemTime::now",
    "UNIX_EPOCH",
    "thread::spawn",
    "thread::sleep",
    "process::Command",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "ToSocketAddrs",
    "OpenOptions",
];

/// The modules of a crate, from the bottom up. `*` stands for all that are not named.
pub const MODULES: &[(&str, &[&str])] = &[
    ("base", &["*", "pattern"]),
    ("security", &["*", "quota", "audit", "transport"]),
    ("cluster", &["peer", "raft", "replication", "balancer", "controller", "health", "usage"]),
    ("coordinator", &["share_partition", "*"]),
    (
        "remote_storage",
        &["*", "format", "store", "cache", "upload", "read", "manager", "catalog", "ownership", "tests"],
    ),
    ("server", &["partition", "telemetry", "shard", "router", "api", "network", "monitor", "local", "node"]),
    (
        "mqtt",
        &[
            "buffers",
            "codec",
            "websocket",
            "topics",
            "message",
            "stats",
            "usage",
            "subscribing",
            "context",
            "log",
            "retained",
            "publishing",
            "sessions",
            "delivery",
            "kafka_retained",
            "shared",
            "access",
            "connection",
            "service",
        ],
    ),
    ("http", &["http_server", "users", "readiness", "admin", "registry", "strimzi_agent"]),
    (
        "cli",
        &[
            "arguments",
            "time",
            "remote_ownership",
            "doctor",
            "client",
            "registry_client",
            "storage",
            "deployment",
            "profile",
            "tools",
            "backup",
            "bucket_restore",
            "control",
            "service",
            "commands",
        ],
    ),
];

/// The folders of a crate or module, from the bottom up.
pub const FOLDERS: &[(&str, &[&str])] = &[
    (
        "server/api",
        &[
            "controller",
            "topics",
            "configs",
            "cluster",
            "security",
            "transactions",
            "data",
            "share",
            "groups",
            "quorum",
            "authorization",
            "audit",
        ],
    ),
    ("cli/deployment", &["cluster_setup", "takeover", "container", "strimzi", "hand_back"]),
    ("cluster/controller", &["security", "configs", "topics", "partitions", "brokers", "recovery"]),
    ("coordinator", &["share_partition", "shell", "share", "transaction", "group"]),
    ("coordinator/group", &["classic", "offsets", "consumer", "share", "streams"]),
    ("metadata", &["image", "store"]),
    (
        "server/shard",
        &[
            "fetch_session",
            "security",
            "cluster",
            "replicas",
            "maintenance",
            "log_dir_moves",
            "placement",
            "remote",
            "replication",
            "coordination",
            "share",
            "repair",
            "usage",
        ],
    ),
];

/// The modules of the bench, from the bottom up: the protocol, load, servers, workloads, commands and campaigns.
pub const BENCH_MODULES: &[&str] = &[
    "cpu",
    "interrupt",
    "progress",
    "cgroup",
    "codec",
    "socket",
    "wire",
    "poll",
    "ready",
    "leaders",
    "kafka",
    "payload",
    "security",
    "page_cache",
    "stalls",
    "warm_up",
    "figures",
    "load",
    "schedule",
    "syscalls",
    "target",
    "nodes",
    "disks",
    "server",
    "profile",
    "how",
    "serve_args",
    "bare_logs",
    "bare_broker",
    "bare",
    "ring_echo",
    "child",
    "floor",
    "workload",
    "drive",
    "link",
    "node",
    "start",
    "client",
    "echo",
    "recovery",
    "ratios",
    "compressed",
    "controllers",
    "replication",
    "campaign",
];

/// The modules of `bench/src/campaign`, from the bottom up.
pub const CAMPAIGN_MODULES: &[&str] = &[
    "facts",
    "result",
    "marks",
    "table",
    "plots",
    "limits",
    "diff",
    "html",
    "openmessaging",
    "plan",
    "program",
    "realistic",
    "contender",
    "run",
    "judge",
    "publish",
];

/// The files of `src/server/src/shard` that may give `Shard` methods, and how many methods it may have in all.
pub const SHARD_FILES: &[&str] =
    &["calls.rs", "failure.rs", "image.rs", "mod.rs", "partitions.rs", "settings.rs", "stop.rs"];
pub const SHARD_METHODS_MAX: usize = 49;

/// Parameters and fields that take the whole `Shard`. The count may only fall.
pub const SHARD_PARAMETERS: usize = 660;
/// Uses of `Result<_, String>`. The count may only fall.
pub const STRING_RESULTS: usize = 517;

/// Crates and modules that take time and randomness as arguments, and do no I/O.
pub const PURE: &[&str] = &[
    "record",
    "protocol",
    "schema",
    "base/pattern",
    "security/quota",
    "cluster/replication",
    "cluster/balancer",
    "cluster/controller",
    "cluster/health",
    "coordinator/share_partition",
    "remote_log",
    "server/telemetry",
    "registry/image",
    "registry/changes",
    "mqtt/codec",
    "mqtt/websocket",
    "mqtt/topics",
];
