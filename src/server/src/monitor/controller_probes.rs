//! Asks controller listeners which cluster they belong to. The quorum does not: a lone voter contacts nobody.

use super::cluster::REQUEST_TIMEOUT;
use crate::shard::SharedServices;
use crate::shard::cluster::controller_connection;
use corelog_base::Instant;
use corelog_base::local::join_all;
use corelog_cluster::health::{ControllerAnswer, Unchanged, describe_controllers_request};
use corelog_cluster::peer::Node;
use corelog_ring::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An address whose outcome stays the same is asked less and less often, down to this.
const INTERVAL_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Probe {
    is_listening: bool,
    /// `None` also where the controller refuses to tell.
    answer: Option<ControllerAnswer>,
    unchanged: Unchanged<(bool, Option<ControllerAnswer>)>,
    due: Instant,
}

/// The last outcome for each address.
#[derive(Default)]
pub(super) struct ControllerProbes(BTreeMap<Node, Probe>);

impl ControllerProbes {
    /// Asks those of `nodes` that are due, all at once, and forgets all others.
    pub async fn refresh(&mut self, shared: &SharedServices, nodes: impl Iterator<Item = &Node>) {
        let nodes: BTreeSet<_> = nodes.collect();
        self.0.retain(|node, _| nodes.contains(node));
        for node in nodes {
            self.0.entry(node.clone()).or_default();
        }
        let due = self.0.iter_mut().filter(|(_, probe)| probe.due <= clock::mono());
        join_all(due.map(|(node, probe)| Box::pin(probe.ask(shared, node))).collect()).await;
    }

    pub fn is_listening(&self, node: &Node) -> bool {
        self.0.get(node).is_some_and(|probe| probe.is_listening)
    }

    pub fn answer(&self, node: &Node) -> Option<ControllerAnswer> {
        self.0.get(node)?.answer.clone()
    }
}

impl Probe {
    async fn ask(&mut self, shared: &SharedServices, node: &Node) {
        let mut connection = controller_connection(shared, node.clone(), "health");
        let response = connection.send(&describe_controllers_request(), REQUEST_TIMEOUT).await.ok();
        self.is_listening = response.is_some();
        self.answer = response.and_then(|response| ControllerAnswer::of(node, &response));
        let now = clock::mono();
        let unchanged = self.unchanged.observe((self.is_listening, self.answer.clone()), now);
        self.due = now.plus((unchanged / 4).min(INTERVAL_MAX));
    }
}
