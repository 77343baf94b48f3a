//! AWS credentials from a file that is rewritten when they rotate.

use super::client::is_header_value;
use crate::executor::lock;
use corelog_base::Instant;
use corelog_ring::clock;
use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const REREAD_AFTER: Duration = Duration::from_secs(1);
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone)]
struct Source {
    path: PathBuf,
    /// The section of AWS's shared credentials file. Without one, the file has the plugin's keys.
    profile: Option<String>,
}

pub(super) struct CredentialsFile {
    source: Source,
    /// The last valid content, and when the file was last read.
    current: Mutex<(Arc<AwsCredential>, Instant)>,
}

impl CredentialsFile {
    pub(super) fn properties(path: PathBuf) -> Result<Self, String> {
        Self::open(Source { path, profile: None })
    }

    /// The keys of `AWS_PROFILE` in `~/.aws/credentials`, if there are any.
    pub fn profile() -> Option<Self> {
        let in_home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".aws/credentials"));
        let path = std::env::var_os("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(in_home)?;
        let profile = std::env::var("AWS_PROFILE").unwrap_or_else(|_| "default".into());
        Self::open(Source { path, profile: Some(profile) }).ok()
    }

    fn open(source: Source) -> Result<Self, String> {
        Ok(Self { current: Mutex::new((Arc::new(source.read()?), clock::mono())), source })
    }

    /// A file that is missing or half written leaves the last credentials in use.
    async fn credential(&self) -> Arc<AwsCredential> {
        let is_due = {
            let (mut current, now) = (lock(&self.current), clock::mono());
            let is_due = now.since(current.1) >= REREAD_AFTER;
            if is_due {
                current.1 = now;
            }
            is_due
        };
        let source = self.source.clone();
        if is_due && let Ok(Ok(credential)) = tokio::task::spawn_blocking(move || source.read()).await {
            lock(&self.current).0 = Arc::new(credential);
        }
        lock(&self.current).0.clone()
    }
}

impl Source {
    fn read(&self) -> Result<AwsCredential, String> {
        let bytes = corelog_ring::fs::read_regular(&self.path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
        let values = match &self.profile {
            Some(profile) => section(&corelog_base::file_text::decode(&bytes).map_err(|e| e.to_string())?, profile),
            None => corelog_config::properties::parse(&bytes).map_err(|_| "it is not a properties file in UTF-8")?,
        };
        let value = |name: &str| {
            let (_, value) = values.iter().find(|(key, _)| key.replace('_', ".").ends_with(name))?;
            Some(value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let (Some(key_id), Some(secret_key)) = (value("aws.access.key.id"), value("aws.secret.access.key")) else {
            return Err("it lacks aws.access.key.id or aws.secret.access.key".into());
        };
        let token = value("aws.session.token");
        if !is_header_value(&key_id) || !token.as_deref().is_none_or(is_header_value) {
            return Err("its key id or session token has an invalid character".into());
        }
        Ok(AwsCredential { key_id, secret_key, token })
    }
}

/// The values under `[name]`.
fn section(text: &str, name: &str) -> BTreeMap<String, String> {
    let head = format!("[{name}]");
    let lines = text.lines().map(str::trim).skip_while(|line| *line != head).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('[')).filter(|line| !line.starts_with(['#', ';']));
    lines.filter_map(|line| line.split_once('=')).map(|(key, value)| (key.trim().into(), value.into())).collect()
}

impl std::fmt::Debug for CredentialsFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CredentialsFile({})", self.source.path.display())
    }
}

impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    fn get_credential<'this: 'future, 'future>(
        &'this self,
    ) -> BoxFuture<'future, object_store::Result<Arc<AwsCredential>>> {
        Box::pin(async { Ok(self.credential().await) })
    }
}
