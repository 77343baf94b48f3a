//! While many idle clients ping, a core answers them together. A send then finds the kernel's code in the CPU's caches.

use super::socket::Output;
use super::{Clients, Connection};
use crate::codec::encode::PING_RESPONSE;
use corelog_base::Instant;
use corelog_ring::{clock, runtime};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// Below TCP's delay of an acknowledgement, which would be a packet of its own.
const DELAY: Duration = Duration::from_millis(30);
/// Pings that are further apart are answered at once.
const GAP_MAX: Duration = Duration::from_millis(5);
/// A client that pings sooner after its last packet waits for the answer.
const SILENCE_MIN: Duration = Duration::from_secs(1);
const ANSWERED_AT_ONCE: usize = 200;

/// Of one core.
#[derive(Default)]
pub(super) struct Pings {
    last_at: Cell<Instant>,
    waiting: RefCell<Vec<Rc<Connection>>>,
}

impl Connection {
    pub(super) fn answer_ping(self: &Rc<Self>, silent_since: Option<Instant>) {
        let (pings, now) = (&self.clients.pings, clock::turn_began());
        let is_idle = silent_since.is_some_and(|at| now.since(at) >= SILENCE_MIN) && self.socket.tcp().is_some();
        if !is_idle || now.since(pings.last_at.replace(now)) > GAP_MAX || self.owes_ping_response.replace(true) {
            return self.inbound.borrow_mut().ready.extend(PING_RESPONSE);
        }
        pings.waiting.borrow_mut().push(self.clone());
        if pings.waiting.borrow().len() == 1 {
            runtime::spawn(answer_all(self.clients.clone())).detach();
        }
    }

    /// Without a turn of the connection's task, if the socket takes it.
    fn send_ping_response(&self) {
        let mut out = Output::from(PING_RESPONSE.to_vec());
        if !self.is_sending.get() && self.socket.send_now(&mut out).is_ok() {
            self.context().counts().sent_bytes += (PING_RESPONSE.len() - out.len()) as u64;
        }
        if out.len() > 0 {
            self.inbound.borrow_mut().ready.splice(..0, out.tail);
            self.wake();
        }
    }
}

async fn answer_all(clients: Rc<Clients>) {
    runtime::sleep(DELAY).await;
    for some in clients.pings.waiting.take().chunks(ANSWERED_AT_ONCE) {
        some.iter().filter(|it| it.owes_ping_response.take()).for_each(|it| it.send_ping_response());
        runtime::let_others_run().await;
    }
}
