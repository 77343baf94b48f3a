//! A follower whose next records the leader has only in the remote tier starts again after them (KIP-405).

use super::fetch_response::{follower_at, truncate_to_leader};
use crate::shard::Shard;
use crate::shard::remote::{PrefixRequest, find_prefix};
use corelog_log::Truncation;
use corelog_ring::runtime;
use std::rc::Rc;

/// Per core. The others get the same answer to their next fetch.
const RESTARTS_AT_ONCE_MAX: usize = 16;

/// In a task of its own: a slow store must not hold up the other partitions of the fetcher.
pub(super) fn start_restart(shard: &Rc<Shard>, request: PrefixRequest) {
    let mut restarting = shard.remote.restarting.borrow_mut();
    if restarting.len() >= RESTARTS_AT_ONCE_MAX || !restarting.insert(request.id) {
        return;
    }
    drop(restarting);
    let shard = shard.clone();
    runtime::spawn(async move {
        let (found, name) = (find_prefix(&shard, &request).await, &request.name);
        shard.remote.restarting.borrow_mut().remove(&request.id);
        // This broker may not know yet that the topic is tiered.
        let Some(partition) = follower_at(&shard, (request.id, request.position)).filter(|it| it.is_tiered()) else {
            return;
        };
        match found {
            Ok(prefix) => truncate_to_leader(&shard, partition, Truncation::StartAfter(Box::new(prefix))),
            Err(error) => tracing::warn!(
                topic = %name.topic, partition = %name, %error,
                "cannot start the replica after the records in the remote tier; retrying"
            ),
        }
    })
    .detach();
}
