//! A connection's hold on its session: opening, saving and releasing it.
//!
//! What exactly-once delivery depends on is saved before the client hears of it. The rest is saved a little later, so a
//! broker's death repeats some QoS 1 messages.

use super::inbound::Inbound;
use super::{Connection, End, clients, publish};
use crate::buffers::GUARANTEED_BYTES;
use crate::codec::Reason;
use crate::context::{Unavailable, until, within};
use crate::delivery::{self, Delivery};
use crate::log::{self, Position};
use crate::sessions::{Content, OpenRequest, SavedDelivery, Sessions, State, Will};
use crate::stats::DropReason;
use crate::topics::{Trie, filter_of, share_name};
use crate::usage::subscription_bytes;
use corelog_base::Instant;
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const SAVE_DELAY: Duration = Duration::from_secs(5);
/// A subscriber that gets nothing still advances in the log. After a crash it reads again from its last save.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hold {
    None,
    /// The previous holder's state is not taken up yet.
    Claimed,
    Held,
}

/// See the module. Saves are numbered from 1, and one runs at a time.
pub(super) struct Session {
    pub expiry_seconds: Cell<u32>,
    pub will: RefCell<Option<Box<Will>>>,
    hold: Cell<Hold>,
    requested: Cell<u64>,
    started: Cell<u64>,
    pub saved: Cell<u64>,
    started_at: Cell<Instant>,
    is_saving: Cell<bool>,
    is_scheduled: Cell<bool>,
}

impl Session {
    pub fn new(expiry_seconds: u32) -> Self {
        let (will, requested, started, saved, started_at, is_saving, is_scheduled) = Default::default();
        let (expiry_seconds, hold) = (Cell::new(expiry_seconds), Cell::new(Hold::None));
        Self { expiry_seconds, will, hold, requested, started, saved, started_at, is_saving, is_scheduled }
    }

    pub fn is_persistent(&self) -> bool {
        self.expiry_seconds.get() > 0
    }
}

fn filters_of(state: &State) -> impl Iterator<Item = &str> {
    let texts = state.subscriptions.iter().map(|it| &*it.text).chain(state.shares.iter().map(|it| &*it.text));
    texts.filter_map(filter_of)
}

impl Connection {
    /// Returns whether a session was resumed.
    pub(super) async fn open_session(self: &Rc<Self>, clean_start: bool, will: Option<Box<Will>>) -> Result<bool, End> {
        let (context, key, id) = (self.context(), self.subscriber.key.clone(), self.id);
        let will_bytes = will.as_deref().map_or(0, Will::bytes);
        let _until_stored = context.shared.sessions.reserve(self.subscriber.key.user(), will_bytes);
        let request = OpenRequest {
            clean_start,
            is_persistent: self.session.is_persistent(),
            will_bytes,
            principal: Some(self.user.principal.clone()),
            revocation: self.writer.revocation().clone(),
        };
        let open = move |it: Rc<Sessions>| async move { it.open(&key, id, request, clients::fence).await };
        let previous = context.ask(context.shared.home_core, open).await??.filter(|state| self.fits_templates(state));
        let is_resumed = previous.is_some();
        self.session.hold.set(Hold::Claimed);
        if let Some(state) = previous {
            // A member must be able to take every message. Its ACLs may be in the middle of a change, so the session stays.
            let may_join = |text: &str| {
                self.clients.access.may_subscribe(&self.user, filter_of(text).unwrap_or_default(), share_name(text))
            };
            if !state.shares.iter().all(|it| may_join(&it.text)) {
                return Err(End::ByServer(Reason::NotAuthorized));
            }
            // A client that has given up on this CONNECT waits for the session at its next one.
            let taken_over = until(|| self.closing.get().map(|_| Err(Unavailable.into())));
            or(Box::pin(self.resume(state)), taken_over).await?;
        }
        self.session.hold.set(Hold::Held);
        self.session.will.replace(will);
        let content =
            Some(self.content()).filter(|it| it.expiry_seconds > 0 || it.will.is_some() || !it.groups.is_empty());
        let joined = async {
            self.store(content).await?;
            let shares = self.shares.borrow().clone();
            self.join_groups(&shares).await
        };
        // A client that was never accepted has no will.
        joined.await.inspect_err(|_| _ = self.session.will.take()).map(|()| is_resumed)
    }

