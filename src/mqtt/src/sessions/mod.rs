//! Sessions: who holds each one, and what it stores. They are on the home core of every broker.
//!
//! A connection appends a claim, whose offset is its epoch. Every broker sees the claim, so the previous connection is
//! closed wherever it is, and hands over its state. A write counts only if no later claim precedes it.

mod auxiliary;
mod fencing;
mod heartbeats;
mod janitor;
mod mappings;
mod members;
mod operations;
mod progress;
mod record;
mod replay;
mod revoked;
mod state;
mod table;
#[cfg(test)]
mod tests;

pub use auxiliary::{Deal, Notice};
pub use fencing::register_producer;
pub use heartbeats::HEARTBEAT_INTERVAL;
pub use operations::{SessionInfo, SessionPage};
pub use record::{Content, Holder, Key, SLICES, Will};
pub use replay::Update;
pub use state::{Assignment, Intent, SavedDelivery, SavedSubscription, Share, State};

use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off, poll_until, within};
use crate::log::{AppendError, Feed, NewRecord, Position, Receipt, Revocation, Sink, Start, state_partition};
use crate::publishing::Publishing;
use crate::stats::DropReason;
use auxiliary::Auxiliary;
use corelog_base::local::Event;
use corelog_base::topic::{MQTT_RETAINED_TOPIC, MQTT_SESSIONS_TOPIC};
use corelog_base::{BrokerId, IdMap, Offset, TimestampMs, Uuid};
use corelog_ring::{clock, runtime};
use corelog_security::Principal;
use futures_lite::future::{or, ready};
use record::{Phase, Value};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use table::{ENTRY_BYTES, Entry, Table, Unsettled};

/// How long a new holder waits for the last state of the previous one, whose broker may be dead and not fenced yet.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// A claim that takes longer to commit fails if another connection has claimed the session meanwhile.
const LATE_CLAIM: Duration = Duration::from_secs(1);
/// While the memory is used up, a session stores so many messages in flight in each direction, and retained ones.
pub const SAVED_MESSAGES_GUARANTEED: usize = 16;
/// An offline session has mostly published its will, and must be able to return with an ordinary one.
const WILL_BYTES_GUARANTEED: usize = 1024;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);
const NONE: Offset = Offset(-1);

/// Why a session was not opened or saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionError {
    Unavailable,
    /// The memory for sessions is used up.
    NoRoom,
    /// The holder no longer owns the session.
    Fenced,
}

/// What a new holder asks for.
#[derive(Clone, Default)]
pub struct OpenRequest {
    pub revocation: Revocation,
    pub clean_start: bool,
    pub is_persistent: bool,
    /// The caller has reserved them.
    pub will_bytes: usize,
    /// With the groups of its token, which a stored will lacks.
    pub principal: Option<Principal>,
}

/// Tells a holder that it no longer owns its session, by the holder's id.
pub type Fence = fn(&Context, u64);

/// A holder in this process.
struct Active {
    /// [`NONE`] until its claim is read.
    epoch: Offset,
    /// `None` once it is fenced.
    fence: Option<Fence>,
    revocation: Revocation,
    /// Its key has had a tombstone.
    is_removed: bool,
    /// The client's, if it is one.
    principal: Option<Principal>,
}

/// See the module.
pub struct Sessions {
    context: Rc<Context>,
    publishing: Rc<Publishing>,
    feed: Rc<Feed>,
    topic_id: Cell<Uuid>,
    table: RefCell<Table>,
    active: RefCell<IdMap<u64, Active>>,
    producers: fencing::Producers,
    revoked: RefCell<revoked::RevokedHolders>,
    periods: RefCell<mappings::Periods>,
    heartbeats: RefCell<heartbeats::Heartbeats>,
    /// The holders that have a record of their progress.
    with_progress: RefCell<BTreeSet<(Key, Holder)>>,
    /// Those that any holder has named.
    brokers_seen: RefCell<BTreeSet<BrokerId>>,
    observers: RefCell<Vec<replay::Observer>>,
    /// The table is loaded, and this broker's mapping is stored.
    is_ready: Cell<bool>,
    /// The janitor has nothing to do before this time.
    next_due: Cell<TimestampMs>,
    /// Another broker has ended a session that is in use here.
    pub is_taken_for_dead: Cell<bool>,
    /// The members of a shared subscription, or the live brokers, have changed, or another process has released a slice.
    pub members_changed: Event,
}

