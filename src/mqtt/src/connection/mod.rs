//! One client's connection: a single task that reads and writes, and holds no buffer while it is idle.
//!
//! The reader may wait for the log or for the session, and meanwhile handles only PINGREQ. The writer goes on.

mod clients;
mod connect;
mod describe;
mod hung;
mod inbound;
mod outbound;
mod publish;
mod read;
mod rounds;
mod session;
mod socket;
mod subscribe;
mod withheld;
mod write;

pub use clients::Clients;
pub use describe::{ClientInfo, ClientPage, SubscriptionInfo};

use crate::access::User;
use crate::codec::{Assembler, ProtocolError, Reason, Version};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, poll_until, until, within};
use crate::delivery::Subscriber;
use crate::log::Writer;
use crate::sessions::{SessionError, Share};
use corelog_base::{Instant, TimestampMs};
use corelog_ring::runtime;
use futures_lite::future::or;
use inbound::Inbound;
use outbound::Outbound;
use session::Session;
use socket::Socket;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long a connection that ends may take to handle what it has received, and then to send its last packets.
const LINGER: Duration = Duration::from_secs(1);

/// Why a connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The client has sent DISCONNECT, or its socket is closed.
    ByClient,
    /// For what the client sent.
    Violation(ProtocolError),
    ByServer(Reason),
}

struct Connection {
    clients: Rc<Clients>,
    id: u64,
    socket: Socket,
    user: User,
    version: Version,
    is_3_1: bool,
    is_bridge: bool,
    writer: Writer,
    keep_alive_seconds: u16,
    /// The client's limits.
    receive_maximum: u16,
    packet_bytes_max: u32,
    connected_at: TimestampMs,
    /// Its wakeup is that of the connection's task.
    subscriber: Rc<Subscriber>,
    shares: RefCell<Vec<Share>>,
    session: Session,
    inbound: RefCell<Inbound>,
    outbound: RefCell<Outbound>,
    withheld: RefCell<Vec<withheld::Withheld>>,
    acl_wait: Cell<withheld::AclWait>,
    /// When the reader began to wait for the next bytes; `None` while it is busy.
    silent_since: Cell<Option<Instant>>,
    /// Its entry among the deadlines of `clients`.
    deadline: Cell<Option<Instant>>,
    /// The reader waits for the writer.
    is_waiting: Cell<bool>,
    /// The reader is to stop.
    closing: Cell<Option<End>>,
    /// The reader has stopped.
    ended: Cell<Option<End>>,
    /// A SUBSCRIBE is in progress, whose SUBACK and retained messages go first.
    is_subscribing: Cell<bool>,
}

impl From<ProtocolError> for End {
    fn from(error: ProtocolError) -> Self {
        Self::Violation(error)
    }
}

impl From<Unavailable> for End {
    fn from(Unavailable: Unavailable) -> Self {
        Self::ByServer(Reason::ServerUnavailable)
    }
}

impl From<SessionError> for End {
    fn from(error: SessionError) -> Self {
        Self::ByServer(match error {
            SessionError::Unavailable => Reason::ServerUnavailable,
            SessionError::NoRoom => Reason::QuotaExceeded,
            SessionError::Fenced => Reason::SessionTakenOver,
        })
    }
}

impl End {
    fn reason(self) -> Option<Reason> {
        match self {
            Self::ByClient => None,
            Self::Violation(ProtocolError { reason, .. }) | Self::ByServer(reason) => Some(reason),
        }
    }
}

impl Connection {
    fn context(&self) -> &Context {
        &self.clients.context
    }

    fn wake(&self) {
        self.subscriber.wakeup.wake();
    }

    /// The first reason counts.
    fn close(&self, end: End) {
        self.closing.set(self.closing.get().or(Some(end)));
        self.wake();
    }

    /// Serves the client after CONNACK. `assembler` has what followed CONNECT. Here and below, what an idle connection
    /// does not wait for is boxed.
    async fn serve(self: &Rc<Self>, mut assembler: Box<Assembler>) {
        {
            let mut both = pin!(or(self.read_to_end(&mut assembler), self.write()));
            poll_fn(|cx| self.clients.access.timed(&self.user, || both.as_mut().poll(cx))).await;
        }
        if self.version == Version::V5 && matches!(self.ended.get(), Some(End::Violation(_))) {
            // A client that is still sending would get a reset, and never read the reason code.
            let discard = async { while self.socket.recv().await.is_ok() {} };
            let _ = Box::pin(within(LINGER, discard)).await;
        }
    }

    async fn read_to_end(self: &Rc<Self>, assembler: &mut Assembler) {
        let interrupted = async {
            let end = until(|| self.closing.get()).await;
            Box::pin(runtime::sleep(LINGER)).await;
            end
        };
        self.ended.set(Some(or(self.read(assembler), interrupted).await));
        runtime::sleep(LINGER).await;
    }

    /// Closes the socket, and gives up the session after the client's last messages, which its will must not overtake.
    async fn finish(self: &Rc<Self>) {
        self.socket.shutdown();
        self.clients.remove(self);
        let (client_id, peer) = (&self.user.client_id, self.user.peer);
        match self.ended.get() {
            Some(End::Violation(error)) => {
                self.context().counts().protocol_errors += 1;
                tracing::warn!(%client_id, %peer, %error, "MQTT connection closed for a protocol error");
            }
            Some(End::ByServer(reason)) => tracing::debug!(%client_id, %peer, ?reason, "MQTT connection closed"),
            Some(End::ByClient) | None => {}
        }
        self.leave_groups();
        let _ = within(OPERATION_TIMEOUT, async {
            self.await_appends().await;
            poll_until(|| self.writer.is_idle()).await;
        })
        .await;
        self.release_session().await;
    }
}
