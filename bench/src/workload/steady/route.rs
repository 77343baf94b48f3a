//! Which broker serves which partitions. Kafka's clients batch and fetch for each leader separately.

use crate::leaders;
use crate::target::Target;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicI64;

/// The partitions of one topic that one broker leads.
pub struct Route {
    pub address: SocketAddr,
    pub topic: String,
    /// The index of each, and the records that were sent to it.
    pub partitions: Vec<(i32, AtomicI64)>,
}

/// Sorted by broker.
pub fn find(on: &Target, topics: &[String], partitions: i32) -> io::Result<Vec<Route>> {
    let mut routes = Vec::new();
    for topic in topics {
        let every_nth =
            |(first, address): (i32, &SocketAddr)| (*address, (first..partitions).step_by(on.floors.len()).collect());
        let led = match on.floors.is_empty() {
            true => leaders::of_topic(on.address, topic, partitions)?,
            false => (0..partitions).zip(&on.floors).map(every_nth).collect(),
        };
        for (address, indexes) in led {
            let partitions = indexes.into_iter().map(|index| (index, AtomicI64::new(0))).collect();
            routes.push(Route { address, topic: topic.clone(), partitions });
        }
    }
    routes.sort_by_key(|route| route.address);
    Ok(routes)
}
