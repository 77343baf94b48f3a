//! Which store holds the objects, and how to log in to it.

use super::URL_KEY;
use super::keys::Keys;
use corelog_ring::bulk;
use object_store::signer::Url;
use std::path::PathBuf;
use std::time::Duration;

const CLASS_KEY: &str = "storage.backend.class";
const CLASS_PACKAGE: &str = "io.aiven.kafka.tieredstorage.storage.";
/// S3 and Google Cloud Storage refuse smaller parts. With it, the largest segment has 410 of the 10,000 allowed.
const PART_BYTES_MIN: i64 = 5 << 20;
const PART_BYTES_DEFAULT: i64 = 25 << 20;
/// A part is held in memory.
const PART_BYTES_MAX: i64 = 128 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    S3,
    Gcs,
    Azure,
    Directory,
    Memory,
}

/// It holds secrets, so it has no `Debug`.
#[derive(Clone)]
pub(crate) enum Backend {
    S3(S3Config),
    Gcs(GcsConfig),
    Azure(AzureConfig),
    Directory(PathBuf),
    Memory,
}

#[derive(Clone)]
pub(crate) struct S3Config {
    pub region: Option<String>,
    pub path_style: Option<bool>,
    pub storage_class: Option<String>,
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
    pub session_token: Option<String>,
    pub credentials_file: Option<PathBuf>,
    pub anonymous: bool,
    pub check_certificate: bool,
    /// Unset, they are sent unless the store refuses them.
    pub store_checksums: Option<bool>,
}

#[derive(Clone)]
pub(crate) struct GcsConfig {
    pub credentials_json: Option<String>,
    pub credentials_path: Option<String>,
    pub anonymous: bool,
}

#[derive(Clone)]
pub(crate) struct AzureConfig {
    pub account: Option<String>,
    pub account_key: Option<String>,
    pub sas_token: Option<String>,
    pub connection_string: Option<String>,
}

/// The keys that an error tells the operator to check.
#[derive(Clone, Default)]
pub(crate) struct KeyNames {
    /// Usually `rsm.config.`.
    pub prefix: String,
    pub bucket: String,
    pub endpoint: String,
    pub credentials: String,
}

#[derive(Clone)]
pub(crate) struct StoreConfig {
    pub backend: Backend,
    pub bucket: String,
    pub endpoint: Option<String>,
    /// Stands before every object's name.
    pub key_prefix: String,
    pub mask_prefix: bool,
    pub part_bytes: usize,
    /// For a request with its retries.
    pub call_timeout: Option<Duration>,
    pub attempt_timeout: Option<Duration>,
    pub names: KeyNames,
}

impl StoreConfig {
    /// `None` after an error that leaves the kind of store unknown.
    pub(super) fn read(url: Option<&str>, keys: &mut Keys<'_>) -> Option<Self> {
        let (kind, from_url) = choose(url, keys)?;
        let bucket_key = match kind {
            Kind::S3 => "storage.s3.bucket.name",
            Kind::Gcs => "storage.gcs.bucket.name",
            Kind::Azure => "storage.azure.container.name",
            Kind::Directory | Kind::Memory => "storage.root",
        };
        let (bucket, url_prefix) = from_url.unwrap_or_else(|| (keys.required(bucket_key), String::new()));
        let bucket_name = if url.is_some() { URL_KEY.to_owned() } else { keys.name(bucket_key) };
        if kind != Kind::Directory && !is_host_label(&bucket) {
            keys.errors.push(format!("{bucket_name} has a bucket name with other characters than a-z, 0-9 and ._-"));
        }
        let mut config = Self {
            backend: Backend::Memory,
            key_prefix: key_prefix(url_prefix, keys),
            mask_prefix: keys.flag("key.prefix.mask").unwrap_or(false),
            bucket,
            endpoint: None,
            part_bytes: if kind == Kind::Directory { bulk::WRITE_BYTES } else { PART_BYTES_DEFAULT as usize },
            call_timeout: None,
            attempt_timeout: None,
            names: KeyNames {
                prefix: keys.prefix.to_owned(),
                endpoint: bucket_name.clone(),
                credentials: format!("the permissions of the directory in {bucket_name}"),
                bucket: bucket_name,
            },
        };
        config.backend = match kind {
            Kind::S3 => Backend::S3(config.read_s3(keys)),
            Kind::Gcs => Backend::Gcs(config.read_gcs(keys)),
            Kind::Azure => Backend::Azure(config.read_azure(keys)),
            Kind::Directory => Backend::Directory(PathBuf::from(&config.bucket)),
            Kind::Memory => Backend::Memory,
        };
        Some(config)
    }

