//! All that corelog has and Apache Kafka ignores.

use super::node::Node;
use super::{access, crash, records, start};
use corelog_cluster::balancer::Markers;
use corelog_config::Role;
use corelog_config::replica_defaults::{FACTOR_KEY, PENDING};
use corelog_log::format::names::DirKind;
use corelog_metadata::{ResourceType, recovery};

pub struct Feature {
    pub keys: &'static [&'static str],
    /// Whether the node has it although none of the keys is set.
    pub is_used: fn(&Node<'_>) -> bool,
    /// What the operator is told if the node has it. It is empty if the feature only has obstacles.
    pub lacks: &'static str,
    /// Why Kafka must not start, each with its remedy.
    pub obstacles: fn(&Node<'_>) -> Vec<String>,
}

const NOTHING: Feature = Feature { keys: &[], is_used: |_| false, lacks: "", obstacles: |_| Vec::new() };

/// Put a new key into the row of its feature. If Kafka would lose records or admit more users without it, give the row an obstacle.
pub const FEATURES: &[Feature] = &[
    Feature { obstacles: start::feature_levels, ..NOTHING },
    Feature { obstacles: start::properties, ..NOTHING },
    Feature { obstacles: start::directories, ..NOTHING },
    Feature { obstacles: crash::obstacles, ..NOTHING },
    Feature { obstacles: records::unrecorded_recovery, ..NOTHING },
    Feature { obstacles: records::read_only_store, ..NOTHING },
    Feature { obstacles: records::linked_segments, ..NOTHING },
    Feature { obstacles: access::risky_logins, ..NOTHING },
    Feature {
        keys: &["corelog.remote.url", "corelog.remote.catalog.interval.ms"],
        is_used: |node| node.is_broker() && records::has_tiered_topics(node),
        lacks: "Kafka tiers topics only with a plugin, and writes no catalog for corelog restore --from.",
        obstacles: records::tiered_topics,
    },
    Feature {
        is_used: |node| !node.is_broker() && recovery::is_held(&node.image),
        lacks: "A recovery waits to be accepted. Under Kafka's controller, replacing the brokers' default configuration ends its hold.",
        obstacles: records::hold,
        ..NOTHING
    },
    Feature {
        keys: &["corelog.flush.mode", "corelog.flush.journal.bytes"],
        is_used: |node| node.is_broker(),
        lacks: "Kafka does not sync before it answers acks=all, so a power cut can lose acknowledged records. A topic with \
                flush.messages=1 still syncs.",
        ..NOTHING
    },
    Feature {
        keys: &[
            "corelog.repair.reader.wait.ms",
            "corelog.log.dir.isolation.enable",
            "corelog.log.dir.stall.timeout.ms",
        ],
        is_used: |node| node.is_broker(),
        lacks: "Kafka repairs no damaged log, and takes a full disk offline until its restart.",
        obstacles: records::damaged_logs,
    },
    Feature {
        keys: &["corelog.tombstone.hold.max.ms"],
        lacks: "Kafka does not keep tombstones for a replica that is out of sync.",
        obstacles: records::held_tombstones,
        ..NOTHING
    },
    Feature {
        is_used: |node| node.logs(DirKind::Stray).next().is_some(),
        lacks: "Kafka keeps the stray logs, but neither reports nor removes them. corelog stray-logs still lists them.",
        obstacles: records::old_stray_logs,
        ..NOTHING
    },
    Feature {
        keys: &["corelog.unclean.recovery.timeout.ms", "corelog.crash.detection.ms"],
        is_used: |node| node.role != Role::Standalone,
        lacks: "Kafka notices a crash only when the session ends, and compares no logs after an outage of all replicas.",
        obstacles: records::pending_elections,
    },
    Feature {
        is_used: |node| {
            let factor = node.image.config_value(ResourceType::Broker, "", FACTOR_KEY);
            factor.is_some_and(|it| it != PENDING)
        },
        lacks: "Kafka gives new topics one replica, unless the controllers' properties set default.replication.factor. It applies \
                the cluster's min.insync.replicas to topics with two replicas too.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.quorum.recovery.timeout.ms"],
        lacks: "Kafka's controller votes at once, also with a restored disk.",
        obstacles: records::recovering_voter,
        ..NOTHING
    },
    Feature {
        keys: &[
            "corelog.balancer.bytes.per.second",
            "corelog.balancer.disk.max.percent",
            "corelog.balancer.excluded.topics",
            "corelog.balancer.heal.after.ms",
            "corelog.balancer.interval.ms",
            "corelog.balancer.mode",
        ],
        is_used: |node| node.role.has_controller() && Markers::of_image(&node.image).need_balancer(),
        lacks: "Kafka has no balancer. While it is the active controller, drains and healing stop, and their throttles stay.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.takeover.unguarded.loopback"],
        lacks: "Kafka enforces ACLs only with an authorizer, and starts without one.",
        obstacles: access::unenforced_acls,
        ..NOTHING
    },
    Feature {
        keys: &["corelog.topic.policy"],
        lacks: "Kafka keeps the topic policy, but creates and changes any topic while it is the active controller.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.protected.topics"],
        lacks: "Kafka keeps the list of protected topics, but deletes them and their records on request.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.oauthbearer.groups.claim", "corelog.oauthbearer.groups.claim.delimiter"],
        is_used: access::has_group_acls,
        lacks: "Kafka keeps the ACLs of groups, but denies what only a group allows.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.oauthbearer.username.prefix"],
        lacks: "Kafka names the user of a token without a prefix.",
        obstacles: access::token_prefixes,
        ..NOTHING
    },
    Feature {
        is_used: access::has_ignored_allow,
        lacks: "Kafka before 4.4.1 compares the host of an ACL as text, so an ALLOW in another spelling than Java's admits nobody.",
        obstacles: access::ignored_denies,
        ..NOTHING
    },
    Feature {
        keys: &["corelog.standalone"],
        is_used: |node| node.role == Role::Standalone,
        lacks: "Kafka opens the controller listener, and its broker connects there. With an authorizer, that principal must be in \
                super.users. Internal topics that it creates have three replicas by default.",
        obstacles: access::open_controller_listeners,
    },
    Feature {
        is_used: |node| node.image.scram_credentials().next().is_some(),
        lacks: "Kafka does not close the connections of a deleted user, and keeps that user's delegation tokens.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.ssl.reload.interval.ms", "corelog.ssl.kernel.enable"],
        is_used: access::uses_tls,
        lacks: "Kafka does not reload a changed key store or trust store by itself. It ignores the expiry and the name constraints of \
                a certificate in the trust store.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.audit.enable", "corelog.audit.file", "corelog.audit.file.bytes", "corelog.audit.file.count"],
        is_used: |node| node.subject.config.as_ref().is_ok_and(corelog_security::audit::is_enabled),
        lacks: "Kafka writes no audit log.",
        ..NOTHING
    },
    Feature {
        keys: &[
            "confluent.key.schema.validation",
            "confluent.key.subject.name.strategy",
            "confluent.value.schema.validation",
            "confluent.value.subject.name.strategy",
        ],
        obstacles: access::schema_validation,
        ..NOTHING
    },
    Feature {
        keys: &[
            "corelog.registry.allow.anonymous",
            "corelog.registry.hosts",
            "corelog.registry.listener",
            "corelog.registry.max.bytes",
            "corelog.registry.sasl.listener",
            "corelog.registry.ssl.enable",
            "corelog.registry.takeover.group",
        ],
        lacks: "Kafka has no schema registry. It keeps _schemas, but does not guard it. While it leads that topic, other nodes \
                register no schemas.",
        ..NOTHING
    },
    Feature {
        keys: &[
            "corelog.mqtt.allow.anonymous",
            "corelog.mqtt.connect.timeout.ms",
            "corelog.mqtt.filters.exempt.users",
            "corelog.mqtt.listener",
            "corelog.mqtt.max.subscriptions",
            "corelog.mqtt.packet.max.bytes",
            "corelog.mqtt.partition.levels",
            "corelog.mqtt.proxy.addresses",
            "corelog.mqtt.publish.filters",
            "corelog.mqtt.receive.maximum",
            "corelog.mqtt.retained.kafka.filters",
            "corelog.mqtt.retained.max.bytes",
            "corelog.mqtt.sasl.listener",
            "corelog.mqtt.session.expiry.max.seconds",
            "corelog.mqtt.sessions.max.bytes",
            "corelog.mqtt.sessions.max.percent.per.user",
            "corelog.mqtt.subscribe.filters",
            "corelog.mqtt.subscriber.queue.max.bytes",
            "corelog.mqtt.topic",
            "corelog.mqtt.topic.regex.list",
            "corelog.mqtt.topic.rules",
            "corelog.mqtt.v3.close.on.refusal",
            "corelog.mqtt.websocket.origins",
        ],
        is_used: |node| node.is_broker() && node.image.topic_by_name("__mqtt_sessions").is_some(),
        lacks: "Kafka has no MQTT listener. It keeps the topics __mqtt_*, and only ACLs keep clients from changing them.",
        ..NOTHING
    },
    Feature {
        keys: &[
            "corelog.admin.health.public",
            "corelog.admin.hosts",
            "corelog.admin.listener",
            "corelog.admin.names.public",
            "corelog.admin.names.token",
            "corelog.admin.password",
            "corelog.admin.ssl.enable",
            "corelog.admin.token",
            "corelog.admin.user",
            "corelog.console.allow.changes",
            "corelog.console.enable",
            "corelog.console.hosts",
            "corelog.console.login",
            "corelog.console.sasl.listener",
            "corelog.console.search.bytes.per.second",
            "corelog.dns.cache.ms",
            "corelog.metrics.names",
        ],
        is_used: |node| node.subject.config.as_ref().is_ok_and(|config| config.admin_listener.is_some()),
        lacks: "Kafka has no /metrics, /health, /ready or console.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.services.allow.unencrypted.passwords", "corelog.services.max.bytes"],
        lacks: "Kafka runs none of corelog's services.",
        ..NOTHING
    },
    Feature {
        keys: &["corelog.request.max.elements", "corelog.request.memory.bytes", "corelog.state.max.bytes"],
        lacks: "Kafka limits requests and the state of clients only by its heap.",
        ..NOTHING
    },
    Feature {
        keys: &[
            "corelog.logging.file",
            "corelog.logging.file.bytes",
            "corelog.logging.file.count",
            "corelog.logging.format",
            "corelog.logging.journal.socket",
            "corelog.logging.level",
            "corelog.logging.output",
        ],
        lacks: "Kafka logs as its Log4j file says.",
        ..NOTHING
    },
    Feature {
        keys: &[
            "corelog.controlled.shutdown.timeout.ms",
            "corelog.cores",
            "corelog.fetch.path",
            "corelog.io.backend",
            "corelog.move.connections",
            "corelog.move.partitions",
            "corelog.move.pause.max.ms",
            "corelog.pack.light.load",
            "corelog.produce.trust.compressed",
            "corelog.replica.pipeline.min.rtt.ms",
            "corelog.shards",
        ],
        lacks: "Kafka has its own tuning.",
        ..NOTHING
    },
];
