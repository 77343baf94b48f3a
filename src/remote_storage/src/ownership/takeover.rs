//! A restore makes its cluster the owner.

use super::{DIRECTORY, FIRST_GENERATION, FORMAT_VERSION, Owner, object, read, update};
use crate::error::{ErrorKind, Result, StorageError};
use crate::manager::RemoteStorage;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An owner gets two of its check intervals to answer, and so much more.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);
/// In case the object's interval is damaged.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(60);

/// Who takes the store from whom.
#[derive(Clone, Copy, Debug)]
pub struct Takeover<'a> {
    pub cluster_id: &'a str,
    /// The cluster that was restored. Without one, all that have used the prefix are replaced.
    pub source: Option<&'a str>,
    /// The cluster has several brokers, which all have to get the same generation.
    pub is_shared: bool,
    /// Leave the store to an owner that still runs.
    pub unless_running: bool,
}

/// The new generation. `None` if the owner has answered, and keeps the store.
pub async fn take(storage: &RemoteStorage, takeover: Takeover<'_>) -> Result<Option<u32>> {
    let (own_name, related) = (object(takeover.cluster_id), read_related(storage, takeover).await?);
    let started = related.iter().filter(|(name, it)| **name == object(&it.cluster_id) && it.incarnation.is_some());
    for (name, owner) in started.filter(|_| takeover.unless_running) {
        if is_running(storage, name, owner).await? {
            return Ok(None);
        }
    }
    let latest = related.values().max_by_key(|owner| owner.generation);
    let has_started = related.get(&own_name).is_some_and(|own| own.incarnation.is_some());
    let generation = match latest {
        // Another broker of the same restore was first.
        Some(latest) if takeover.is_shared && latest.cluster_id == takeover.cluster_id && !has_started => {
            latest.generation
        }
        _ => latest.map_or(FIRST_GENERATION, |latest| latest.generation).saturating_add(1),
    };
    // An operator's order also replaces a key that was recorded by mistake.
    let own_keys = storage.key_fingerprints().clone().into_iter().filter(|_| !takeover.unless_running);
    let next = Owner {
        version: FORMAT_VERSION,
        cluster_id: takeover.cluster_id.to_owned(),
        origin: latest.map_or(takeover.source.unwrap_or(takeover.cluster_id), |latest| &latest.origin).to_owned(),
        generation,
        incarnation: None,
        keys: related.values().flat_map(|owner| owner.keys.clone()).chain(own_keys).collect(),
        check_interval_ms: 0,
        asked: 0,
        answered: 0,
    };
    let others: BTreeSet<_> =
        related.keys().cloned().chain(takeover.source.map(object)).filter(|it| *it != own_name).collect();
    // The others lose the store before this cluster gets it.
    for name in others.iter().chain([&own_name]) {
        let raise = |current: Option<&Owner>| current.is_none_or(|it| it.generation < generation).then(|| next.clone());
        let stored = update(storage, name, raise).await?;
        if stored.is_none_or(|it| it.generation != generation || it.cluster_id != takeover.cluster_id) {
            let message = format!("Another restore has changed {} meanwhile", storage.object_url(name));
            return Err(StorageError::new(ErrorKind::Unavailable, message));
        }
    }
    Ok(Some(generation))
}

/// The objects of the source, of the clusters that it was restored from, and of their other restores.
async fn read_related(storage: &RemoteStorage, takeover: Takeover<'_>) -> Result<BTreeMap<String, Owner>> {
    let named: Vec<_> = takeover.source.into_iter().chain([takeover.cluster_id]).map(object).collect();
    let listed = storage.list_objects(DIRECTORY).await?.into_iter().filter(|name| name.ends_with(".json"));
    let mut all = BTreeMap::new();
    for name in listed {
        match read(storage, &name).await {
            // An unrelated cluster's damage does not matter.
            Err(error) if error.kind == ErrorKind::Corrupt && !named.contains(&name) => {}
            read => all.extend(read?.map(|(owner, _)| (name, owner))),
        }
    }
    let origins: BTreeSet<_> = named.iter().filter_map(|name| Some(all.get(name)?.origin.clone())).collect();
    all.retain(|_, owner| takeover.source.is_none() || origins.contains(&owner.origin));
    Ok(all)
}

async fn is_running(storage: &RemoteStorage, name: &str, owner: &Owner) -> Result<bool> {
    let asked = owner.asked.saturating_add(1);
    update(storage, name, |current| current.map(|it| Owner { asked: it.asked.max(asked), ..it.clone() })).await?;
    let wait = (Duration::from_millis(owner.check_interval_ms).saturating_mul(2) + ANSWER_MARGIN).min(ANSWER_WAIT_MAX);
    for _ in 0..wait.as_millis() / POLL_INTERVAL.as_millis() {
        storage.sleep(POLL_INTERVAL).await?;
        match read(storage, name).await? {
            Some((current, _)) if current.generation == owner.generation && current.answered < asked => {}
            current => return Ok(current.is_some_and(|(it, _)| it.generation == owner.generation)),
        }
    }
    Ok(false)
}
