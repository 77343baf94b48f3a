//! The configuration: `corelog.remote.url`, and the keys of Aiven's plugin. Pure.

mod backend;
mod keys;

pub(crate) use backend::{AzureConfig, Backend, GcsConfig, KeyNames, S3Config, StoreConfig, is_host_label};

use corelog_config::{AIVEN_PLUGIN_CLASS, ConfigError, Settings};
use keys::Keys;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The one key that a new user needs.
pub const URL_KEY: &str = "corelog.remote.url";
const CLASS_KEY: &str = "remote.log.storage.manager.class.name";
const PREFIX_KEY: &str = "remote.log.storage.manager.impl.prefix";
pub(crate) const CUSTOM_METADATA_KEY: &str = "remote.log.metadata.custom.metadata.max.bytes";

const CHUNK_BYTES_DEFAULT: i64 = 4 << 20;
/// A compressed or encrypted chunk is downloaded whole, however little of it is read.
const CHUNK_BYTES_MAX: i64 = 16 << 20;

/// Keys of the plugin that tune its Java code, and need no warning. One that ends in a dot stands for all below it.
const WITHOUT_EFFECT: &[&str] = &[
    "fetch.chunk.cache.get.timeout.ms",
    "fetch.chunk.cache.path",
    "fetch.chunk.cache.thread.pool.size",
    "fetch.indexes.cache.",
    "fetch.manifest.cache.",
    "metrics.",
    "storage.overwrite.enabled",
    "storage.s3.legacy.md5.plugin.enabled",
];

/// Where and how segments are stored.
#[derive(Clone)]
pub struct StorageConfig {
    /// What the node should log at its start.
    pub warnings: Vec<String>,
    /// What the default cache and the uploads may take together.
    pub memory_bytes: usize,
    /// How many requests may be in progress, beside the parts of large uploads. Each takes a descriptor.
    pub descriptors: usize,
    pub(crate) store: StoreConfig,
    pub(crate) upload: UploadConfig,
    pub(crate) encryption: EncryptionConfig,
    pub(crate) cache: CacheConfig,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    Never,
    Always,
    /// Unless the segment's first batch is compressed.
    IfUncompressed,
}

/// The tags of the fields of CustomMetadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CustomField {
    RemoteSize = 0,
    ObjectPrefix = 1,
    ObjectKey = 2,
}

#[derive(Clone)]
pub(crate) struct UploadConfig {
    pub chunk_bytes: usize,
    pub compression: Compression,
    pub bytes_per_second: Option<i64>,
    /// Sorted.
    pub custom_fields: Vec<CustomField>,
    pub custom_metadata_bytes_max: usize,
}

#[derive(Clone)]
pub(crate) struct EncryptionConfig {
    /// The pair for new segments. Without one they are not encrypted.
    pub active: Option<String>,
    pub pairs: Vec<KeyPairFiles>,
    /// The full name of `encryption.key.pairs`.
    pub pairs_key: String,
}

#[derive(Clone)]
pub(crate) struct KeyPairFiles {
    pub id: String,
    pub public: PathBuf,
    pub private: PathBuf,
}

/// `None` leaves a size to the machine's memory.
#[derive(Clone)]
pub(crate) struct CacheConfig {
    pub bytes: Option<usize>,
    pub read_ahead_bytes: Option<usize>,
    pub retention: Duration,
}

impl StorageConfig {
    /// For a node on which tiered storage is on.
    pub fn from_settings(settings: &Settings) -> Result<Self, ConfigError> {
        Self::from_properties(&Self::properties_of(settings))
    }

    /// The keys of `settings` that [`Self::from_properties`] reads.
    pub fn properties_of(settings: &Settings) -> BTreeMap<String, String> {
        let known = [URL_KEY, CLASS_KEY, PREFIX_KEY, CUSTOM_METADATA_KEY].into_iter();
        let known = known.filter_map(|name| Some((name.to_owned(), settings.get(name)?.text.clone()?)));
        settings.unknown.clone().into_iter().chain(known).collect()
    }

    /// # Errors
    /// One sentence for each key that is wrong. None quotes a value.
    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let text = |name| properties.get(name).map(|value| value.trim()).filter(|value| !value.is_empty());
        let mut keys = Keys::new(text(PREFIX_KEY).unwrap_or("rsm.config."), properties);
        if text(CLASS_KEY).is_some_and(|class| class != AIVEN_PLUGIN_CLASS) {
            return Err(ConfigError::new(format!(
                "{CLASS_KEY} names a Java class, which corelog cannot load. It has the object format of \
                 {AIVEN_PLUGIN_CLASS} built in, and cannot read that of another plugin"
            )));
        }
        if keys.text("segment.format").is_some_and(|format| !format.eq_ignore_ascii_case("kafka")) {
            keys.refuse("segment.format", "must be kafka: Iceberg tables are not supported");
        }
        let custom_metadata_bytes_max = text(CUSTOM_METADATA_KEY).and_then(|text| text.parse().ok()).unwrap_or(128);
        let store = StoreConfig::read(text(URL_KEY), &mut keys);
        let upload = read_upload(&mut keys, custom_metadata_bytes_max);
        let (encryption, cache) = (read_encryption(&mut keys), read_cache(&mut keys));
        for key in keys.unread() {
            if !WITHOUT_EFFECT.iter().any(|known| key == *known || known.ends_with('.') && key.starts_with(known)) {
                keys.warn(key, "has no effect: it is unknown, or belongs to another kind of store");
            }
        }
        match store.filter(|_| keys.errors.is_empty()) {
            Some(store) => {
                let (memory_bytes, descriptors) = (usize::MAX, usize::MAX);
                Ok(Self { warnings: keys.warnings, memory_bytes, descriptors, store, upload, encryption, cache })
            }
            None => Err(ConfigError { sentences: keys.errors }),
        }
    }

    /// Such as `s3://bucket/prefix/`, for logs and the console.
    pub fn location(&self) -> String {
        self.store.location()
    }

    /// Whether both name the same bucket and prefix, apart from a slash at the end.
    pub fn is_same_location(&self, other: &Self) -> bool {
        let [one, other] = [self, other].map(|it| StoreConfig { mask_prefix: false, ..it.store.clone() }.location());
        one.trim_end_matches('/') == other.trim_end_matches('/')
    }
}