impl From<Unavailable> for SessionError {
    fn from(Unavailable: Unavailable) -> Self {
        Self::Unavailable
    }
}

impl Sessions {
    pub fn new(publishing: Rc<Publishing>) -> Rc<Self> {
        let context = publishing.context.clone();
        let feed = Feed::new(context.clone(), MQTT_SESSIONS_TOPIC, Start::State);
        let (topic_id, table, active, next_due, is_taken_for_dead, members_changed) = Default::default();
        let (producers, revoked, periods, with_progress, brokers_seen, observers, is_ready) = Default::default();
        Rc::new(Self {
            context,
            producers,
            revoked,
            periods,
            heartbeats: RefCell::default(),
            with_progress,
            brokers_seen,
            observers,
            is_ready,
            publishing,
            feed,
            topic_id,
            table,
            active,
            next_due,
            is_taken_for_dead,
            members_changed,
        })
    }

    /// Follows the topic and cleans up, until it is dropped.
    pub async fn run(self: Rc<Self>) {
        let this = self.clone();
        let sink: Sink = Rc::new(move |chunks| {
            chunks.iter().for_each(|chunk| this.apply(chunk));
            Box::pin(ready(()))
        });
        or(self.feed.clone().run(sink), self.maintain()).await;
    }

    async fn maintain(self: &Rc<Self>) {
        while state_partition(&self.context, MQTT_SESSIONS_TOPIC).is_err() {
            self.context.node.image_changed().await;
        }
        while self.store_mapping().await.is_err() {
            back_off().await;
        }
        self.report_all().await;
        self.is_ready.set(true);
        let clean_up = async {
            loop {
                runtime::sleep(CLEANUP_INTERVAL).await;
                if self.context.node.has_broker_session() && self.feed.sync().await.is_ok() {
                    self.remove_obsolete_progress();
                    let _ = self.fence_former_processes().await;
                }
            }
        };
        or(janitor::run(self), clean_up).await;
    }

    pub fn count(&self) -> usize {
        self.table.borrow().count()
    }

    /// Whether any holder of this process has not released its session.
    pub fn has_active(&self) -> bool {
        !self.active.borrow().is_empty()
    }

    /// Makes `id` the owner of the session, and returns the state to resume. After success, [`Self::release`] must
    /// follow. The previous holder's will is committed by then, so that it cannot overtake the client's next message.
    pub async fn open(
        &self,
        key: &Key,
        id: u64,
        request: OpenRequest,
        fence: Fence,
    ) -> Result<Option<State>, SessionError> {
        for topic in [MQTT_SESSIONS_TOPIC, MQTT_RETAINED_TOPIC] {
            self.publishing.topics.create(topic).await?;
        }
        if !self.is_ready.get() {
            within(OPERATION_TIMEOUT, poll_until(|| self.is_ready.get())).await?;
        }
        if !self.has_room(key, &request) {
            return Err(SessionError::NoRoom);
        }
        self.activate(id, NONE, Some(fence), request.revocation, request.principal);
        let opened = self.take_over(key, id, request.clean_start).await;
        if opened.is_err() {
            self.write(key, self.holder(id), None);
            self.abandon(id);
        }
        opened
    }

    fn activate(
        &self,
        id: u64,
        epoch: Offset,
        fence: Option<Fence>,
        revocation: Revocation,
        principal: Option<Principal>,
    ) {
        self.active.borrow_mut().insert(id, Active { epoch, fence, revocation, is_removed: false, principal });
    }