    /// A session that would lose a subscription begins anew, so that its client knows that it has to subscribe.
    fn fits_templates(&self, state: &State) -> bool {
        filters_of(state).all(|filter| self.clients.access.may_resume(&self.user, filter))
    }

    async fn resume(self: &Rc<Self>, mut state: State) -> Result<(), End> {
        let (fanout, inbound) = (&self.clients.fanout, std::mem::take(&mut state.inbound));
        let is_leaderless = |position: Position| log::is_leaderless(self.context(), &position.partition);
        let (unresolved, inbound): (Vec<_>, Vec<_>) =
            inbound.into_iter().partition(|(_, it)| it.is_some_and(|it| is_leaderless(it.from)));
        self.inbound.borrow_mut().received.extend(unresolved);
        self.inbound.borrow_mut().fingerprints.extend(state.inbound_fingerprints.drain(..));
        let resolved = within(log::PARTITION_PATIENCE, publish::resolve_intents(self.context(), inbound.clone())).await;
        self.inbound.borrow_mut().received.extend(match resolved {
            Ok(Ok(received)) => received.into_iter().map(|packet_id| (packet_id, None)).collect(),
            // An intent is resolved when the client repeats its message.
            _ => inbound,
        });

        let (usage, user) = (&self.context().shared.sessions, self.subscriber.key.user());
        let bytes: usize = state.subscriptions.iter().map(|it| subscription_bytes(&it.text)).sum();
        // Half must fit: a session that once had all of the memory now has its stored state there too.
        if bytes > GUARANTEED_BYTES && !usage.has_room(user, bytes / 2) {
            return Err(End::ByServer(Reason::QuotaExceeded));
        }
        let until_subscribed = usage.reserve(user, bytes);
        let interests = fanout.follow(state.subscriptions.iter().map(|it| &*it.text));
        let unchecked = fanout.reach(&interests, &mut state).await?;
        let is_unchecked =
            |it: &SavedDelivery| unchecked.contains(&it.position.partition) || is_leaderless(it.position);
        let (unreadable, outbound): (Vec<_>, Vec<_>) =
            std::mem::take(&mut state.outbound).into_iter().partition(|(_, it)| it.as_ref().is_some_and(is_unchecked));
        let deliveries = self.load(&state, outbound.clone()).await?;
        self.shares.replace(std::mem::take(&mut state.shares));
        self.subscriber.resume(state, &interests, &unchecked);
        drop(until_subscribed);
        unreadable
            .into_iter()
            .filter_map(|(id, saved)| Some((id, saved?)))
            .for_each(|(id, it)| self.withhold(id, it, None));
        self.resume_deliveries(
            outbound.into_iter().zip(deliveries).map(|((id, saved), (_, loaded))| (id, saved, loaded)),
        );
        self.context().counts().subscriptions += self.subscription_count() as u64;
        Ok(())
    }

    /// Reads the session's stored messages. Where no fingerprint shows that a record is still the same, it has to match.
    async fn load(
        &self,
        state: &State,
        saved: Vec<(u16, Option<SavedDelivery>)>,
    ) -> Result<Vec<(u16, Option<Delivery>)>, Unavailable> {
        let mut filters = Trie::default();
        filters_of(state).filter(|_| !saved.is_empty()).for_each(|filter| _ = filters.insert(filter, ()));
        let is_wanted = |name: &str, is_same: bool| {
            let mut matches = false;
            filters.for_each_match(name, &mut |()| matches = true);
            // A message that is in flight outlasts its subscription.
            matches || is_same && self.clients.access.may_resume(&self.user, name)
        };
        delivery::load(&self.clients.fanout, saved, is_wanted).await
    }

    /// Requests a save of the present state, and returns its number. A session that is not persistent needs none.
    pub(super) fn save_soon(self: &Rc<Self>) -> u64 {
        if self.session.is_persistent() { self.request_save() } else { 0 }
    }

    /// Returns when the present state is committed, whether the session is persistent or not.
    pub(super) async fn save(self: &Rc<Self>) -> Result<(), End> {
        let (session, number) = (&self.session, self.request_save());
        until(|| (session.saved.get() >= number || !session.is_saving.get()).then_some(())).await;
        if session.saved.get() >= number {
            Ok(())
        } else {
            Err(self.closing.get().unwrap_or(End::ByServer(Reason::ServerUnavailable)))
        }
    }

