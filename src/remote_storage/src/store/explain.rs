//! Turns the library's errors into sentences that name the key to check, and hold no secret.

use super::Action;
use crate::config::{Backend, KeyNames, StoreConfig};
use crate::error::{ErrorKind, StorageError};
use std::error::Error;
use std::time::Duration;

const CAUSE_CHARS_MAX: usize = 200;
/// The text of a failure to get credentials has one of these.
const CREDENTIAL_SOURCES: &[&str] = &[
    "169.254.",
    "/latest/api/token",
    "//sts.",
    "metadata.google",
    "oauth2",
    "token request",
    "token file",
    "credential",
];

pub(super) struct Explainer {
    location: String,
    bucket: String,
    key_prefix: String,
    names: KeyNames,
    secrets: Vec<String>,
}

impl Explainer {
    pub fn new(config: &StoreConfig) -> Self {
        let mut secrets = match config.backend.clone() {
            Backend::S3(s3) => vec![s3.access_key_id, s3.secret_access_key, s3.session_token],
            Backend::Azure(azure) => vec![azure.account_key, azure.sas_token],
            Backend::Gcs(_) | Backend::Directory(_) | Backend::Memory => Vec::new(),
        };
        secrets.push(config.mask_prefix.then(|| config.key_prefix.trim_end_matches('/').to_owned()));
        Self {
            location: config.location(),
            bucket: config.bucket.clone(),
            key_prefix: config.key_prefix.clone(),
            names: config.names.clone(),
            secrets: secrets.into_iter().flatten().filter(|secret| !secret.is_empty()).collect(),
        }
    }

    /// A key under another prefix, which may be masked too, is shown by its last part.
    pub fn url(&self, key: &str) -> String {
        match key.strip_prefix(&self.key_prefix) {
            Some(name) => format!("{}{name}", self.location),
            None if self.key_prefix.starts_with(key) => self.location.clone(),
            None => format!("{} in {}", key.rsplit('/').next().unwrap_or_default(), self.bucket),
        }
    }

    pub fn timed_out(&self, action: Action, key: &str, timeout: Duration) -> StorageError {
        let advice = format!("Check the store, the network and {}", self.names.endpoint);
        self.error(ErrorKind::Unavailable, action, key, &format!("no answer within {timeout:?}"), &advice)
    }

    pub fn explain(&self, action: Action, key: &str, error: &object_store::Error) -> StorageError {
        use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
        let KeyNames { prefix, bucket, endpoint, credentials } = &self.names;
        // The names of buckets and topics must not decide the kind.
        let without_names =
            |text: String| text.replace(if key.is_empty() { "\0" } else { key }, "").replace(&self.bucket, "");
        let text = without_names(error.to_string()).to_ascii_lowercase();
        let cause = self.cause(error);
        let has = |words: &[&str]| words.iter().any(|word| cause.contains(word));
        let (kind, advice) =
            if has(&["NoSuchBucket", "ContainerNotFound", "InvalidBucketName", "container does not exist"]) {
                (ErrorKind::Misconfigured, format!("The bucket does not exist: create it, or correct {bucket}"))
            } else if has(&["configured region", "AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion"])
            {
                (ErrorKind::Misconfigured, format!("Set {prefix}storage.s3.region to the bucket's region"))
            } else if has(&["BadDigest", "Md5Mismatch", "SHA256Mismatch"]) {
                (ErrorKind::Unavailable, "The bytes were changed on their way: check the network".to_owned())
            } else if has(&["400 "]) && text.contains("object lock") {
                let key = format!("{prefix}storage.aws.checksum.check.enabled");
                (ErrorKind::Misconfigured, format!("Object Lock demands a checksum: do not set {key} to false"))
            } else if has(&["BlobImmutableDueTo"]) {
                (ErrorKind::Misconfigured, "An immutability policy or a legal hold protects the object".to_owned())
            } else if has(&["No space left", "uota exceeded", "QuotaExceeded", "StorageFull", "507 Insufficient"]) {
                (ErrorKind::Full, "Make room in the store, or lower the topics' retention".to_owned())
            } else if has(&["RequestTimeTooSkewed"]) {
                (ErrorKind::Misconfigured, "Correct this machine's clock".to_owned())
            } else if matches!(error, PermissionDenied { .. } | Unauthenticated { .. })
                || has(&["401 ", "403 ", "ExpiredToken", "InvalidToken", "Permission denied"])
            {
                (ErrorKind::Misconfigured, format!("Access was refused: check {credentials}"))
            } else if CREDENTIAL_SOURCES
                .iter()
                .any(|source| text.split('<').next().is_some_and(|it| it.contains(source)))
            {
                (ErrorKind::Misconfigured, format!("No credentials could be obtained: check {credentials}"))
            } else if matches!(error, NotFound { .. }) && matches!(action, Action::Read | Action::Delete) {
                (
                    ErrorKind::NotFound,
                    format!("The object does not exist: check {bucket} and the bucket's lifecycle rules"),
                )
            } else if has(&["404 "]) {
                (ErrorKind::Misconfigured, format!("Check {bucket} and {endpoint}"))
            } else if has(&["certificate"]) {
                (
                    ErrorKind::Misconfigured,
                    format!("Check {endpoint}, or name the store's CA certificate in SSL_CERT_FILE"),
                )
            } else if has(&["416 ", "Wanted range starting"]) {
                (ErrorKind::Corrupt, "The object is shorter than it was written".to_owned())
            } else if has(&["429 ", "SlowDown", "ServerBusy"]) {
                (ErrorKind::Unavailable, "The store is throttling requests".to_owned())
            } else {
                (ErrorKind::Unavailable, format!("Check the store, the network and {endpoint}"))
            };
        self.error(kind, action, key, &cause, &advice)
    }

    fn error(&self, kind: ErrorKind, action: Action, key: &str, cause: &str, advice: &str) -> StorageError {
        let verb = match action {
            Action::Read => "read",
            Action::Write | Action::WriteLarge => "write",
            Action::Delete => "delete",
            Action::List => "list",
        };
        StorageError::new(kind, format!("Cannot {verb} {}: {cause}. {advice}", self.url(key)))
    }

    /// The innermost error. Of a response it keeps only status and code: the body may echo the signed request.
    pub fn cause(&self, error: &(dyn Error + 'static)) -> String {
        let innermost = std::iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error);
        let text = innermost.to_string();
        let mut cause = match text.split_once("status code: ") {
            Some((_, response)) => {
                let status = response.split(':').next().unwrap_or_default();
                format!("{status} {}", xml_values(response, "Code").next().unwrap_or_default())
            }
            None => {
                let head = text.split('<').next().unwrap_or_default();
                format!("{head} {}", xml_values(&text, "Code").next().unwrap_or_default())
            }
        };
        for secret in &self.secrets {
            cause = cause.replace(secret, "[hidden]");
        }
        // The parameters of a URL may be a signature.
        let words: Vec<&str> = cause.split_whitespace().filter_map(|word| word.split('?').next()).collect();
        words.join(" ").chars().filter(|c| !c.is_control()).take(CAUSE_CHARS_MAX).collect()
    }
}

/// The text of each element `<name>`, still escaped.
pub(super) fn xml_values<'a>(xml: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    xml.split('<').filter_map(move |element| element.strip_prefix(name)?.strip_prefix('>'))
}
