//! Whose segments these are. Only the owner uploads and deletes them; any other copy of the cluster only reads.
//!
//! Each cluster id has one small object, so unrelated clusters can share a prefix. Brokers [`check`] it, and a restore calls
//! [`take`]. The invariants:
//! - A generation never falls, and only `take` raises it.
//! - In one generation at most one incarnation of one cluster id is the owner.
//! - The key under an id changes only when an operator takes the store.

mod claim;
mod takeover;

pub use claim::{Claim, NotOwner, Standing, check, end_incarnation, examine, missing_keys};
pub use takeover::{Takeover, take};

use crate::catalog::{self, escaped};
use crate::error::{Result, StorageError};
use crate::manager::RemoteStorage;
use crate::store::Version;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const DIRECTORY: &str = "owner";
const FORMAT_VERSION: u32 = 1;
/// How often a conditional write is tried when others keep changing the object.
const ATTEMPTS_MAX: usize = 16;

/// The generation of a copy that was restored without the ownership.
pub const READ_ONLY: u32 = 0;
/// That of a cluster which has never been restored.
pub const FIRST_GENERATION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Owner {
    version: u32,
    /// The owning cluster. After a restore under another id it differs from the object's name.
    cluster_id: String,
    /// The id of the first cluster. Its restores have the same.
    origin: String,
    generation: u32,
    /// The id of `__remote_log_metadata`, which a start on empty disks changes. Unset until a restored broker has started,
    /// and after that topic's deletion.
    incarnation: Option<String>,
    /// Fingerprints by the id of the key pair.
    keys: BTreeMap<String, String>,
    check_interval_ms: u64,
    /// A restore raises `asked`, and an owner that runs sets `answered` to it.
    asked: u64,
    answered: u64,
}

/// The name of a cluster's object, for [`RemoteStorage::object_url`].
pub fn object(cluster_id: &str) -> String {
    format!("{DIRECTORY}/{}.json", escaped(cluster_id))
}

async fn read(storage: &RemoteStorage, name: &str) -> Result<Option<(Owner, Version)>> {
    #[derive(Deserialize)]
    struct Head {
        version: u32,
    }
    let Some((bytes, version)) = storage.get_object_with_version(name).await? else { return Ok(None) };
    let url = storage.object_url(name);
    let damaged = |_| StorageError::corrupt(format!("{url} is damaged: delete it while only the owning cluster runs"));
    match serde_json::from_slice::<Head>(&bytes).map_err(damaged)?.version {
        FORMAT_VERSION => Ok(Some((serde_json::from_slice(&bytes).map_err(damaged)?, version))),
        other => Err(StorageError::corrupt(format!("{url} has version {other}: use a newer corelog"))),
    }
}

/// Applies `change` to the object until a write of its result meets no other. `None` from it leaves the object as it is.
/// Returns what the store has then.
async fn update(
    storage: &RemoteStorage,
    name: &str,
    change: impl Fn(Option<&Owner>) -> Option<Owner>,
) -> Result<Option<Owner>> {
    for _ in 0..ATTEMPTS_MAX {
        let (current, version) = read(storage, name).await?.unzip();
        let Some(next) = change(current.as_ref()).filter(|next| Some(next) != current.as_ref()) else {
            return Ok(current);
        };
        // The next read decides, because a store may ignore the condition.
        storage.put_object_if(name, catalog::encode(&next), version).await?;
    }
    let message = format!("{} keeps changing, or the store does not keep it", storage.object_url(name));
    Err(StorageError::new(crate::error::ErrorKind::Unavailable, message))
}