    /// Whether a holder of this process has not released its session.
    pub fn is_active(&self, id: u64) -> bool {
        self.active.borrow().contains_key(&id)
    }

    /// A known session fits unless it becomes persistent, or brings a large will that it did not have.
    fn has_room(&self, key: &Key, request: &OpenRequest) -> bool {
        let covers = |Entry { value: Value { content, .. }, .. }: &Entry| {
            (content.expiry_seconds > 0 || !request.is_persistent)
                && request.will_bytes <= content.will.as_deref().map_or(0, Will::bytes).max(WILL_BYTES_GUARANTEED)
        };
        let usage = &self.context.shared.sessions;
        let fits = match request.is_persistent {
            true => usage.has_room_beside_reserve(key.user(), ENTRY_BYTES),
            false => usage.has_room(key.user(), ENTRY_BYTES),
        };
        fits || self.table.borrow().entries(key).iter().any(covers)
    }

    async fn take_over(&self, key: &Key, id: u64, clean_start: bool) -> Result<Option<State>, SessionError> {
        let holder = self.holder(id);
        let (began, seen) = (clock::mono(), self.feed.position(&state_partition(&self.context, MQTT_SESSIONS_TOPIC)?));
        let claim = self.write(key, holder, Some(&self.value(id, Phase::Claimed, Content::default())));
        self.confirm(id, claim).await?;
        // The client may have given this attempt up and gone on elsewhere. If it has not, it tries again.
        let is_overtaken = self.table.borrow().earlier(key, holder).iter().any(|it| it.value.epoch >= seen);
        if is_overtaken && clock::mono().since(began) > LATE_CLAIM {
            return Err(SessionError::Unavailable);
        }
        let is_busy = |entry: &Entry| entry.value.phase != Phase::Offline && self.is_alive(entry);
        // A holder that is fenced meanwhile gives up at once, since its successor waits for it.
        let has_no_earlier = |is_busy: &dyn Fn(&Entry) -> bool| {
            self.check_owner(id).is_err() || !self.table.borrow().earlier(key, holder).iter().any(is_busy)
        };
        let is_handed_over = || has_no_earlier(&is_busy);
        if !is_handed_over() && within(HANDOVER_TIMEOUT, poll_until(is_handed_over)).await.is_err() {
            // A holder in this process is only slow.
            let is_busy_here = |entry: &Entry| entry.holder.process == holder.process && is_busy(entry);
            let _ = within(OPERATION_TIMEOUT, poll_until(|| has_no_earlier(&is_busy_here))).await;
        }
        self.check_owner(id)?;
        let unfinished = fencing::writers(key, self.table.borrow().earlier(key, holder));
        Box::pin(self.revoke(unfinished)).await?;
        self.check_owner(id)?;
        let previous = self.table.borrow().inherited(key, holder).map_err(|Unsettled| SessionError::Fenced)?.cloned();
        let Some(Entry { mut value, .. }) = previous else { return Ok(None) };
        let now = clock::now().wall;
        value.time = if value.phase == Phase::Offline { value.time.min(now) } else { now };
        let is_over = clean_start || value.after(value.content.expiry_seconds) <= now;
        if value.content.will_delay_seconds().is_some_and(|delay| is_over || value.after(delay) <= now) {
            // Waiting would lock the client out, and later the will would follow its new messages.
            match self.is_will_unwritable(&value.content) {
                true => self.context.count_dropped(DropReason::WillObsolete, 1),
                false => self.publish_will(key, id, &value.content).await?,
            }
        }
        if is_over {
            self.count_lost_jobs(&value.content);
        }
        Ok(State::decode(&value.content.state).ok().filter(|_| !is_over))
    }

