//! The effective broker, topic and log configurations.

use super::log_dir_moves::cordon::cordon_log_dirs;
use super::security::certificates::configure_tls;
use super::security::connection_limits::Bounds;
use super::{CONTROLLER, Shard};
use corelog_base::state_budget::StateKind;
use corelog_base::topic::{GROUP_METADATA_TOPIC, SCHEMAS_TOPIC, Service, TRANSACTION_STATE_TOPIC};
use corelog_base::topic::{REMOTE_LOG_METADATA_TOPIC, is_internal};
use corelog_cluster::balancer::markers::is_change_by_balancer;
use corelog_cluster::replication::SyncRule;
use corelog_config::{FlushMode, LiveSettings, TopicConfig, topic};
use corelog_log::{LogConfig, TieredConfig, TimestampType};
use corelog_metadata::{MetadataDelta, MetadataImage, ResourceType};
use corelog_ring::runtime;
use std::rc::Rc;
use std::sync::Arc;

impl Shard {
    /// The broker's settings in force on this core.
    pub fn live(&self) -> Arc<LiveSettings> {
        self.live.borrow().clone()
    }

    /// Takes the broker's settings that changed with `image`; true where any did.
    pub(super) async fn take_settings(self: &Rc<Self>, image: &MetadataImage, delta: &MetadataDelta) -> bool {
        let node = self.shared.identity.node_id;
        let own = node.to_string();
        let changed =
            |(kind, name): (ResourceType, &str)| kind == ResourceType::Broker && (name.is_empty() || name == own);
        if !delta.changed_configs().any(changed) {
            return false;
        }
        let before = self.live();
        self.settle(image);
        if self.index == CONTROLLER {
            configure_tls(self, &self.live());
            self.limit_connections().await;
        }
        if before.log_dirs.cordoned != self.live().log_dirs.cordoned {
            cordon_log_dirs(self);
        }
        // The balancer writes up to once a second, which must not reconfigure every log.
        let after = self.live();
        before.set_for(false) != after.set_for(false)
            || !is_change_by_balancer(before.set_for(true), after.set_for(true))
    }

    /// Puts the broker's settings in force as `image` has them.
    pub(super) fn settle(&self, image: &MetadataImage) {
        let (own, all) = image.broker_configs(self.shared.identity.node_id);
        let live = LiveSettings::new(&self.shared.config, &own, &all);
        if self.index == CONTROLLER && live.capped != self.live.borrow().capped {
            live.capped.iter().for_each(|told| tracing::warn!("{told}"));
        }
        *self.live.borrow_mut() = Arc::new(live);
        self.described_broker.take();
    }

    /// Takes the flush mode in force, and the racks of `image`. True if either has changed.
    pub(super) fn take_sync_rule(&self, image: &MetadataImage) -> bool {
        let rule = SyncRule::of_image(self.shared.identity.node_id, self.live.borrow().flush_mode, image);
        self.maintenance.flusher.set_sync_rule(rule)
    }

    /// Lets in as many connections as the settings say now.
    pub(super) async fn limit_connections(&self) {
        let (config, limits) = (&self.shared.config, &self.shared.connection_limits);
        let wanted = self.live().connection_limits(&config.listeners).unwrap_or_else(|why| {
            tracing::warn!(error = %why, "ignoring invalid dynamic connection limits");
            config.connection_limits.clone()
        });
        if wanted != limits.settings() {
            limits.set(runtime::blocking(move || Bounds::of(wanted)).await);
        }
    }

    /// A topic's settings: its own over the broker's in force.
    pub fn topic_config(&self, image: &MetadataImage, name: &str) -> TopicConfig {
        let mut config = topic::resolve(image.topic_overrides(name), &self.live.borrow().topic_defaults);
        // Replicas delete their segments on the word of the first topic, and stored records name the schema ids of the second.
        if [REMOTE_LOG_METADATA_TOPIC, SCHEMAS_TOPIC].contains(&name) || follows_flushed_topics(image, name) {
            config.flush_messages = 1;
        }
        config.remote_storage_enable &= !is_internal(name) && name != REMOTE_LOG_METADATA_TOPIC;
        config
    }

