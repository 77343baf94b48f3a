//! Applies the records of the sessions' partition, and tells those whom they concern.

use super::auxiliary::{self, Auxiliary, Notice};
use super::fencing::Registration;
use super::record::{Holder, Key, Phase, Value};
use super::state::read_positions;
use super::table::Table;
use super::{NONE, Sessions, State, janitor};
use crate::codec::{ProtocolError, Reader};
use crate::log::{Chunk, Positions};
use crate::stats::DropReason;
use corelog_base::{Offset, TimestampMs};
use corelog_record::Record;
use corelog_ring::runtime;

const REPORTED_AT_ONCE: usize = 1000;

/// What the parts above the sessions learn from the partition.
pub enum Update<'a> {
    /// The state with which a session would resume. It is empty if the session has ended.
    State(&'a Key, &'a State),
    /// Only its positions have changed.
    Progress(&'a Key, &'a Positions),
    /// For a holder in this process, by its id.
    Notice(u64, &'a Notice),
}

pub(super) type Observer = Box<dyn Fn(&Update<'_>)>;

impl Sessions {
    pub fn observe(&self, observer: impl Fn(&Update<'_>) + 'static) {
        self.observers.borrow_mut().push(Box::new(observer));
    }

    fn report(&self, update: &Update<'_>) {
        self.observers.borrow().iter().for_each(|observer| observer(update));
    }

    fn report_state(&self, key: &Key) {
        if self.context.shared.routing.has_history() {
            let state =
                self.table.borrow().latest_state(key).and_then(|it| State::decode(&it.value.content.state).ok());
            self.report(&Update::State(key, &state.unwrap_or_default()));
        }
    }

    /// For the sessions that were read before the mappings were known.
    pub(super) async fn report_all(&self) {
        let keys = Vec::from_iter(self.table.borrow().after(None).map(|(key, _)| key.clone()));
        for keys in keys.chunks(REPORTED_AT_ONCE) {
            keys.iter().for_each(|key| self.report_state(key));
            runtime::yield_now().await;
        }
    }

    pub(super) fn apply(&self, chunk: &Chunk) {
        let (bytes_before, usage) = (self.table.borrow().bytes, &self.context.shared.sessions);
        if self.topic_id.replace(chunk.partition.topic_id) != chunk.partition.topic_id || chunk.next < chunk.from {
            self.revoke_all_here();
            self.producers.registered.take();
            self.revoked.take();
            let table = self.table.take();
            for (key, _) in table.after(None) {
                usage.replace_in_share(key.user(), table.user_bytes(key), 0);
                self.report_state(key);
            }
        }
        let mut next = chunk.from;
        // Compaction was faster than this broker, and may have removed a notice.
        let mut check_for_gap = |offset: Offset| {
            if std::mem::replace(&mut next, offset.plus(1)) < offset {
                self.revoke_all_here();
            }
        };
        for (offset, _, record) in chunk.records() {
            check_for_gap(offset);
            if self.apply_record(offset, &record).is_err() {
                self.context.count_dropped(DropReason::InvalidRecord, 1);
            }
        }
        check_for_gap(chunk.next);
        usage.total.replace(bytes_before, self.table.borrow().bytes);
    }

    fn revoke_all_here(&self) {
        let owners = Vec::from_iter(self.active.borrow().iter().filter(|(_, it)| it.epoch != NONE).map(|(id, _)| *id));
        owners.into_iter().for_each(|id| self.revoke_here(id));
    }

    fn revoke_here(&self, id: u64) {
        self.active.borrow().get(&id).into_iter().for_each(|it| it.revocation.revoke());
        self.fence(id);
    }

    fn apply_record(&self, offset: Offset, record: &Record<'_>) -> Result<(), ProtocolError> {
        let key = record.key.unwrap_or_default();
        if key.first() != Some(&auxiliary::VERSION) {
            let (key, holder) = Key::decode(key)?;
            if self.apply_heartbeat(&key, holder) {
                return Ok(());
            }
            let latest = || self.table.borrow().latest_state(&key).map(|it| it.offset);
            let before = latest();
            self.apply_entry(&key, holder, offset, record.value.map(Value::decode).transpose()?);
            if latest() != before {
                self.report_state(&key);
            }
            return Ok(());
        }
        match Auxiliary::decode(key, record.value)? {
            Auxiliary::Progress(key, holder, None) => _ = self.with_progress.borrow_mut().remove(&(key, holder)),
            Auxiliary::Progress(key, holder, Some((from, tail))) => {
                let known = self.table.borrow().entry(&key, holder).map(|it| it.value.clone());
                if let Some(mut value) = known.filter(|it| it.phase == Phase::Connected)
                    && let Some(head) = value.content.state.get(..from as usize)
                {
                    (value.content.state, value.replaces) = ([head, &tail].concat().into(), NONE);
                    self.apply_entry(&key, holder, offset, Some(value));
                    self.report(&Update::Progress(&key, &read_positions(&mut Reader(&tail))?));
                }
                self.with_progress.borrow_mut().insert((key, holder));
            }
            Auxiliary::Producer(process, id, target) => {
                let mut registered = self.producers.registered.borrow_mut();
                registered.remove(&(process, id));
                registered.extend(target.map(|(broker, partition)| {
                    ((process, id), Registration { broker, partition, offset, is_overdue: false })
                }));
            }
            Auxiliary::Mapping(broker, process, period) => self.apply_mapping((broker, process), period),
            Auxiliary::Notice(holder, Notice::Revoke) => {
                self.revoked.borrow_mut().insert(holder);
                if holder == self.holder(holder.id) {
                    self.is_taken_for_dead.set(self.is_taken_for_dead.get() || self.is_active(holder.id));
                    self.revoke_here(holder.id);
                }
            }
            Auxiliary::Notice(holder, _) if holder != self.holder(holder.id) => {}
            Auxiliary::Notice(holder, notice) => self.report(&Update::Notice(holder.id, &notice)),
        }
        Ok(())
    }

    fn apply_entry(&self, key: &Key, holder: Holder, offset: Offset, value: Option<Value>) {
        let stored = value.as_ref().map(|it| (it.phase, it.epoch, it.replaces));
        tracing::debug!(?key, ?holder, %offset, ?stored, "read a record of an MQTT session");
        if value.is_none() {
            self.revoked.borrow_mut().note_tombstone(holder);
        } else if self.revoked.borrow().is_removed(holder) {
            // Compaction would keep the late record in place of the first tombstone.
            self.write(key, holder, None);
            return;
        }
        if holder == self.holder(holder.id) {
            self.apply_to_own(key, holder, offset, value.as_ref());
        }
        self.brokers_seen.borrow_mut().extend(value.as_ref().map(|it| it.broker.0));
        let members = |table: &Table| {
            let value = table.entry(key, holder).map(|it| &it.value).filter(|it| !it.content.groups.is_empty());
            value.map(|it| (it.phase, it.content.groups.clone()))
        };
        let (before, user_bytes) = (members(&self.table.borrow()), self.table.borrow().user_bytes(key));
        let deposed = self.table.borrow_mut().apply(key, holder, offset, value);
        self.context.shared.sessions.replace_in_share(key.user(), user_bytes, self.table.borrow().user_bytes(key));
        deposed.into_iter().filter(|it| *it == self.holder(it.id)).for_each(|holder| self.fence(holder.id));
        self.next_due.set(janitor::earliest_due(self, key).min(self.next_due.get()));
        if before != members(&self.table.borrow()) {
            self.next_due.set(TimestampMs(0));
            self.members_changed.notify();
        } else if matches!((key, stored), (Key::Slice { .. }, Some((Phase::Offline, ..))))
            && holder != self.holder(holder.id)
        {
            self.members_changed.notify();
        }
    }

    fn apply_to_own(&self, key: &Key, holder: Holder, offset: Offset, value: Option<&Value>) {
        let Some(value) = value else {
            self.active.borrow_mut().entry(holder.id).and_modify(|active| active.is_removed = true);
            return self.revoke_here(holder.id);
        };
        if value.epoch == NONE {
            self.active.borrow_mut().entry(holder.id).and_modify(|active| active.epoch = offset);
        } else if value.replaces != NONE {
            self.is_taken_for_dead.set(self.is_taken_for_dead.get() || self.is_active(holder.id));
        } else if self.active.borrow().get(&holder.id).is_some_and(|it| it.is_removed) {
            // A save that was on its way must not bring an old state and its will back.
            self.write(key, holder, None);
        }
    }
}