    /// Stores the content, if any, and removes what earlier holders stored. Saves are stored in the order of the calls.
    pub fn save(
        self: Rc<Self>,
        key: &Key,
        id: u64,
        content: Option<Content>,
    ) -> impl Future<Output = Result<(), SessionError>> + use<> {
        let holder = self.holder(id);
        let is_owner = self.check_owner(id);
        let saved =
            content.filter(|_| is_owner.is_ok()).map(|content| match self.progress_record(key, holder, &content) {
                Some(progress) => self.write_auxiliary(&progress),
                None => self.write(key, holder, Some(&self.value(id, Phase::Connected, content))),
            });
        let last = is_owner.map(|()| self.remove_earlier(key, holder).or(saved));
        async move {
            match last? {
                Some(last) => self.confirm(id, last).await,
                None => Ok(()),
            }
        }
    }

    /// Ends a hold, and publishes a will that has no delay. The session goes offline with `content`, or ends if that
    /// has no expiry. `None` leaves the session to the previous holder's state.
    pub async fn release(&self, key: &Key, id: u64, mut content: Option<Content>) {
        let holder = self.holder(id);
        let is_held = |entry: &Entry| entry.holder == holder && entry.value.phase != Phase::Offline;
        // Otherwise a successor or a janitor does all this, and a write would bring an old state back.
        let is_held = || {
            self.table.borrow().entries(key).iter().any(is_held)
                && self.active.borrow().get(&id).is_some_and(|it| !it.revocation.is_revoked())
        };
        if let Some(content) = content.as_mut().filter(|it| it.will_delay_seconds() == Some(0) && is_held())
            && !self.is_will_unwritable(content)
            && self.publish_will(key, id, content).await.is_ok()
        {
            content.will = None;
        }
        if !is_held() {
            // Its saves that are on their way are read back first.
            let _ = self.read_back(self.probe()).await;
            return self.abandon(id);
        }
        if content.take_if(|it| it.expiry_seconds == 0 && it.will.is_none()).is_some() {
            self.remove_earlier(key, holder);
        }
        let value = content.map(|content| self.value(id, Phase::Offline, content));
        match self.read_back(self.write(key, holder, value.as_ref())).await {
            Ok(()) => _ = self.active.borrow_mut().remove(&id),
            Err(Unavailable) => self.abandon(id),
        }
    }

    /// Whether a record can be committed now.
    pub async fn is_writable(&self, timeout: Duration) -> bool {
        within(timeout, self.probe()).await.is_ok_and(|result| result.is_ok())
    }

    fn probe(&self) -> Receipt {
        self.write(&Key::Slice { group: "".into(), index: 0 }, Holder { process: 0, id: 0 }, None)
    }

    pub fn is_held(&self, key: &Key) -> bool {
        self.table.borrow().entries(key).iter().any(|it| it.value.phase != Phase::Offline && self.is_alive(it))
    }

    /// Notices arrive in the order of these calls.
    pub fn notify(&self, holder: Holder, notice: Notice) -> Receipt {
        self.write_auxiliary(&Auxiliary::Notice(holder, notice))
    }

    /// Whether this process cleans up after `broker`: it is this one, or has left the cluster.
    fn succeeds(&self, broker: BrokerId) -> bool {
        broker == self.context.broker_id() || self.context.node.with_image(|image| image.broker(broker).is_none())
    }

    pub fn holder(&self, id: u64) -> Holder {
        Holder { process: self.context.shared.process_id, id }
    }

    fn value(&self, id: u64, phase: Phase, content: Content) -> Value {
        let (epoch, broker) = (self.active.borrow().get(&id).map_or(NONE, |it| it.epoch), self.context.broker_id());
        let broker_epoch = self.context.node.with_image(|image| image.broker(broker).map_or(-1, |it| it.epoch));
        Value { epoch, replaces: NONE, broker: (broker, broker_epoch), phase, time: clock::now().wall, content }
    }

    /// The epoch of a broker that is not fenced.
    fn registration(&self, broker: BrokerId) -> Option<i64> {
        self.context.node.with_image(|image| image.broker(broker).filter(|it| !it.fenced).map(|it| it.epoch))
    }

