//! Makes the records of Kafka producers retained messages, within `corelog.mqtt.retained.kafka.filters`.
//!
//! One broker at a time does this, as the holder of a session that subscribes to those filters. It saves its positions
//! after the copies are committed, so its successor misses no record.

use crate::context::{Unavailable, until, within};
use crate::delivery::{BROKER_OPTIONS, Fanout, Subscriber};
use crate::log::{Position, Writer};
use crate::message::{Message, Publisher};
use crate::publishing::Publishing;
use crate::sessions::{Content, Key, OpenRequest, SessionError, Sessions, State};
use crate::stats::DropReason;
use corelog_ring::{clock, runtime};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How often it looks whether the session needs a holder, or has to be given up.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

struct Copier<'a> {
    publishing: &'a Publishing,
    sessions: &'a Rc<Sessions>,
    subscriber: Rc<Subscriber>,
    id: u64,
    writer: Writer,
}

/// On the home core, until the broker stops.
pub async fn run(publishing: Rc<Publishing>, sessions: Rc<Sessions>, fanout: Rc<Fanout>) {
    let (context, key) = (&publishing.context, Key::kafka_retained());
    while !context.config().kafka_retained_filters.is_empty() && !context.shared.is_stopping.load(Ordering::Relaxed) {
        let (id, writer) = (context.next_id(), Writer::default());
        let request = OpenRequest { revocation: writer.revocation().clone(), ..OpenRequest::default() };
        if context.node.has_broker_session()
            && !sessions.is_held(&key)
            && let Ok(previous) = sessions.open(&key, id, request, |_, _| {}).await
        {
            let copier = Copier {
                publishing: &publishing,
                sessions: &sessions,
                subscriber: Subscriber::new(&fanout, key.clone()),
                id,
                writer,
            };
            match copier.hold(&fanout, previous.unwrap_or_default()).await {
                Ok(()) => sessions.release(&key, id, Some(copier.content())).await,
                Err(_) => sessions.abandon(id),
            }
            copier.subscriber.close();
        }
        runtime::sleep(CHECK_INTERVAL).await;
    }
}

impl Copier<'_> {
    /// Returns when the session has to be handed over.
    async fn hold(&self, fanout: &Fanout, mut previous: State) -> Result<(), SessionError> {
        let (context, subscriber) = (&self.publishing.context, &self.subscriber);
        let filters = &context.config().kafka_retained_filters;
        previous.subscriptions.retain(|it| filters.contains(&it.text));
        let interests = fanout.follow(filters.iter().map(|it| &**it));
        let resumed = fanout.follow(previous.subscriptions.iter().map(|it| &*it.text));
        let unchecked = fanout.reach(&interests, &mut previous).await?;
        subscriber.resume(previous, &resumed, &unchecked);
        interests.iter().for_each(|it| _ = subscriber.subscribe(it, BROKER_OPTIONS, &subscriber.unread()));
        subscriber.wakeup.register().await;
        let (mut saved, mut next_save) = (None, clock::mono());
        while self.sessions.check_owner(self.id).is_ok()
            && !context.shared.is_stopping.load(Ordering::Relaxed)
            && !subscriber.is_stale()
        {
            if clock::mono() >= next_save && saved != Some(self.content()) {
                (saved, next_save) = (Some(self.content()), clock::mono().plus(SAVE_INTERVAL));
                self.sessions.clone().save(&subscriber.key, self.id, saved.clone()).await?;
            }
            subscriber.ask_for_more();
            let _ = within(CHECK_INTERVAL, until(|| subscriber.next_bytes())).await;
            self.copy_queued().await?;
        }
        Ok(())
    }

    async fn copy_queued(&self) -> Result<(), Unavailable> {
        let (mut last, mut copies) = (BTreeMap::new(), Vec::new());
        last.extend(std::iter::from_fn(|| self.subscriber.pop_if(|_| true)).map(|it| (it.message.topic.clone(), it)));
        for delivery in last.into_values() {
            if self.publishing.may_retain(&delivery.message, Publisher::NONE).await? {
                let offset = delivery.cursor().map_or(delivery.position.offset, |it| it.offset);
                copies.push((Message::clone(&delivery.message), Position { offset, ..delivery.position }));
            } else {
                self.publishing.context.count_dropped(DropReason::PublishRefused, 1);
            }
        }
        self.publishing.retain_committed(copies, &self.writer).await
    }

    fn content(&self) -> Content {
        let mut state = State::default();
        self.subscriber.save(&mut state);
        Content {
            expiry_seconds: self.publishing.context.config().session_expiry_seconds_max,
            state: state.encode(),
            ..Content::default()
        }
    }
}
