//! SUBSCRIBE and UNSUBSCRIBE.

use super::inbound::Inbound;
use super::{Connection, End};
use crate::codec::{ProtocolError, Qos, Reason, RetainHandling, SubscriptionOptions, Version, encode};
use crate::delivery::{Delivery, Origin, Subscriber};
use crate::retained::Retained;
use crate::sessions::SLICES;
use crate::shared::{Groups, Member};
use crate::topics::{filter_of, is_shared, share_name};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// A session is written as one record.
const FILTER_BYTES_MAX: usize = 256 << 10;
/// The most retained messages that wait for one subscriber. They share their memory with the broker's copy.
const RETAINED_MAX: usize = 1_000_000;
/// The same while the memory for them is used up.
const RETAINED_GUARANTEED: usize = 1000;

impl Connection {
    pub(super) async fn subscribe(
        self: Rc<Self>,
        packet_id: u16,
        mut filters: Vec<(String, SubscriptionOptions)>,
    ) -> Result<(), End> {
        let mut results = self.check_filters(&mut filters)?;
        // The client's own earlier messages are history too.
        self.await_inbound(Inbound::is_settled).await?;
        let granted = filters.iter().zip(&results).filter(|(_, result)| result.is_ok());
        let (shared, own): (Vec<_>, Vec<_>) =
            granted.map(|((text, options), _)| (&**text, *options)).partition(|it| is_shared(it.0));
        let (followed, early) = self.subscriber.prepare(&own).await?;

        self.is_subscribing.set(true);
        let (count_before, unread, queued) =
            (self.subscription_count(), self.subscriber.unread(), self.subscriber.queue_len());
        let (mut wanting, mut added) = (Vec::new(), BTreeSet::new());
        for (filter, options) in own.iter().copied() {
            let is_new = self.subscriber.subscribe(filter, options, &unread);
            added.extend(is_new.then_some(filter));
            let handling = options.retain_handling;
            wanting.extend(
                (handling == RetainHandling::Always || handling == RetainHandling::IfNew && is_new)
                    .then_some((filter, options)),
            );
        }
        let shared = Vec::from_iter(shared.into_iter().map(|(text, options)| (Arc::from(text), options)));
        for subscription in &shared {
            let known = &mut *self.shared_subscriptions.borrow_mut();
            known.retain(|(text, _)| *text != subscription.0);
            known.push(subscription.clone());
        }
        self.context().counts().subscriptions += (self.subscription_count() - count_before) as u64;
        drop(followed);
        self.subscriber.insert_at(queued, early);

        let refused = self.queue_retained(wanting, queued).await?;
        // One that existed before stays, or its backlog would be lost.
        refused.intersection(&added).for_each(|filter| _ = self.remove_subscription(filter));
        for (_, result) in filters.iter().zip(&mut results).filter(|((text, _), _)| refused.contains(&**text)) {
            *result = Err(Reason::QuotaExceeded);
        }
        if self.session.is_persistent() || !shared.is_empty() {
            self.save().await?;
        }
        self.join_groups(&shared).await?;
        encode::suback(&mut self.inbound.borrow_mut().ready, self.version, packet_id, &results);
        self.is_subscribing.set(false);
        Ok(())
    }

    /// The QoS or the refusal of each filter.
    fn check_filters(
        &self,
        filters: &mut [(String, SubscriptionOptions)],
    ) -> Result<Vec<Result<Qos, Reason>>, ProtocolError> {
        let (context, mut known) = (self.context(), BTreeSet::new());
        self.for_each_subscription(|text, _| _ = known.insert(text.to_owned()));
        let (mut text_bytes, mut memory) = (known.iter().map(String::len).sum::<usize>(), 0);
        let mut check = |(text, options): &mut (String, SubscriptionOptions)| {
            let Some(filter) = filter_of(text) else {
                let invalid = ProtocolError::malformed("a topic filter is invalid, or has more than 200 levels");
                return if self.version == Version::V5 { Ok(Err(Reason::TopicFilterInvalid)) } else { Err(invalid) };
            };
            if is_shared(text) && options.no_local {
                return Err(ProtocolError::violation("No Local in a shared subscription"));
            }
            if !self.clients.access.may_subscribe(&self.user, filter, share_name(text)) {
                return Ok(Err(Reason::NotAuthorized));
            }
            if !known.contains(text) {
                let bytes = Subscriber::bytes_of(text) * if is_shared(text) { SLICES.into() } else { 1 };
                let fits =
                    known.len() < context.config().subscriptions_max && text_bytes + text.len() <= FILTER_BYTES_MAX;
                if !fits || !context.shared.sessions.has_room(memory + bytes) {
                    tracing::warn!(
                        client_id = %self.user.client_id,
                        "MQTT subscription refused: corelog.mqtt.max.subscriptions, corelog.mqtt.sessions.max.bytes \
                         or 256 KiB of filters are reached"
                    );
                    return Ok(Err(Reason::QuotaExceeded));
                }
                (text_bytes, memory) = (text_bytes + text.len(), memory + bytes);
                known.insert(text.clone());
            }
            // A slice and a member's session are separate records, so a failover may deal a message again.
            options.qos = if is_shared(text) { options.qos.min(Qos::AtLeastOnce) } else { options.qos };
            Ok(Ok(options.qos))
        };
        filters.iter_mut().map(&mut check).collect()
    }