impl std::fmt::Debug for StorageConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StorageConfig({})", self.location())
    }
}

fn read_upload(keys: &mut Keys<'_>, custom_metadata_bytes_max: usize) -> UploadConfig {
    const FIELDS: &str = "custom.metadata.fields.include";
    let chunk_bytes = keys.number("chunk.size", 1..=(1 << 30) - 1).unwrap_or(CHUNK_BYTES_DEFAULT);
    if chunk_bytes > CHUNK_BYTES_MAX {
        keys.warn("chunk.size", &format!("is taken as {CHUNK_BYTES_MAX} for new segments"));
    }
    let compression = match (keys.flag("compression.enabled"), keys.flag("compression.heuristic.enabled")) {
        (Some(true), Some(true)) => Compression::IfUncompressed,
        (Some(true), _) => Compression::Always,
        (_, Some(true)) => {
            keys.refuse("compression.enabled", "must be true if the compression heuristic is enabled");
            Compression::Never
        }
        _ => Compression::Never,
    };
    let mut custom_fields = Vec::new();
    for name in keys.list(FIELDS) {
        match name.as_str() {
            "REMOTE_SIZE" => custom_fields.push(CustomField::RemoteSize),
            "OBJECT_PREFIX" => custom_fields.push(CustomField::ObjectPrefix),
            "OBJECT_KEY" => custom_fields.push(CustomField::ObjectKey),
            _ => keys.refuse(FIELDS, "may list only REMOTE_SIZE, OBJECT_PREFIX and OBJECT_KEY"),
        }
    }
    custom_fields.sort_unstable();
    custom_fields.dedup();
    UploadConfig {
        chunk_bytes: chunk_bytes.min(CHUNK_BYTES_MAX) as usize,
        compression,
        bytes_per_second: keys.number("upload.rate.limit.bytes.per.second", 1 << 20..=i64::MAX),
        custom_fields,
        custom_metadata_bytes_max,
    }
}

/// The pairs are read even if encryption is off, because older segments may need them.
fn read_encryption(keys: &mut Keys<'_>) -> EncryptionConfig {
    const PAIRS: &str = "encryption.key.pairs";
    const ACTIVE: &str = "encryption.key.pair.id";
    let is_enabled = keys.flag("encryption.enabled").unwrap_or(false);
    let active = keys.text(ACTIVE).filter(|_| is_enabled);
    let ids = keys.list(PAIRS);
    if is_enabled && !active.as_ref().is_some_and(|active| ids.contains(active)) {
        keys.refuse(ACTIVE, &format!("must be one of the ids in {}", keys.name(PAIRS)));
    }
    if ids.iter().any(|id| id.contains(':')) {
        keys.refuse(PAIRS, "must not have an id with a colon");
    }
    let pairs_key = keys.name(PAIRS);
    let files = |id: String| KeyPairFiles {
        public: keys.required(&format!("{PAIRS}.{id}.public.key.file")).into(),
        private: keys.required(&format!("{PAIRS}.{id}.private.key.file")).into(),
        id,
    };
    EncryptionConfig { active, pairs: ids.into_iter().map(files).collect(), pairs_key }
}

fn read_cache(keys: &mut Keys<'_>) -> CacheConfig {
    const CLASS: &str = "fetch.chunk.cache.class";
    let is_on_disk = keys.text(CLASS).is_some_and(|class| class.ends_with(".DiskChunkCache"));
    if is_on_disk {
        keys.warn(CLASS, "asks for a cache on disk. corelog caches in memory, and does not apply the configured size");
    }
    let bytes = keys.number("fetch.chunk.cache.size", -1..=i64::MAX).filter(|bytes| *bytes > 0 && !is_on_disk);
    let retention_ms = keys.number("fetch.chunk.cache.retention.ms", -1..=i64::MAX).unwrap_or(600_000);
    CacheConfig {
        bytes: bytes.map(|bytes| bytes as usize),
        read_ahead_bytes: keys.number("fetch.chunk.cache.prefetch.max.size", 0..=i32::MAX.into()).map(|n| n as usize),
        retention: u64::try_from(retention_ms).map_or(Duration::MAX, Duration::from_millis),
    }
}
