//! Messages that a session has by their positions, and that cannot be sent now: an ACL denies them, or their partition has no
//! leader. They stay in the session. Once one can be sent, the connection is closed, and the next one sends them first.

use super::{Connection, End};
use crate::codec::{AckKind, Qos, Reason};
use crate::context::within;
use crate::delivery::{Delivery, Origin, WATCH_INTERVAL};
use crate::log;
use crate::sessions::SavedDelivery;
use crate::topics::TopicIndex;
use corelog_ring::runtime;
use futures_lite::future::or;
use std::rc::Rc;
use std::time::Duration;

/// The most denied messages that are withheld from a topic that an earlier rule mapped them to. The next one pauses its partition.
const REMAPPED_MAX: usize = 1000;

/// How long a member without a persistent session waits for an ACL. Closing the last member discards the group's backlog.
const ACL_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether a connection's queue waits for an ACL.
#[derive(Clone, Copy, Default)]
pub(super) enum AclWait {
    #[default]
    None,
    Waiting,
    TimedOut,
}

pub(super) struct Withheld {
    /// 0 if it has none yet.
    pub packet_id: u16,
    pub saved: SavedDelivery,
    denied: Option<TopicIndex>,
}

impl Connection {
    pub(super) fn withhold(self: &Rc<Self>, packet_id: u16, saved: SavedDelivery, denied: Option<TopicIndex>) {
        self.withheld.borrow_mut().push(Withheld { packet_id, saved, denied });
        if self.withheld.borrow().len() > 1 {
            return;
        }
        let (context, this) = (self.clients.context.clone(), Rc::downgrade(self));
        let watch = async move {
            while this.upgrade().is_some_and(|it| !it.close_if_sendable()) {
                or(context.node.image_changed(), runtime::sleep(WATCH_INTERVAL)).await;
            }
        };
        runtime::spawn(watch).detach();
    }

    /// The client may have got the message on an earlier connection. False if the acknowledgement fits no withheld one.
    pub(super) fn take_withheld(&self, kind: AckKind, packet_id: u16) -> bool {
        let expected = |it: &Withheld| if it.saved.qos == Qos::ExactlyOnce { AckKind::PubRec } else { AckKind::PubAck };
        let mut withheld = self.withheld.borrow_mut();
        let index = withheld.iter().position(|it| packet_id != 0 && it.packet_id == packet_id && expected(it) == kind);
        index.map(|index| withheld.remove(index)).is_some()
    }

    fn close_if_sendable(&self) -> bool {
        let can_send = self.withheld.borrow().iter().any(|it| match it.denied {
            Some(topic) => self.clients.access.may_read(&self.user, topic),
            None => log::current_epoch(self.context(), &it.saved.position.partition).is_some(),
        });
        if can_send {
            self.close(End::ByServer(Reason::ServerUnavailable));
        }
        can_send
    }

    /// Whether the next message has to stay in the queue, because an ACL of its shared subscription may come back.
    pub(super) fn awaits_acl(self: &Rc<Self>, delivery: &Delivery) -> bool {
        let topic = delivery.message.route;
        if !matches!(delivery.origin, Origin::Shared(_))
            || self.session.is_persistent()
            || self.clients.access.may_read(&self.user, topic)
        {
            return false;
        }
        match self.acl_wait.get() {
            AclWait::TimedOut => return false,
            AclWait::Waiting => return true,
            AclWait::None => self.acl_wait.set(AclWait::Waiting),
        }
        let (context, this) = (self.clients.context.clone(), Rc::downgrade(self));
        let watch = async move {
            let is_allowed = async {
                while this.upgrade().is_some_and(|it| !it.clients.access.may_read(&it.user, topic)) {
                    context.node.image_changed().await;
                }
            };
            let outcome = within(ACL_TIMEOUT, is_allowed).await.map_or(AclWait::TimedOut, |()| AclWait::None);
            if let Some(this) = this.upgrade() {
                this.acl_wait.set(outcome);
                this.wake();
            }
        };
        runtime::spawn(watch).detach();
        true
    }

    /// Keeps a queued message that an ACL denies, since ACLs are replaced in two steps. False if it has to be dropped.
    pub(super) fn keep_denied(self: &Rc<Self>, delivery: &Delivery) -> bool {
        let (this, topic) = (Rc::downgrade(self), delivery.message.route);
        let is_allowed = move || this.upgrade().is_some_and(|it| it.clients.access.may_read(&it.user, topic));
        let withholds = match delivery.origin {
            _ if delivery.qos == Qos::AtMostOnce => return false,
            // The partition's other messages may be allowed.
            Origin::Log(_) => self.subscriber.is_remapped(delivery) && self.withheld.borrow().len() < REMAPPED_MAX,
            Origin::Listed => true,
            Origin::Retained | Origin::Shared(_) => return false,
        };
        if withholds && self.session.is_persistent() {
            self.withhold(0, delivery.saved(), Some(topic));
            return true;
        }
        self.subscriber.pause_at(delivery, is_allowed)
    }
}
