//! An operator who moves logs between log directories, under a changing throttle.

use super::client::Client;
use super::reconfiguration::{ALL_BROKERS, set};
use super::{TOPIC, consumer};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::Node;
use crate::random::{one_in, pause, pick};
use crate::replica_log::LOG_DIRS;
use crate::wire::status;
use corelog::base::{ErrorCode, TopicPartition};
use corelog::log::format::names::{self, DirKind};
use corelog::metadata::store::METADATA_PARTITION_DIR;
use corelog::protocol::messages::alter_replica_log_dirs_request::*;
use corelog::ring::{fs, runtime};
use std::rc::Rc;

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const UNLIMITED: &str = "1000000000";

fn logs_in(node: &Node, dir: &str, wanted: DirKind) -> Vec<TopicPartition> {
    let entries = node.machine.with_disk(|| fs::read_dir(dir.as_ref())).unwrap_or_default();
    let logs = entries
        .iter()
        .filter(|it| it.is_dir && it.name != METADATA_PARTITION_DIR)
        .filter_map(|it| names::parse(&it.name));
    logs.filter(|(kind, _)| *kind == wanted).map(|(_, name)| name).collect()
}

async fn request(client: &mut Client, node: &Node, logs: &[TopicPartition], target: &str) -> Result<(), ErrorCode> {
    tracing::info!(
        "moving {:?} of broker {} to {target}",
        Vec::from_iter(logs.iter().map(ToString::to_string)),
        node.id
    );
    let topics =
        logs.iter().map(|log| AlterReplicaLogDirTopic { name: (&*log.topic).into(), partitions: vec![log.partition] });
    let request =
        AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: target.into(), topics: topics.collect() }] };
    client
        .send(node.id, &request)
        .await?
        .results
        .iter()
        .flat_map(|topic| &topic.partitions)
        .try_for_each(|it| status(it.error_code))
}

fn all_logs(node: &Node) -> Vec<TopicPartition> {
    LOG_DIRS.map(|dir| logs_in(node, dir, DirKind::Live)).concat()
}

/// Without the directories that an interrupted deletion has left on a standalone node: no request can move those.
fn known_logs(node: &Node) -> Vec<TopicPartition> {
    let mut logs = all_logs(node);
    let Some(image) = node.broker_shard().filter(|_| node.is_ready()).map(|shard| shard.image()) else { return logs };
    logs.retain(|log| image.topic_by_name(&log.topic).is_some_and(|topic| topic.partition(log.partition).is_some()));
    logs
}

pub async fn request_repeatedly(cluster: Rc<Cluster>) {
    let client = &mut Client::new(&cluster);
    while client.next_round(1000).await {
        if one_in(4) {
            let _ = set(client, ALL_BROKERS, &[(RATE, pick(&["1", "3000", UNLIMITED]))]).await;
        }
        let node = cluster.any_broker();
        let logs = Vec::from_iter(all_logs(node).into_iter().filter(|_| one_in(2)));
        let _ = request(client, node, &logs, pick(&LOG_DIRS)).await;
        for log in logs.iter().filter(|log| *log.topic == *TOPIC) {
            runtime::spawn(consumer::seek_rapidly(Client::new(&cluster), node.id, log.partition as usize)).detach();
        }
    }
}

/// After the faults, whatever they have left: one accepted request moves all logs, and no future log remains anywhere.
pub async fn empty_a_log_dir(cluster: &Rc<Cluster>) {
    let (client, node, [from, to]) =
        (&mut Client::new(cluster), cluster.any_broker(), pick(&[LOG_DIRS, [LOG_DIRS[1], LOG_DIRS[0]]]));
    let mut logs = known_logs(node);
    while request(client, node, &logs, to).await.is_err() {
        client.back_off().await;
        logs = known_logs(node);
    }
    let has_future = |node: &Node| LOG_DIRS.iter().any(|dir| !logs_in(node, dir, DirKind::Future).is_empty());
    while logs_in(node, from, DirKind::Live).iter().any(|log| logs.contains(log))
        || cluster.brokers().iter().any(has_future)
    {
        let _ = set(client, ALL_BROKERS, &[(RATE, UNLIMITED)]).await;
        pause(300..400).await;
    }
    count("log dirs emptied by moves");
}