    pub(super) fn save_later(self: &Rc<Self>) {
        if self.session.is_persistent() && !self.session.is_scheduled.replace(true) {
            let this = Rc::downgrade(self);
            let save = async move {
                runtime::sleep(SAVE_DELAY).await;
                if let Some(this) = this.upgrade() {
                    this.session.is_scheduled.set(false);
                    this.save_soon();
                }
            };
            runtime::spawn(save).detach();
        }
    }

    pub(super) fn refresh_session(self: &Rc<Self>) {
        if clock::turn_began().since(self.session.started_at.get()) > REFRESH_INTERVAL && self.subscription_count() > 0
        {
            self.save_soon();
        }
    }

    pub(super) fn request_save(self: &Rc<Self>) -> u64 {
        let session = &self.session;
        session.requested.set(session.started.get() + 1);
        if !session.is_saving.replace(true) {
            runtime::spawn(self.clone().run_saves()).detach();
        }
        session.requested.get()
    }

    async fn run_saves(self: Rc<Self>) {
        // A new task may start at once, while its creator has the state borrowed and more to add to it.
        runtime::let_others_run().await;
        let session = &self.session;
        while session.started.get() < session.requested.get() && session.hold.get() == Hold::Held {
            session.started.set(session.requested.get());
            if let Err(end) = self.store(Some(self.content())).await {
                self.close(end);
                break;
            }
            session.saved.set(session.started.get());
            self.wake();
        }
        session.is_saving.set(false);
    }

    async fn store(&self, content: Option<Content>) -> Result<(), End> {
        let (context, key, id) = (self.context(), self.subscriber.key.clone(), self.id);
        self.session.started_at.set(clock::turn_began());
        Ok(context.ask(context.shared.home_core, move |it: Rc<Sessions>| it.save(&key, id, content)).await??)
    }

    fn content(&self) -> Content {
        let mut state =
            State { shares: self.shares.borrow().clone(), receive_maximum: self.receive_maximum, ..State::default() };
        if self.session.is_persistent() {
            let Inbound { received, fingerprints, .. } = &*self.inbound.borrow();
            state.inbound.extend(received.iter().map(|(id, intent)| (*id, *intent)));
            state.inbound_fingerprints.extend(received.keys().filter_map(|id| Some((*id, *fingerprints.get(id)?))));
            state.outbound.extend(self.withheld.borrow().iter().map(|it| (it.packet_id, Some(it.saved.clone()))));
            state.outbound.extend(self.outbound.borrow().saved());
            self.subscriber.save(&mut state);
        }
        Content {
            expiry_seconds: self.session.expiry_seconds.get(),
            will: self.session.will.borrow().clone(),
            groups: state.shares.iter().map(|it| it.text.clone()).collect(),
            state: state.encode(),
        }
    }

    pub(super) async fn release_session(&self) {
        let (context, key, id, hold) =
            (self.context(), self.subscriber.key.clone(), self.id, self.session.hold.replace(Hold::None));
        // The user or an ACL may have been removed since CONNECT.
        let denied = self.session.will.borrow_mut().take_if(|will| {
            let route = context.shared.routing.route(&will.message.topic);
            self.clients.access.is_revoked(&self.user)
                || !route.is_some_and(|route| self.clients.access.may_publish(&self.user, &will.message.topic, route))
        });
        context.count_dropped(DropReason::PublishDenied, denied.is_some().into());
        let content = (hold == Hold::Held).then(|| self.content());
        context.counts().subscriptions -= self.subscription_count() as u64;
        self.subscriber.close();
        // When the network heals, the client may be connected elsewhere, and its will must not follow it.
        let is_isolated = context.shared.is_isolated.load(Ordering::Relaxed);
        // A handover promises that no message is on its way.
        let abandons = is_isolated || !self.writer.is_idle();
        let release = move |sessions: Rc<Sessions>| async move {
            if abandons { sessions.abandon(id) } else { sessions.release(&key, id, content).await }
        };
        if hold != Hold::None {
            let _ = context.ask(context.shared.home_core, release).await;
        }
    }
}
