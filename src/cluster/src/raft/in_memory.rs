//! Follows the quorum without a disk, for the broker of a combined node whose own voter has stalled.
//!
//! Invariants: the fetches are anonymous, so no leader counts them for the voter. Only committed batches are applied, and none is kept.

use super::QuorumHost;
use super::observer::{Action, Observer, ObserverConfig};
use super::quorum::convert;
use super::replica::ReplicaKey;
use crate::peer::{Connection, Node, PeerError};
use corelog_base::Offset;
use corelog_metadata::MetadataImage;
use corelog_metadata::features::METADATA_VERSION_LATEST;
use corelog_metadata::image::Provenance;
use corelog_metadata::loader::Loader;
use corelog_metadata::store::{LogEnd, decode_batches};
use corelog_protocol::ApiKey;
use corelog_ring::runtime;
use std::time::Duration;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Before uncommitted batches are fetched again.
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

struct Follower {
    observer: Observer,
    loader: Loader,
    /// The end of the last applied batch.
    last: Provenance,
}

/// Tells `host` the leader, and the metadata after `image`. Returns once that would take a snapshot, or the logs differ.
pub async fn follow_in_memory(host: &impl QuorumHost, config: ObserverConfig, image: MetadataImage, voters: &[Node]) {
    let ReplicaKey { id: node_id, directory: directory_id } = ReplicaKey::ANONYMOUS;
    let last = image.provenance();
    let mut config = ObserverConfig { node_id, directory_id, ..config };
    config.member.controllers.retain(|it| voters.iter().any(|voter| it.id == Some(voter.id.0)));
    let mut follower = Follower { observer: Observer::new(config, last.epoch), loader: Loader::new(image), last };
    follower.observer.try_next(voters.iter().cloned());
    let (mut connection, mut told) = (host.connection(follower.observer.target().clone()), None);
    while follower.observer.fetch_snapshot().is_none() {
        if follower.observer.target() != connection.node() {
            connection = host.connection(follower.observer.target().clone());
        }
        match follower.fetch(&mut connection).await.unwrap_or_else(|error| Action::Retry(error.to_string())) {
            Action::Continue => {}
            Action::Compare(ours, records) => {
                let first = decode_batches(&records).next().and_then(Result::ok);
                if first.is_some_and(|batch| ours.contradicts(convert::last_batch(batch.end))) {
                    return;
                }
            }
            Action::Append { records, high_watermark } => {
                let before = follower.last.offset;
                let Some(()) = follower.apply(&records, high_watermark) else { return };
                if told.replace(connection.node().clone()).as_ref() != Some(connection.node()) {
                    host.leader_changed(Ok(connection.node()));
                }
                if follower.last.offset > before {
                    host.committed(follower.loader.image());
                } else {
                    runtime::sleep(COMMIT_POLL_INTERVAL).await;
                }
            }
            Action::Retry(why) => {
                told.take().inspect(|_| host.leader_changed(Err(&why)));
                follower.observer.try_next(voters.iter().cloned());
                runtime::sleep(RETRY_BACKOFF).await;
            }
            Action::Truncate(_) | Action::Install(..) | Action::WrongCluster => return,
        }
    }
}

impl Follower {
    async fn fetch(&mut self, connection: &mut Connection) -> Result<Action, PeerError> {
        let (observer, last) = (&mut self.observer, self.last);
        let timeout = observer.config().member.quorum_request_timeout;
        let version = connection.version(ApiKey::Fetch, timeout).await?;
        if observer.leader().is_none() {
            let request = observer.fetch_again(version, convert::last_batch(last));
            return Ok(observer.fetched_again(convert::last_batch(last), &connection.send(&request, timeout).await?));
        }
        let request = observer.fetch(version, LogEnd { offset: last.offset.plus(1), epoch: last.epoch }, false);
        Ok(observer.fetched(&connection.send(&request, timeout).await?))
    }

    /// `None` if the batches do not continue the image, or this release cannot read them.
    fn apply(&mut self, records: &[u8], high_watermark: Offset) -> Option<()> {
        for (index, batch) in decode_batches(records).enumerate() {
            // A response may end inside any batch but its first.
            let Ok(batch) = batch else { return (index > 0).then_some(()) };
            if batch.end.offset >= high_watermark {
                break;
            }
            let is_applied =
                batch.base == self.last.offset.plus(1) && self.loader.apply(&batch.records, batch.end).is_ok();
            if !is_applied || self.loader.image().metadata_version() > METADATA_VERSION_LATEST {
                return None;
            }
            self.last = batch.end;
        }
        Some(())
    }
}