    fn read_common(&mut self, endpoint_key: &str, part_key: &str, keys: &mut Keys<'_>) {
        self.endpoint = keys.text(endpoint_key);
        self.names.endpoint = keys.name(endpoint_key);
        let part_bytes = keys.number(part_key, 1..=i32::MAX.into()).unwrap_or(PART_BYTES_DEFAULT);
        self.part_bytes = part_bytes.clamp(PART_BYTES_MIN, PART_BYTES_MAX) as usize;
        if self.part_bytes as i64 != part_bytes {
            keys.warn(part_key, &format!("is taken as {}: parts have 5 to 128 MiB", self.part_bytes));
        }
    }

    fn read_s3(&mut self, keys: &mut Keys<'_>) -> S3Config {
        const ID: &str = "storage.aws.access.key.id";
        const SECRET: &str = "storage.aws.secret.access.key";
        const FILE: &str = "storage.aws.credentials.file";
        const PROVIDER: &str = "storage.aws.credentials.provider.class";
        self.read_common("storage.s3.endpoint.url", "storage.s3.multipart.upload.part.size", keys);
        let mut timeout = |key| keys.number(key, 1..=i64::MAX).map(|ms| Duration::from_millis(ms.min(1 << 32) as u64));
        self.call_timeout = timeout("storage.s3.api.call.timeout");
        self.attempt_timeout = timeout("storage.s3.api.call.attempt.timeout");
        let provider = keys.text(PROVIDER).unwrap_or_default();
        if !provider.is_empty() && !provider.starts_with("software.amazon.awssdk.") {
            keys.refuse(
                PROVIDER,
                "names a Java class, which corelog cannot load. Remove it to use AWS's default chain",
            );
        }
        let s3 = S3Config {
            region: keys.text("storage.s3.region"),
            path_style: keys.flag("storage.s3.path.style.access.enabled"),
            storage_class: keys.text("storage.s3.storage.class").filter(|class| class != "STANDARD"),
            access_key_id: keys.text(ID),
            secret_access_key: keys.text(SECRET),
            session_token: keys.text("storage.aws.session.token"),
            credentials_file: keys.text(FILE).map(PathBuf::from),
            anonymous: provider.ends_with(".AnonymousCredentialsProvider"),
            check_certificate: keys.flag("storage.aws.certificate.check.enabled").unwrap_or(true),
            store_checksums: keys.flag("storage.aws.checksum.check.enabled"),
        };
        if s3.access_key_id.is_some() != s3.secret_access_key.is_some() {
            keys.refuse(ID, &format!("and {} must be set together", keys.name(SECRET)));
        }
        let is_unreadable = |class: &str| matches!(class, "GLACIER" | "DEEP_ARCHIVE") || !is_host_label(class);
        if s3.storage_class.as_deref().is_some_and(is_unreadable) {
            keys.refuse("storage.s3.storage.class", "must be a class whose objects can be read without restoring them");
        }
        self.names.credentials = match (&s3.access_key_id, &s3.credentials_file) {
            (Some(_), _) => format!("{} and {}", keys.name(ID), keys.name(SECRET)),
            (None, Some(_)) => keys.name(FILE),
            (None, None) => format!("the machine's AWS role or AWS_* variables, or set {}", keys.name(ID)),
        };
        s3
    }

    fn read_gcs(&mut self, keys: &mut Keys<'_>) -> GcsConfig {
        const JSON: &str = "storage.gcs.credentials.json";
        const PATH: &str = "storage.gcs.credentials.path";
        self.read_common("storage.gcs.endpoint.url", "storage.gcs.resumable.upload.chunk.size", keys);
        let (credentials_json, credentials_path) = (keys.text(JSON), keys.text(PATH));
        self.names.credentials = match (&credentials_json, &credentials_path) {
            (Some(_), Some(_)) => {
                keys.refuse(JSON, &format!("and {} are both set. Remove one", keys.name(PATH)));
                String::new()
            }
            (Some(_), None) => keys.name(JSON),
            (None, Some(_)) => keys.name(PATH),
            (None, None) => format!("the machine's service account, or set {}", keys.name(PATH)),
        };
        let without_default = keys.flag("storage.gcs.credentials.default") == Some(false);
        let anonymous = without_default && credentials_json.is_none() && credentials_path.is_none();
        GcsConfig { credentials_json, credentials_path, anonymous }
    }

