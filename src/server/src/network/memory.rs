//! Keeps the request budget available: takes memory back from connections that hold it without progress, such as long
//! polls of many partitions and clients that do not read, and returns freed memory to the kernel.

use super::connection::Connection;
use super::idle::Connections;
use crate::shard::Shard;
use corelog_base::request_budget::{BudgetEvent, FREE_BYTES};
use corelog_ring::{allocator, mailbox, runtime};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// A connection that has completed no request for this long counts as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// During a shortage, stalled connections may keep one such part of the budget. Members that wait in a rebalance are
/// stalled too, and closing them would not help.
const STALLED_SHARE: usize = 4;
/// Large requests often come in bursts, and reuse the memory.
const RELEASE_DELAY: Duration = Duration::from_secs(2);

/// Acts on the budget's events for the connections of this core, for ever.
pub async fn watch_budget(connections: Rc<Connections>, shard: Rc<Shard>) {
    let (sender, mut events) = mailbox::channel();
    shard.shared.request_budget.listen(Box::new(move |event| _ = sender.send(event)));
    let is_releasing = Rc::new(Cell::new(false));
    while let Some(event) = events.recv().await {
        match event {
            BudgetEvent::Shortage => close_stalled(connections.live(), &shard),
            BudgetEvent::Released if is_releasing.replace(true) => {}
            BudgetEvent::Released => runtime::spawn(release(is_releasing.clone())).detach(),
        }
    }
}

async fn release(is_releasing: Rc<Cell<bool>>) {
    runtime::sleep(RELEASE_DELAY).await;
    is_releasing.set(false);
    allocator::release_free_memory().await;
}

/// Closes the largest of the stalled connections until the rest fits this core's part of their share.
fn close_stalled(mut connections: Vec<Rc<Connection>>, shard: &Shard) {
    let now = shard.now().mono;
    let held = |connection: &Rc<Connection>| connection.info.memory.held();
    connections.retain(|it| !it.is_closed() && held(it) > FREE_BYTES && now.since(it.last_progress()) >= STALLED_AFTER);
    connections.sort_by_key(held);
    let mut room = shard.shared.request_budget.usage().limit_bytes / STALLED_SHARE / shard.shard_count();
    for connection in &connections {
        if let Some(left) = room.checked_sub(held(connection)) {
            room = left;
            continue;
        }
        tracing::warn!(
            peer = %connection.info.peer,
            bytes = held(connection),
            "connection closed: it holds memory that other requests are waiting for (corelog.request.memory.bytes)"
        );
        connection.close();
    }
}
