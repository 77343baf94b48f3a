//! corelog: a drop-in replacement for the Apache Kafka broker.
//!
//! Only [`protocol`] is a library for other programs: its paths and names stay from release to release. All other
//! modules are the inside of the program. They are public for its tests and its bench, and may change at any time.
//!
//! The modules from the bottom up; imports point down only (a test proves it).
//!
//! ```text
//! base         vocabulary: numbers with their own types, ids, error codes, time
//! ring         the only unsafe and the only syscalls: pump, file, socket, timer, buffers
//! record       Kafka's v2 record batches as views over bytes
//! protocol     the wire codec, generated from the schema
//! pattern      regular expressions in RE2's and Java's syntax, pure
//! config       server.properties and topic configurations, typed
//! doctor       looking at the machine: what deviates from tuning/
//! log          one partition's segments on disk
//! metadata     KRaft records -> immutable image -> published to the shards
//! security     principals, TLS, SASL mechanisms, the authorizer
//! quota        token buckets of users, client ids and addresses, pure
//! audit        the audit log: refused requests and administrative changes
//! transport    the bytes of a connection: frames, TLS
//! http_server  HTTP/1.1 over the transport, with limits and without routes
//! peer         connections to controllers and other brokers
//! raft         following the metadata quorum as an observer
//! client       asking any Kafka-compatible broker: for the tools, not for the broker
//! storage      log directories as a whole: formatting, telling about them, taking them into use
//! tools        looking into a stopped node's files: dump-log, verify
//! backup       copies of a running or stopped node: backup, restore
//! container    the image's entry point: configuration from KAFKA_* variables
//! commands     the tools that ask a running broker: topics, configs, consumer-groups and so on
//! replication  who is in sync, what a follower fetches next, pure
//! partition    leader or follower over a log: high watermark, waiting fetches and acknowledgements
//! share        a partition as a queue of a share group, pure
//! controller   admin requests -> metadata records, pure
//! coordinator  group state machines over __consumer_offsets
//! telemetry    clients' own metrics: subscriptions, newest values, pure
//! shard        one core: mailbox, its partitions, its coordinators
//! router       partition -> shard: split a request, merge the answers
//! api          one file per API key, in folders by subject
//! network      listeners, connections, order of replies
//! admin        /metrics and /health
//! broker       the composition root
//! ```

pub mod admin;
pub mod api;
pub mod audit;
pub mod backup;
pub mod base;
pub mod broker;
pub mod client;
pub mod commands;
pub mod config;
pub mod container;
pub mod controller;
pub mod coordinator;
pub mod doctor;
pub mod http_server;
pub mod log;
pub mod metadata;
pub mod network;
pub mod partition;
pub mod pattern;
pub mod peer;
pub mod protocol;
pub mod quota;
pub mod raft;
pub mod record;
pub mod replication;
pub mod ring;
pub mod router;
pub mod security;
pub mod shard;
pub mod share;
pub mod storage;
pub mod telemetry;
pub mod tools;
pub mod transport;