    fn read_azure(&mut self, keys: &mut Keys<'_>) -> AzureConfig {
        const SECRETS: [&str; 3] =
            ["storage.azure.connection.string", "storage.azure.account.key", "storage.azure.sas.token"];
        self.read_common("storage.azure.endpoint.url", "storage.azure.upload.block.size", keys);
        let secrets = SECRETS.map(|key| keys.text(key));
        self.names.credentials = match secrets.iter().position(Option::is_some) {
            Some(given) => keys.name(SECRETS[given]),
            None => format!("the machine's managed identity or AZURE_* variables, or set {}", keys.name(SECRETS[1])),
        };
        let [connection_string, account_key, sas_token] = secrets;
        AzureConfig { account: keys.text("storage.azure.account.name"), account_key, sas_token, connection_string }
    }

    /// Such as `s3://bucket/prefix/`.
    pub fn location(&self) -> String {
        let scheme = match self.backend {
            Backend::S3(_) => "s3",
            Backend::Gcs(_) => "gs",
            Backend::Azure(_) => "az",
            Backend::Directory(_) => "file",
            Backend::Memory => "memory",
        };
        let prefix = if self.mask_prefix { "<prefix>/" } else { &self.key_prefix };
        format!("{scheme}://{}/{prefix}", self.bucket.trim_end_matches('/'))
    }
}

/// Whether `name` can stand in a URL's host without escaping.
pub(crate) fn is_host_label(name: &str) -> bool {
    name.len() <= 255 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// The kind of store, with the URL's bucket and prefix if there is a URL.
fn choose(url: Option<&str>, keys: &mut Keys<'_>) -> Option<(Kind, Option<(String, String)>)> {
    let class_key = keys.name(CLASS_KEY);
    let chosen = match (url, keys.text(CLASS_KEY)) {
        (Some(_), Some(_)) => Err(format!("{URL_KEY} and {class_key} are both set. Remove one")),
        (None, None) => Err(format!("Tiered storage needs a store: set {URL_KEY}, such as s3://bucket/prefix")),
        (Some(url), None) => {
            parse_url(url).map(|(kind, bucket, prefix)| (kind, Some((bucket, prefix)))).ok_or(format!(
                "{URL_KEY} must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory, \
             without credentials or parameters"
            ))
        }
        (None, Some(class)) => match class.strip_prefix(CLASS_PACKAGE) {
            Some("s3.S3Storage") => Ok((Kind::S3, None)),
            Some("gcs.GcsStorage") => Ok((Kind::Gcs, None)),
            Some("azure.AzureBlobStorage") => Ok((Kind::Azure, None)),
            Some("filesystem.FileSystemStorage") => Ok((Kind::Directory, None)),
            _ => Err(format!(
                "{class_key} must be {CLASS_PACKAGE} followed by s3.S3Storage, gcs.GcsStorage, azure.AzureBlobStorage \
                 or filesystem.FileSystemStorage"
            )),
        },
    };
    chosen.map_err(|error| keys.errors.push(error)).ok()
}

fn parse_url(url: &str) -> Option<(Kind, String, String)> {
    let (scheme, rest) = url.split_once("://").filter(|_| !url.contains(['?', '#']))?;
    let kind = match scheme.to_ascii_lowercase().as_str() {
        "s3" | "s3a" => Kind::S3,
        "gs" | "gcs" => Kind::Gcs,
        "az" | "azure" => Kind::Azure,
        "memory" => Kind::Memory,
        "file" => {
            let directory = Url::parse(url).ok().filter(|_| rest.starts_with('/'))?.to_file_path().ok()?;
            return Some((Kind::Directory, directory.to_str()?.to_owned(), String::new()));
        }
        _ => return None,
    };
    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let path = path.trim_end_matches('/');
    let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
    (!bucket.is_empty() && !rest.contains('@')).then(|| (kind, bucket.to_owned(), prefix))
}

fn key_prefix(url_prefix: String, keys: &mut Keys<'_>) -> String {
    let (name, prefix) = match keys.text("key.prefix") {
        None => (URL_KEY.to_owned(), url_prefix),
        Some(prefix) => {
            if !url_prefix.is_empty() {
                keys.refuse("key.prefix", &format!("is set, and {URL_KEY} has a prefix too. Remove one"));
            }
            (keys.name("key.prefix"), prefix)
        }
    };
    // A key has at most 1,024 bytes, of which a segment's name takes up to 340.
    if prefix.starts_with('/') || prefix.len() > 680 || object_store::path::Path::parse(format!("{prefix}x")).is_err() {
        keys.errors.push(format!(
            "{name} has a prefix that begins with a slash, has an empty, . or .. part or a control character, or is \
             longer than 680 bytes"
        ));
    }
    prefix
}
