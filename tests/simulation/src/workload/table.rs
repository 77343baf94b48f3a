//! A compacted topic. Keys are put, overwritten and deleted, also in transactions that stay open over several segments.

use super::client::Client;
use super::keyed::{Writer, choose_changes, is_durable};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::model::{State, Table, stored_records};
use crate::node::Node;
use crate::random::{one_in, pick};
use corelog::base::ErrorCode;
use std::rc::Rc;

pub const TOPIC: &str = "table";
pub const PARTITION_NAME: &str = "table-0";

pub async fn create(cluster: &Rc<Cluster>) {
    let delete_retention_ms = pick(&[300, 300, 2000]);
    cluster.model(TOPIC).delete_retention_ms = Some(delete_retention_ms);
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "400"),
        ("delete.retention.ms", &delete_retention_ms.to_string()),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    super::create(cluster, TOPIC, 1, &configs).await;
}

pub async fn write(mut client: Client) {
    let (cluster, client) = (client.cluster.clone(), &mut client);
    let (mut plain, mut transactional) = (Writer::idempotent(client, TOPIC).await, None);
    while client.next_round(200).await {
        if one_in(2) {
            transactional = continue_transaction(client, transactional).await.ok();
        } else if let Err(error) = plain.write(client, &choose_changes(&cluster, TOPIC)).await {
            assert!(!is_durable(&cluster, TOPIC), "{PARTITION_NAME}: {error} for a write");
            plain = Writer::idempotent(client, TOPIC).await;
        }
        // A transaction coordinator that has lost its state may refuse the producer for good.
        if !cluster.is_durable("__transaction_state", 0) {
            return;
        }
    }
    if let Some(mut writer) = transactional.filter(Writer::has_open_transaction) {
        let _ = writer.end(client, one_in(2)).await;
    }
}

async fn continue_transaction(client: &mut Client, writer: Option<Writer>) -> Result<Writer, ErrorCode> {
    let mut writer = match writer {
        Some(writer) => writer,
        None => Writer::transactional(client, TOPIC, TOPIC).await?,
    };
    if writer.has_open_transaction() && !one_in(3) {
        writer.end(client, one_in(2)).await?;
    } else {
        writer.write(client, &choose_changes(&client.cluster, TOPIC)).await?;
    }
    Ok(writer)
}

/// Every replica without the warning `may_differ` has the same table, and that is the one that was written.
pub fn verify(cluster: &Cluster) -> Result<(), String> {
    let (name, mut first) = (PARTITION_NAME, None);
    for node in cluster.replicas(TOPIC, 0).into_iter().filter(|node| !node.may_differ(TOPIC)) {
        let table = Table::read(node.machine, name);
        if is_durable(cluster, TOPIC) {
            cluster.model(TOPIC).check_table(&table).map_err(|why| format!("{name} on broker {}: {why}", node.id))?;
        }
        match &first {
            None => first = Some((node.id, table)),
            Some((_, expected)) if *expected == table => {}
            Some((id, other)) => return Err(format!("{name}: {} has {table:?}, and {id} has {other:?}", node.id)),
        }
    }
    Ok(())
}

/// An absence alone causes no warning. Also counts what the cleaner has removed.
pub fn finish(cluster: &Cluster) {
    let replicas = cluster.replicas(TOPIC, 0);
    for node in replicas.iter().filter(|node| node.may_differ(TOPIC)) {
        let has_cause = cluster.has_had_disk_fault() || cluster.nodes.iter().any(Node::has_had_loss);
        assert!(has_cause || !is_durable(cluster, TOPIC), "{PARTITION_NAME}: broker {} warns without cause", node.id);
        count("replicas that may differ after random faults");
    }
    let (stored, model) = (stored_records(replicas[0].machine, PARTITION_NAME), cluster.model(TOPIC));
    let deleted = model.writes.iter().filter(|write| write.is_tombstone && write.state == State::Committed);
    deleted.filter(|write| !stored.iter().any(|it| it.key == write.key)).for_each(|_| count("keys compacted away"));
}