    /// Whether the entry's holder will release it. A later epoch than the known one is that of a broker that is
    /// starting.
    fn is_alive(&self, entry: &Entry) -> bool {
        let (broker, epoch) = entry.value.broker;
        if broker == self.context.broker_id() {
            return entry.holder == self.holder(entry.holder.id) && self.active.borrow().contains_key(&entry.holder.id);
        }
        self.context.node.with_image(|image| {
            epoch > image.offset().0 || image.broker(broker).is_some_and(|it| it.epoch <= epoch && !it.fenced)
        })
    }

    fn is_will_unwritable(&self, content: &Content) -> bool {
        content.will.as_ref().is_some_and(|will| self.publishing.is_unwritable(&will.message.topic))
    }

    async fn publish_will(&self, key: &Key, id: u64, content: &Content) -> Result<(), Unavailable> {
        let Some((will, publisher)) = content.will.as_ref().zip(key.publisher()) else { return Ok(()) };
        let holder = self.active.borrow().get(&id).map(|it| (it.revocation.writer(), it.principal.clone()));
        let (writer, principal) = holder.ok_or(Unavailable)?;
        tracing::debug!(?key, holder = ?self.holder(id), "publishing a will");
        Box::pin(self.publishing.publish_will(&will.message, (publisher, &writer), principal)).await
    }

    fn write(&self, key: &Key, holder: Holder, value: Option<&Value>) -> Receipt {
        self.append((key.encode(holder), value.map(Value::encode)))
    }

    fn write_auxiliary(&self, record: &Auxiliary) -> Receipt {
        self.append(record.encode())
    }

    fn append(&self, (key, value): (Vec<u8>, Option<Vec<u8>>)) -> Receipt {
        let Ok(partition) = state_partition(&self.context, MQTT_SESSIONS_TOPIC) else {
            return Receipt::failed(AppendError::Unavailable);
        };

        let record = NewRecord {
            timestamp: clock::now().wall,
            key: &key,
            value: value.as_deref(),
            headers: &[],
            bound_to: None,
        };
        self.publishing.producer.append(partition, &record, usize::MAX)
    }

    /// The receipt of the last tombstone.
    fn remove_earlier(&self, key: &Key, holder: Holder) -> Option<Receipt> {
        self.table.borrow().earlier(key, holder).iter().fold(None, |_, entry| Some(self.write(key, entry.holder, None)))
    }

    /// Returns when the table has the record.
    async fn read_back(&self, receipt: Receipt) -> Result<(), Unavailable> {
        self.reach(receipt.await.map_err(|_| Unavailable)?).await
    }

    async fn reach(&self, offset: Offset) -> Result<(), Unavailable> {
        let partition = state_partition(&self.context, MQTT_SESSIONS_TOPIC)?;
        within(OPERATION_TIMEOUT, self.feed.reach(Position { partition, offset })).await
    }

    async fn confirm(&self, id: u64, receipt: Receipt) -> Result<(), SessionError> {
        self.read_back(receipt).await?;
        self.check_owner(id)
    }

    pub fn check_owner(&self, id: u64) -> Result<(), SessionError> {
        let is_owner = self.active.borrow().get(&id).is_some_and(|it| it.fence.is_some() && it.epoch != NONE);
        if is_owner { Ok(()) } else { Err(SessionError::Fenced) }
    }

    /// Ends a hold without a write. A janitor treats the holder as dead.
    pub fn abandon(&self, id: u64) {
        self.active.borrow_mut().remove(&id).into_iter().for_each(|it| it.revocation.revoke());
        self.next_due.set(TimestampMs(0));
    }

    fn fence(&self, id: u64) {
        let fence = self.active.borrow_mut().get_mut(&id).and_then(|active| active.fence.take());
        fence.into_iter().for_each(|fence| fence(&self.context, id));
    }
}