    /// Puts the retained messages before the live ones that came meanwhile. Returns the filters that match too many.
    async fn queue_retained<'a>(
        &self,
        mut wanting: Vec<(&'a str, SubscriptionOptions)>,
        queued: usize,
    ) -> Result<BTreeSet<&'a str>, End> {
        if wanting.is_empty() {
            return Ok(BTreeSet::new());
        }
        // A repeated filter is searched once.
        let mut seen = BTreeSet::new();
        wanting.retain(|(filter, _)| seen.insert(*filter));
        let (context, filters) = (self.context(), wanting.iter().map(|(filter, _)| (*filter).to_owned()).collect());
        let limit = || if context.outbound_retained.is_exhausted() { RETAINED_GUARANTEED } else { RETAINED_MAX };
        let count_max = limit().saturating_sub(queued);
        let found = context
            .ask(context.shared.home_core, move |it: Rc<Retained>| async move { it.find(filters, count_max).await })
            .await??;
        let (mut deliveries, mut refused) = (Vec::new(), BTreeSet::new());
        for ((filter, options), entries) in wanting.iter().zip(found) {
            let entries = entries.filter(|it| it.is_empty() || queued + deliveries.len() + it.len() <= limit());
            refused.extend(entries.is_none().then_some(*filter));
            deliveries.extend(entries.into_iter().flatten().map(|(message, position)| {
                let mut delivery = Delivery::new(message, position, Origin::Retained);
                delivery.add_subscription(*options);
                Delivery { retain: true, ..delivery }
            }));
        }
        self.subscriber.insert_at(queued, deliveries);
        Ok(refused)
    }

    pub(super) async fn unsubscribe(self: Rc<Self>, packet_id: u16, filters: Vec<String>) -> Result<(), End> {
        self.await_inbound(Inbound::is_settled).await?;
        let reason = |text: &String| {
            if self.remove_subscription(text) { Reason::Success } else { Reason::NoSubscriptionExisted }
        };
        let reasons: Vec<_> = filters.iter().map(reason).collect();
        if reasons.contains(&Reason::Success)
            && (self.session.is_persistent() || filters.iter().any(|it| is_shared(it)))
        {
            self.save().await?;
        }
        encode::unsuback(&mut self.inbound.borrow_mut().ready, self.version, packet_id, &reasons);
        Ok(())
    }

    /// Returns whether there was one.
    fn remove_subscription(&self, text: &str) -> bool {
        let index = self.shared_subscriptions.borrow().iter().position(|(known, _)| **known == *text);
        let shared = index.map(|index| self.shared_subscriptions.borrow_mut().remove(index).0);
        let existed = shared.map(|text| self.leave_group(text)).is_some() || self.subscriber.unsubscribe(text);
        self.context().counts().subscriptions -= u64::from(existed);
        existed
    }

    pub(super) fn for_each_subscription(&self, mut visit: impl FnMut(&str, SubscriptionOptions)) {
        self.subscriber.for_each_subscription(&mut visit);
        self.shared_subscriptions.borrow().iter().for_each(|(text, options)| visit(text, *options));
    }

    pub(super) fn subscription_count(&self) -> usize {
        let mut count = 0;
        self.for_each_subscription(|_, _| count += 1);
        count
    }

    /// The stored session must have these subscriptions.
    pub(super) async fn join_groups(&self, subscriptions: &[(Arc<str>, SubscriptionOptions)]) -> Result<(), End> {
        let context = self.context();
        for (text, options) in subscriptions.iter().cloned() {
            self.clients.fanout.members.borrow_mut().insert(self.id, self.subscriber.clone());
            let member =
                Member { id: self.id, core: context.node.core(), options, window: self.receive_maximum.into() };
            context.ask(context.shared.home_core, move |groups: Rc<Groups>| groups.join(text, member)).await??;
        }
        Ok(())
    }

    fn leave_group(&self, text: Arc<str>) {
        let (context, id) = (self.context(), self.id);
        context.tell(context.shared.home_core, move |groups: Rc<Groups>| groups.leave(&text, id));
    }

    /// At the end of the connection. Other members get what it has not acknowledged.
    pub(super) fn leave_groups(&self) {
        let (context, id) = (self.context(), self.id);
        if self.clients.fanout.members.borrow_mut().remove(&id).is_some() {
            self.return_tickets();
            self.shared_subscriptions.borrow().iter().for_each(|(text, _)| self.leave_group(text.clone()));
            context.tell(context.shared.home_core, move |groups: Rc<Groups>| groups.take_back(id));
        }
    }
}
