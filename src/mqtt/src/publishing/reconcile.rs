//! Makes the offsets of the records decide which message is retained.
//!
//! Two publishers may commit their copies in one order and their records in the other. So each compares after its record is
//! committed, and before it acknowledges. If the retained message is another, and its own record is the last retained one
//! of that MQTT topic, it writes the copy again. That write may race too, so it then compares again, for whichever record
//! is last. It stops at a record that was committed after its last write: that record's publisher compares later.

use super::Publishing;
use crate::context::{OPERATION_TIMEOUT, Unavailable, within};
use crate::log::{self, Cursor, Position, Walk, Writer};
use crate::message::{Message, Publisher, is_retained};
use crate::retained::Retained;
use crate::topics::covers;
use corelog_base::TopicIdPartition;
use corelog_cluster::peer::leader::OffsetSpec;
use corelog_record::Record;
use corelog_ring::{clock, runtime};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A copy whose record has not appeared belongs to a later message, unless its publisher has failed. The pause before the
/// next comparison doubles up to this, and then the copy is replaced.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// One MQTT topic whose retained message is not known to be right.
struct Check {
    expected: Message,
    /// The last retained record so far.
    last: Option<Found>,
    retained: Option<Arc<Message>>,
    /// The record of `retained` has been seen.
    is_retained_committed: bool,
    /// The copy was written again after the last search.
    is_rewritten: bool,
}

struct Found {
    message: Message,
    position: Position,
    user: Option<Vec<u8>>,
    client_id: Vec<u8>,
}

type Checks = BTreeMap<String, Check>;

impl Check {
    fn is_right(&self) -> bool {
        let is_removal = || self.expected.payload.is_empty() || self.expected.is_expired(clock::now().wall);
        self.retained.as_ref().map_or_else(is_removal, |it| it.has_content_of(&self.expected))
    }

    fn observe(&mut self, position: Position, record: &Record<'_>, kafka_filters: &[String]) {
        let of_kafka =
            || kafka_filters.iter().any(|filter| covers(filter, &self.expected.topic)).then_some(Publisher::NONE);
        let Some(Publisher { user, client_id }) =
            Publisher::verified(record, true).or_else(of_kafka).filter(|_| is_retained(record))
        else {
            return;
        };
        let message = Message::from_record(&self.expected.topic, self.expected.route, record);
        self.is_retained_committed |=
            self.retained.as_ref().map_or(message.payload.is_empty(), |it| it.has_content_of(&message));
        self.last = Some(Found { message, position, user: user.map(Vec::from), client_id: client_id.into() });
    }

    /// After a search: whether this publisher still has to correct it.
    fn stays_open(&mut self) -> bool {
        let Some(last) = &self.last else { return false };
        if std::mem::take(&mut self.is_rewritten) {
            self.expected = last.message.clone();
        }
        last.message.has_content_of(&self.expected) && !self.is_right()
    }
}

impl Publishing {
    /// For messages whose copies and records are committed, each with the position that its copy follows.
    pub async fn reconcile(&self, copies: Vec<(Message, Position)>, writer: &Writer) -> Result<(), Unavailable> {
        self.compare(copies, false, writer).await
    }

    /// For committed records that have no copies, each with its position.
    pub async fn retain_committed(
        &self,
        records: Vec<(Message, Position)>,
        writer: &Writer,
    ) -> Result<(), Unavailable> {
        self.compare(records, true, writer).await
    }

    async fn compare(
        &self,
        copies: Vec<(Message, Position)>,
        is_retained_committed: bool,
        writer: &Writer,
    ) -> Result<(), Unavailable> {
        if copies.is_empty() {
            return Ok(());
        }
        let retained = self.retained_of(copies.iter().map(|(it, _)| it.topic.clone()).collect()).await?;
        let mut conflicts = BTreeMap::<TopicIdPartition, (Position, Checks)>::new();
        for ((expected, follows), retained) in copies.into_iter().zip(retained) {
            let check = Check { expected, last: None, retained, is_retained_committed, is_rewritten: false };
            if !check.is_right() {
                let (from, checks) = conflicts.entry(follows.partition).or_insert((follows, Checks::new()));
                *from = follows.min(*from);
                checks.insert(check.expected.topic.clone(), check);
            }
        }
        for (from, checks) in conflicts.into_values() {
            within(OPERATION_TIMEOUT, Box::pin(self.resolve(from, checks, writer))).await??;
        }
        Ok(())
    }

    async fn resolve(&self, mut from: Position, mut checks: Checks, writer: &Writer) -> Result<(), Unavailable> {
        let mut pause = Duration::from_millis(1);
        loop {
            self.search(&mut from, &mut checks).await?;
            checks.retain(|_, check| check.stays_open());
            if checks.is_empty() {
                return Ok(());
            }
            let mut receipts = Vec::new();
            for check in checks.values_mut().filter(|it| it.is_retained_committed || pause > PAUSE_MAX) {
                let Some(Found { message, position, user, client_id }) = &check.last else { continue };
                receipts.push(self.retain(
                    *position,
                    message,
                    (Publisher { user: user.as_deref(), client_id }, writer),
                ));
                check.is_rewritten = true;
            }
            if receipts.is_empty() {
                runtime::sleep(pause).await;
                pause *= 2;
            }
            for receipt in receipts {
                receipt.await.map_err(|_| Unavailable)?;
            }
            let retained = self.retained_of(checks.keys().cloned().collect()).await?;
            checks.values_mut().zip(retained).for_each(|(check, retained)| check.retained = retained);
        }
    }

    /// Reads on to the partition's end.
    async fn search(&self, from: &mut Position, checks: &mut Checks) -> Result<(), Unavailable> {
        let end = log::offset_at(&self.context, from.partition, OffsetSpec::HighWatermark).await?;
        let mut walk = Walk::new(&self.context, &self.cache, from.partition, Cursor::at(from.offset));
        while let Some(run) = walk.next_run(end).await? {
            for (Cursor { offset, .. }, _, record, _) in run.records() {
                if let Some(check) = record.key.and_then(|key| checks.get_mut(std::str::from_utf8(key).ok()?)) {
                    check.observe(Position { offset, ..*from }, &record, &self.context.config().kafka_retained_filters);
                }
            }
        }
        from.offset = walk.cursor.offset;
        Ok(())
    }

    async fn retained_of(&self, topics: Vec<String>) -> Result<Vec<Option<Arc<Message>>>, Unavailable> {
        self.context.ask(self.context.shared.home_core, |it: Rc<Retained>| async move { it.get(topics).await }).await?
    }
}
