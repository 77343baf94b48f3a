//! The running node's side of `corelog replica`, on the thread of the control socket.

use corelog_cli::control::{ACCEPT_REPLICA, DONE, REBUILD_REPLICA};
use corelog_log::format::names::{self, DirKind};
use corelog_server::node::{Handle, ReplicaOrder};

/// `None` for another kind of request.
pub fn answer(node: &Handle, request: &str) -> Option<String> {
    let (order, partition) = match request.split_once(' ')? {
        (ACCEPT_REPLICA, partition) => (ReplicaOrder::Accept, partition),
        (REBUILD_REPLICA, partition) => (ReplicaOrder::Rebuild, partition),
        _ => return None,
    };
    let Some((DirKind::Live, name)) = names::parse(partition) else {
        return Some("expected a topic and a partition number, such as orders-0".into());
    };
    Some(node.order_replica(name, order).map_or_else(|error| error.to_string(), |()| DONE.into()))
}
