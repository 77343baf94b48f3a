//! Credentials from a file that is rewritten when they rotate.

use crate::executor::lock;
use corelog_base::Instant;
use corelog_ring::{clock, fs};
use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const REREAD_AFTER: Duration = Duration::from_secs(1);
const FILE_BYTES_MAX: u64 = 1 << 20;

type Reader<T> = Arc<dyn Fn() -> Result<T, String> + Send + Sync>;

pub(super) struct CredentialsFile<T> {
    read: Reader<T>,
    /// The last valid content, and when the file was last read.
    current: Mutex<(Arc<T>, Instant)>,
}

impl<T: Send + 'static> CredentialsFile<T> {
    /// Blocking. The error of `parse` must not quote the file.
    pub(super) fn open(
        path: PathBuf,
        parse: impl Fn(&[u8]) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let read = move || parse(&fs::read_regular(&path, FILE_BYTES_MAX).map_err(|error| error.to_string())?);
        Ok(Self { current: Mutex::new((Arc::new(read()?), clock::mono())), read: Arc::new(read) })
    }

    /// A file that is missing or half written leaves the last credentials in use.
    async fn credential(&self) -> Arc<T> {
        let is_due = {
            let (mut current, now) = (lock(&self.current), clock::mono());
            let is_due = now.since(current.1) >= REREAD_AFTER;
            if is_due {
                current.1 = now;
            }
            is_due
        };
        let read = self.read.clone();
        if is_due && let Ok(Ok(credential)) = tokio::task::spawn_blocking(move || read()).await {
            lock(&self.current).0 = Arc::new(credential);
        }
        lock(&self.current).0.clone()
    }
}

impl<T> std::fmt::Debug for CredentialsFile<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CredentialsFile")
    }
}

impl<T: Send + Sync + 'static> CredentialProvider for CredentialsFile<T> {
    type Credential = T;

    fn get_credential<'this: 'future, 'future>(&'this self) -> BoxFuture<'future, object_store::Result<Arc<T>>> {
        Box::pin(async { Ok(self.credential().await) })
    }
}
