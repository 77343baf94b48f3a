//! Finds the brokers of a cluster that lead a partition or coordinate a group.

use crate::poll::{connect, wait_until};
use crate::wire::Connection;
use crate::{ready, socket};
use corelog::protocol::ApiKey;
use corelog::protocol::messages::metadata_request::MetadataRequestTopic;
use corelog::protocol::messages::{MetadataRequest, MetadataResponse};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// The brokers and at most one topic, as one broker knows them.
pub fn metadata(address: SocketAddr, topic: Option<&str>) -> io::Result<MetadataResponse> {
    let topics = topic.into_iter().map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
    let request =
        MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: false, ..Default::default() };
    connect(address, Duration::from_secs(30))?.ask(ApiKey::Metadata, 9, &request)
}

/// A lone broker keeps the address that the user gave, which may be a tunnel's.
fn address_of(node: i32, known: &MetadataResponse, bootstrap: SocketAddr) -> io::Result<SocketAddr> {
    match known.brokers.iter().find(|broker| broker.node_id == node) {
        _ if known.brokers.len() == 1 => Ok(bootstrap),
        Some(broker) => socket::resolve(&broker.host, broker.port as u16),
        None => Err(io::Error::other(format!("broker {node} is not in the cluster's metadata"))),
    }
}

/// Waits until all `partitions` have a leader, and returns them by its address, in ascending order.
pub fn of_topic(bootstrap: SocketAddr, topic: &str, partitions: i32) -> io::Result<Vec<(SocketAddr, Vec<i32>)>> {
    let (mut known, mut leaders) = (MetadataResponse::default(), BTreeMap::new());
    wait_until(&format!("{topic} has its leaders"), || {
        known = metadata(bootstrap, Some(topic))?;
        let all = known.topics.iter().flat_map(|topic| &topic.partitions);
        leaders = all.filter(|it| it.leader_id >= 0).map(|it| (it.partition_index, it.leader_id)).collect();
        Ok(leaders.len() == partitions as usize)
    })?;
    let mut led = BTreeMap::<_, Vec<_>>::new();
    leaders.into_iter().for_each(|(partition, node)| led.entry(node).or_default().push(partition));
    led.into_iter().map(|(node, partitions)| Ok((address_of(node, &known, bootstrap)?, partitions))).collect()
}

/// Waits until the group's coordinator serves it.
pub fn of_group(bootstrap: SocketAddr, group: &str) -> io::Result<SocketAddr> {
    let node = ready::find(&mut Connection::open(bootstrap)?, ready::GROUP, group)?;
    let address = address_of(node, &metadata(bootstrap, None)?, bootstrap)?;
    ready::coordinators(address, &[group.to_owned()]).map(|()| address)
}
