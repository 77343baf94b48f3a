//! An operator who drains brokers, asks for balance, changes the balancer's mode, and takes all that back.

use super::client::Client;
use super::reconfiguration::{ALL_BROKERS, set};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::outage;
use crate::random::{one_in, pause, pick};
use corelog::balancer::markers::VALUE;
use corelog::balancer::{Marker, View};
use corelog::base::BrokerId;
use corelog::config::BalancerMode;
use corelog::metadata::ResourceType;
use corelog::ring::sim::Crash;
use std::rc::Rc;

const RATE: &str = "corelog.balancer.bytes.per.second";
pub const UNLIMITED: &str = "1000000000";

fn view(cluster: &Cluster) -> View {
    View::of_image(cluster.metadata().image())
}

/// Sets the mode, and replaces all earlier requests. At most one broker drains, so that topics can still be created.
pub async fn request(client: &mut Client, mode: BalancerMode, wanted: Option<Marker>, rate: &str) {
    let drains = client.cluster.brokers().iter().map(|node| Marker::Drain { broker: node.id.0, successor: None });
    let keys = drains.chain([Marker::Rebalance]).map(|it| (it.key(), if Some(it) == wanted { VALUE } else { "" }));
    let keys = Vec::from_iter(keys);
    let configs = keys.iter().map(|(key, value)| (key.as_str(), *value));
    let _ = set(client, ALL_BROKERS, &Vec::from_iter(configs.chain([(BalancerMode::KEY, mode.name()), (RATE, rate)])))
        .await;
}

pub async fn operate(cluster: Rc<Cluster>) {
    use BalancerMode::*;
    let client = &mut Client::new(&cluster);
    while client.next_round(1000).await {
        let drain = Marker::Drain { broker: cluster.any_broker().id.0, successor: None };
        let wanted = if one_in(3) { one_in(2).then_some(Marker::Rebalance) } else { Some(drain) };
        request(client, pick(&[Off, Propose, Auto, Auto]), wanted, pick(&["3000", UNLIMITED])).await;
        pause(0..2000).await;
    }
    turn_off(client).await;
}

/// Returns once no marker is left, and so no move and no throttle.
pub async fn turn_off(client: &mut Client) {
    loop {
        request(client, BalancerMode::Off, None, UNLIMITED).await;
        pause(500..600).await;
        let is_off =
            client.cluster.metadata().image().config_value(ResourceType::Broker, "", BalancerMode::KEY) == Some("off");
        if is_off && view(&client.cluster).markers.0.is_empty() {
            return;
        }
    }
}

/// After the faults: a drain ends, and a broker that stays dead is replaced without a request.
pub async fn empty_a_broker(cluster: &Rc<Cluster>) {
    let (client, node) = (&mut Client::new(cluster), cluster.any_broker());
    // A damaged replica may need this broker for its repair.
    let dies = one_in(2) && !cluster.has_lost_files.get() && !cluster.is_only_controller(node);
    let (mode, drain) = match dies {
        true => (BalancerMode::Auto, None),
        false => (BalancerMode::Off, Some(Marker::Drain { broker: node.id.0, successor: None })),
    };
    if dies {
        tracing::info!("FAULT broker {} dies", node.id);
        outage::stop(node, Some(Crash::Kill)).await;
    }
    // A reassignment that an operator changes and then cancels can leave a partition on all brokers, as in Kafka.
    let is_empty = |view: View| {
        let mut movable = view.partitions.values().filter(|it| it.replicas.len() < view.brokers.len());
        movable.all(|it| !it.is_reassigning() && !it.replicas.contains(&node.id.0) && it.lagging().next().is_none())
    };
    while !is_empty(view(cluster)) {
        request(client, mode, drain.clone(), UNLIMITED).await;
        pause(500..1000).await;
    }
    count(if dies { "balancer: dead brokers replaced" } else { "balancer: brokers drained" });
    if dies {
        cluster.start_again(node);
    }
    turn_off(client).await;
}

/// Waits for a random phase of a move, and returns its controller, source, leader or target.
pub async fn next_victim(cluster: &Cluster) -> BrokerId {
    let (name, is_running) = pick(&[
        ("balancer: nodes hit before a copy", None),
        ("balancer: nodes hit during a copy", Some(true)),
        ("balancer: nodes hit after a copy", Some(false)),
    ]);
    loop {
        cluster.changed.listen().await;
        let view = view(cluster);
        let nodes = match is_running {
            None => {
                let waits = |id: &i32| view.markers.moves().next().is_none() && view.holders().contains(id);
                view.markers.drains().into_keys().find(waits).map(|source| vec![source, cluster.any_broker().id.0])
            }
            Some(is_running) => view.markers.moves().find_map(|own| {
                let partition = view.partitions.get(&own.partition).filter(|it| it.is_running(own) == is_running)?;
                Some([own.from, own.to].into_iter().chain(partition.leader).collect())
            }),
        };
        if let Some(nodes) = nodes {
            count(name);
            return pick(&Vec::from_iter(
                nodes.into_iter().map(BrokerId).chain(cluster.metadata().active_controller()),
            ));
        }
    }
}
