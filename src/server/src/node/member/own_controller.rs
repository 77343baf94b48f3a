//! The broker of a combined node has its metadata from its own controller, or from the other voters while that one's disk hangs or is full.

use super::Member;
use crate::node::controller::QuorumEvent;
use crate::shard::Ending;
use corelog_cluster::peer::{Connection, Node};
use corelog_cluster::raft::{QuorumHost, follow_in_memory};
use corelog_metadata::MetadataImage;
use corelog_ring::mailbox::Receiver;
use corelog_ring::runtime::{self, Task};
use futures_lite::future::or;
use std::rc::Rc;

/// Also stops the controller when the broker closes.
pub async fn follow(member: Rc<Member>, events: Receiver<QuorumEvent>) {
    let stop_controller = async {
        member.until_closing().await;
        if let Some(controller) = &member.shard.shared.controller {
            let _ = controller.send(Box::new(|shard| shard.end(Ending::Asked)));
        }
        std::future::pending().await
    };
    or(take_events(&member, events), stop_controller).await;
}

async fn take_events(member: &Rc<Member>, mut events: Receiver<QuorumEvent>) {
    let (mut in_memory, mut own_leader): (Option<Task<()>>, _) = (None, Err(String::new()));
    while let Some(event) = events.recv().await {
        match event {
            QuorumEvent::Leader(leader) => {
                own_leader = leader;
                if !member.follows_other_voters.get() {
                    member.leader_changed(own_leader.as_ref().map_err(String::as_str));
                }
            }
            QuorumEvent::Committed(image) => commit_if_newer(member, &image),
            QuorumEvent::Disk(disk, voters) => {
                member.voter_disk.set(disk);
                if let Some(task) = in_memory.take() {
                    task.cancel().await;
                    member.follows_other_voters.set(false);
                    member.leader_changed(own_leader.as_ref().map_err(String::as_str));
                }
                in_memory = (!voters.is_empty()).then(|| runtime::spawn(OtherVoters(member.clone()).follow(voters)));
                member.direct_heartbeats();
            }
            QuorumEvent::Stopped(Err(why)) => return member.shard.end(Ending::Failed(why)),
            QuorumEvent::Stopped(Ok(())) => return,
        }
    }
}

/// A voter whose disk is back is behind its broker.
fn commit_if_newer(member: &Member, image: &MetadataImage) {
    if member.committed.borrow().as_ref().is_none_or(|known| known.offset() < image.offset()) {
        member.committed(image);
    }
}

struct OtherVoters(Rc<Member>);

impl OtherVoters {
    async fn follow(self, voters: Vec<Node>) {
        let Some(image) = self.0.committed.borrow().as_deref().cloned() else { return };
        follow_in_memory(&self, self.0.observer_config(), image, &voters).await;
        self.leader_changed(Err("the disk of the metadata log has stalled"));
    }
}

impl QuorumHost for OtherVoters {
    fn connection(&self, controller: Node) -> Connection {
        self.0.connection(controller)
    }

    fn leader_changed(&self, leader: Result<&Node, &str>) {
        self.0.follows_other_voters.set(leader.is_ok());
        self.0.leader_changed(leader);
    }

    fn committed(&self, image: &MetadataImage) {
        commit_if_newer(&self.0, image);
    }

    async fn until_closing(&self) {
        self.0.until_closing().await;
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}
