//! Elections and reassignments, asked for through any broker. Under faults any of them may fail, or take effect late.

use super::client::Client;
use crate::cluster::Cluster;
use crate::random::{one_in, sample};
use corelog::base::BrokerId;
use corelog::metadata::PartitionRegistration;
use corelog::protocol::messages::ElectLeadersRequest;
use corelog::protocol::messages::alter_partition_reassignments_request::*;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    Preferred = 0,
    Unclean = 1,
}

enum Move {
    To(Vec<BrokerId>),
    Cancel,
}

pub async fn elect_all(cluster: &Rc<Cluster>, election: Election) {
    cluster.metadata().allows_unclean_elections |= election == Election::Unclean;
    let request = ElectLeadersRequest { election_type: election as i8, topic_partitions: None, ..Default::default() };
    let _ = Client::new(cluster).send_to_any(&request).await;
}

/// Reorders the replicas of all partitions and elects the preferred ones.
pub async fn shuffle_leaders(cluster: Rc<Cluster>) {
    let shuffled = |state: &PartitionRegistration| Move::To(sample(state.replicas.clone(), state.replicas.len()));
    reassign(&cluster, |state| (!state.is_reassigning()).then(|| shuffled(state))).await;
}

/// Reassigns about half of the partitions, or cancels their reassignment. Without a spare broker only the preferred
/// leader changes.
pub async fn reassign_some(cluster: &Rc<Cluster>) {
    let anywhere = || Move::To(sample(cluster.brokers().iter().map(|broker| broker.id).collect(), 3));
    let choose =
        |state: &PartitionRegistration| if state.is_reassigning() && !one_in(3) { Move::Cancel } else { anywhere() };
    reassign(cluster, |state| one_in(2).then(|| choose(state))).await;
}

/// Reassigns the first partition of the main topic.
pub async fn assign(cluster: &Rc<Cluster>, replicas: &[BrokerId]) {
    let replicas = Some(replicas.iter().map(|id| id.0).collect());
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas }];
    let topics = vec![ReassignableTopic { name: super::TOPIC.into(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    Client::new(cluster).retry(async |client| client.send_to_any(&request).await).await.expect("a reassignment");
}

async fn reassign(cluster: &Rc<Cluster>, choose: impl Fn(&PartitionRegistration) -> Option<Move>) {
    let image = cluster.metadata().image().clone();
    let topics = image.topics().map(|topic| {
        let partitions = topic.partitions.iter().filter_map(|(index, state)| {
            let replicas = match choose(state)? {
                Move::To(replicas) => Some(replicas.iter().map(|id| id.0).collect()),
                Move::Cancel => None,
            };
            Some(ReassignablePartition { partition_index: *index, replicas })
        });
        ReassignableTopic { name: (&*topic.name).into(), partitions: partitions.collect() }
    });
    let request = AlterPartitionReassignmentsRequest { topics: topics.collect(), ..Default::default() };
    if Client::new(cluster).send_to_any(&request).await.is_ok() {
        elect_all(cluster, Election::Preferred).await;
    }
}
