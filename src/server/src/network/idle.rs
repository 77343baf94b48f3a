//! Closing connections nobody uses: after `connections.max.idle.ms`, and those idle for longest where there are more than
//! `max.connections`.

use super::connection::Connection;
use super::start_budget::StartBudget;
use crate::shard::Shard;
use corelog_ring::{allocator, mailbox, runtime};
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

/// Sweeps per idle time: a connection lives at most a tenth longer than configured. One timer a
/// core, however many connections, so that an idle broker stays idle.
const SWEEPS: u32 = 10;
/// Memory is released when at least so many connections, and half of all, have closed, ...
const RELEASE_AFTER_CLOSED: usize = 200;
/// ... after this time, in which the others usually follow.
const RELEASE_DELAY: Duration = Duration::from_secs(2);

/// The live connections of one core.
#[derive(Default)]
pub struct Connections {
    pub start_budget: StartBudget,
    open: RefCell<Vec<Weak<Connection>>>,
    /// The most that were open at once since memory was last released.
    peak: Cell<usize>,
    releasing: Cell<bool>,
}

impl Connections {
    /// Remembers a connection; ended ones are swept out when the list would grow.
    pub fn add(&self, connection: &Rc<Connection>) {
        let mut open = self.open.borrow_mut();
        if open.len() == open.capacity() {
            open.retain(|c| c.strong_count() > 0);
        }
        open.push(Rc::downgrade(connection));
    }

    /// A connection has ended, and `left` are still open. After a mass disconnect their memory goes back to the kernel.
    pub fn ended(self: &Rc<Self>, left: usize) {
        self.peak.set(self.peak.get().max(left + 1));
        if self.peak.get() - left < RELEASE_AFTER_CLOSED.max(left) || self.releasing.replace(true) {
            return;
        }
        let this = self.clone();
        runtime::spawn(async move {
            runtime::sleep(RELEASE_DELAY).await;
            // A weak reference keeps the connection's allocation.
            this.open.borrow_mut().retain(|connection| connection.strong_count() > 0);
            this.peak.set(0);
            this.releasing.set(false);
            allocator::release_free_memory().await;
        })
        .detach();
    }

    /// Closes what has been idle for `max_idle`, for ever.
    pub async fn sweep_idle(self: Rc<Self>, shard: Rc<Shard>, max_idle: Duration) {
        loop {
            runtime::sleep(max_idle / SWEEPS).await;
            let now = shard.now().mono;
            for connection in self.live() {
                if connection.idle_since().is_some_and(|since| now.since(since) >= max_idle) {
                    connection.close();
                }
            }
        }
    }

    /// Closes connections where there are too many, for ever: the maximum was lowered, or other brokers came.
    pub async fn close_excess(self: Rc<Self>, shard: Rc<Shard>) {
        let limits = &shard.shared.connection_limits;
        let (bell, mut rung) = mailbox::channel();
        limits.when_exceeded(Box::new(move || _ = bell.send(())));
        while rung.recv().await.is_some() {
            let mut open = self.live();
            open.retain(|connection| !connection.is_closed() && !limits.protects(&connection.info.listener));
            open.sort_by_key(|connection| connection.last_active());
            for connection in open {
                if !limits.begin_closing() {
                    break;
                }
                tracing::warn!(peer = %connection.info.peer, "connection closed: there are more than max.connections");
                connection.close();
            }
        }
    }

    /// Closes all: the broker stops.
    pub fn close_all(&self) {
        self.live().iter().for_each(|c| c.close());
    }

    /// Those that have not ended.
    pub(super) fn live(&self) -> Vec<Rc<Connection>> {
        self.open.borrow().iter().filter_map(Weak::upgrade).collect()
    }
}