    /// The part of them that a log acts on. Logs that are opened one after the other mostly have the same, and share it.
    pub(super) fn log_config(&self, topic: &TopicConfig) -> Arc<LogConfig> {
        let config = LogConfig {
            segment_bytes: topic.segment_bytes.unsigned_abs(),
            // A compacted log closes its segments in time for max.compaction.lag.ms.
            segment_ms: match topic.max_compaction_lag_ms {
                lag if topic.cleanup_compact && lag > 0 => topic.segment_ms.min(lag),
                _ => topic.segment_ms,
            },
            segment_jitter_ms: topic.segment_jitter_ms,
            jitter_seed: if topic.segment_jitter_ms > 0 { self.random_u64() } else { 0 },
            segment_index_bytes: topic.segment_index_bytes.unsigned_abs(),
            index_interval_bytes: topic.index_interval_bytes.unsigned_abs(),
            max_message_bytes: topic.max_message_bytes.unsigned_abs(),
            max_decompressed_message_bytes: topic.max_decompressed_message_bytes,
            timestamp_type: match topic.message_timestamp_type {
                topic::TimestampType::CreateTime => TimestampType::CreateTime,
                topic::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
            timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
            delete: topic.cleanup_delete,
            compact: topic.cleanup_compact,
            retention_ms: topic.retention_ms,
            retention_bytes: topic.retention_bytes,
            tiered: None,
            min_compaction_lag_ms: topic.min_compaction_lag_ms,
            max_compaction_lag_ms: topic.max_compaction_lag_ms,
            min_cleanable_dirty_ratio: topic.min_cleanable_dirty_ratio,
            delete_retention_ms: topic.delete_retention_ms,
            file_delete_delay_ms: topic.file_delete_delay_ms,
            flush_messages: topic.flush_messages,
            flush_ms: topic.flush_ms,
            // A standalone node commits all that recovery keeps. A member starts from its checkpoint of the high watermark.
            flushes_recovered: !self.is_member() && self.live.borrow().flush_mode != FlushMode::Never,
            compression: topic.compression,
            compression_gzip_level: topic.compression_gzip_level,
            compression_lz4_level: topic.compression_lz4_level,
            compression_zstd_level: topic.compression_zstd_level,
            trust_compressed: self.shared.config.trust_compressed,
            schema_validation: topic.schema_validation.map(|strategy| strategy.is_some()),
            min_insync_replicas: topic.min_insync_replicas,
            has_default_min_isr: topic.has_default_min_isr,
            producer_id_expiration_ms: self.live.borrow().settings.number("producer.id.expiration.ms"),
            producer_budget: self.shared.state_budget.of(StateKind::Producers).clone(),
        };
        let config = if topic.remote_storage_enable { with_tiering(config, topic) } else { config };
        let mut last = self.last_log_config.borrow_mut();
        if **last != config {
            *last = Arc::new(config);
        }
        last.clone()
    }
}

/// A tiered log is never compacted, even if the broker's default has become `compact` since.
fn with_tiering(config: LogConfig, topic: &TopicConfig) -> LogConfig {
    let total = |limit| if topic.cleanup_delete { limit } else { -1 };
    let (retention_ms, retention_bytes) = (total(topic.retention_ms), total(topic.retention_bytes));
    let tiered = Some(TieredConfig {
        copies: !topic.remote_copy_disable,
        copy_lag_ms: topic.remote_copy_lag_ms,
        copy_lag_bytes: topic.remote_copy_lag_bytes,
        retention_ms,
        retention_bytes,
    });
    let config = LogConfig { tiered, compact: false, ..config };
    if topic.remote_copy_disable {
        return config;
    }
    LogConfig {
        delete: true,
        retention_ms: topic.local_retention_ms,
        retention_bytes: topic.local_retention_bytes,
        ..config
    }
}

const FLUSH_MESSAGES: &str = "flush.messages";

/// These are flushed as soon as any topic is. A transaction whose records survive a power cut would never end without its
/// coordinator's state, and would be repeated without its offsets.
pub(super) const TRANSACTION_TOPICS: [&str; 2] = [TRANSACTION_STATE_TOPIC, GROUP_METADATA_TOPIC];

fn follows_flushed_topics(image: &MetadataImage, topic: &str) -> bool {
    TRANSACTION_TOPICS.contains(&topic)
        && image.config_value(ResourceType::Topic, topic, FLUSH_MESSAGES).is_none()
        && image.configured(ResourceType::Topic).any(|name| flushes_transactions(image, name))
}

/// Whether `topic` can be part of a transaction, and has its own `flush.messages=1`.
pub(super) fn flushes_transactions(image: &MetadataImage, topic: &str) -> bool {
    let value = image.config_value(ResourceType::Topic, topic, FLUSH_MESSAGES);
    value.is_some_and(|value| value.trim().parse() == Ok(1)) && Service::of_topic(topic).is_none()
}
