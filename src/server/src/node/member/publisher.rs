//! Hands committed metadata to the cores. A task of its own, so that slow opening of logs never hides a controller fail-over.

use super::{Member, registration, repairs};
use crate::shard::Ending;
use crate::shard::cluster::controller_connection;
use crate::shard::cluster::membership::BrokerState;
use corelog_cluster::peer::{Connection, Node};
use corelog_cluster::raft::QuorumHost;
use corelog_cluster::raft::VoterDisk;
use corelog_log_dirs::takeover;
use corelog_metadata::{MetadataDelta, MetadataImage};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

impl QuorumHost for Member {
    fn connection(&self, controller: Node) -> Connection {
        controller_connection(&self.shard.shared, controller, "raft")
    }

    fn leader_changed(&self, leader: Result<&Node, &str>) {
        let was_known =
            std::mem::replace(&mut self.facts().active_controller, leader.ok().map(|node| node.id)).is_some();
        self.no_leader.replace(leader.err().map(str::to_owned));
        if was_known || leader.is_ok() {
            self.shard.cluster.set_active_controller(&self.shard, leader.ok().cloned());
            if let Ok(node) = leader {
                self.last_controller.replace(Some(node.clone()));
            }
            self.direct_heartbeats();
        }
    }

    fn committed(&self, image: &MetadataImage) {
        self.blockage.follow(image, self.shard.shared.identity.node_id);
        self.committed.replace(Some(Arc::new(image.clone())));
        self.changed.notify();
    }

    fn set_stalled(&self, is_stalled: bool) {
        self.is_metadata_stalled.set(is_stalled);
    }

    fn take_leader_refusal(&self) -> bool {
        self.shard.shared.has_controller_refused.swap(false, Relaxed)
    }

    async fn until_closing(&self) {
        self.until(|| self.closing.get().then_some(())).await;
    }

    fn random(&self) -> u64 {
        self.shard.random_u64()
    }
}

/// Publishes the newest committed image, skipping those in between, until the broker shuts down.
pub async fn run(member: Rc<Member>) {
    let next = || {
        let facts = *member.facts();
        let newer = member.committed.borrow().clone().filter(|image| image.offset() > facts.applied_offset);
        if facts.state == BrokerState::ShuttingDown { Some(None) } else { newer.map(Some) }
    };
    while let Some(image) = member.until(next).await {
        if let Some(why) = member.replaced_in(&image) {
            // The leaderships in this image are the other process's.
            return member.shard.end(Ending::Failed(why));
        }
        if member.shard.image().acls().is_empty()
            && let Err(why) = takeover::check_acls(&member.shard.shared.config, &image)
        {
            member.shard.end(Ending::Failed(why.to_string()));
        }
        member.publish(image).await;
    }
}

impl Member {
    /// Tells the heartbeat thread where to send. With a stalled voter the broker keeps its session, so that it can stop
    /// acknowledging records before it is fenced.
    pub(super) fn direct_heartbeats(&self) {
        let is_of_use = self.facts().active_controller.is_some() || self.voter_disk.get() != VoterDisk::Healthy;
        // The thread ends before the observer.
        let _ = self.controller_changes.send(self.last_controller.borrow().clone().filter(|_| is_of_use));
    }

    /// Returns when all cores have applied `image`. One that adds only NoOp records does not reach them.
    pub(super) async fn publish(&self, image: Arc<MetadataImage>) {
        let before = self.shard.image();
        if !image.shares_content_with(&before) {
            let delta = Arc::new(MetadataDelta::between(&before, &image));
            self.shard.metadata_writer.publish(&self.shard, image.clone(), delta.clone()).await;
            self.follow_changes(&before, &image, &delta);
        }
        let mut facts = self.facts();
        (facts.applied_offset, facts.last_record_timestamp) = (image.offset(), image.provenance().timestamp);
        self.changed.notify();
    }

    fn follow_changes(&self, before: &MetadataImage, image: &MetadataImage, delta: &MetadataDelta) {
        let (membership, node) = (&self.shard.membership, self.shard.shared.identity.node_id);
        let online_dirs = |image: &MetadataImage| image.broker(node).map(|broker| broker.log_dirs.len());
        let has_lost_dir = online_dirs(image) < online_dirs(before);
        // A new metadata.version may be the first that records directories.
        let all = (delta.features_changed || has_lost_dir).then(|| MetadataDelta::all_of(image));
        let changed = all.as_ref().unwrap_or(delta).changed_partitions(image);
        membership.check_directories(changed.filter(|(_, _, p)| p.replicas.contains(&node)).map(|(id, ..)| id));
        repairs::follow_tiered_topics(&self.shard, image, delta);
        if delta.features_changed
            && registration::is_outdated(&self.shard.shared, image, self.crash_watch.is_restarting.get())
        {
            self.lifecycle.borrow_mut().amend();
        }
        // Another broker's controlled shutdown waits until this one has reported the offset.
        let is_leaving = |id| image.broker(id).is_some_and(|broker| broker.in_controlled_shutdown && !broker.fenced);
        if delta.brokers.iter().any(|id| *id == node || is_leaving(*id)) {
            membership.heartbeat_wanted.notify();
        }
        if self.facts().state == BrokerState::Running {
            match (self.is_unfenced_in(before), self.is_unfenced_in(image)) {
                (true, false) => {
                    tracing::warn!("the controller has fenced this broker; it leads no partitions until it is unfenced")
                }
                (false, true) => tracing::info!("the controller has unfenced this broker"),
                _ => {}
            }
        }
    }

    pub(super) fn is_unfenced_in(&self, image: &MetadataImage) -> bool {
        image.broker(self.shard.shared.identity.node_id).is_some_and(|broker| !broker.fenced)
    }

    /// Says so if another process has registered with this node id after this one.
    fn replaced_in(&self, image: &MetadataImage) -> Option<String> {
        let identity = &self.shard.shared.identity;
        let other = image.broker(identity.node_id).filter(|broker| broker.incarnation_id != identity.incarnation_id)?;
        let at = other.endpoints.first().map(|at| format!(" at {}:{}", at.host.escape_debug(), at.port));
        Some(format!("another broker{} has registered with node.id={}", at.unwrap_or_default(), identity.node_id))
    }
}
