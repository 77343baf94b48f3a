//! A member's stop: the controlled shutdown, or keeping the session for a restart in place.

use super::{Member, Tasks, crash_watch, repairs};
use crate::node::stop;
use crate::shard::cluster::membership::BrokerState;
use crate::shard::replication::has_unrecorded_isr_changes;
use crate::shard::{Ending, call_all};
use corelog_config::failover::SESSION_WAIT_MIN;
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::time::Duration;

/// A broker that has failed tries a controlled shutdown too, but briefly.
const FAILED_SHUTDOWN_MAX: Duration = Duration::from_secs(3);
/// The wait for the metadata of the hand-over, by which pending requests are answered instead of cut off.
const LAST_IMAGE_MAX: Duration = Duration::from_secs(1);
/// How long a restart waits for AlterPartition requests to reach the metadata, and how often it looks.
const ISR_CHANGES_MAX: Duration = Duration::from_secs(5);
const ISR_CHANGES_POLL: Duration = Duration::from_millis(10);

impl Member {
    /// Returns the broker epoch if the next process may continue this one's session.
    pub(super) async fn stop(&self, ending: &Ending, mut tasks: Tasks) -> Option<i64> {
        let shard = &self.shard;
        let failed = matches!(ending, Ending::Failed(_));
        if *ending != Ending::Restart
            && let Some(heartbeat) = tasks.heartbeat.take()
        {
            if self.config.controlled_shutdown {
                let limit = self.config.controlled_shutdown_timeout;
                self.hand_over(if failed { limit.min(FAILED_SHUTDOWN_MAX) } else { limit }).await;
            }
            heartbeat.cancel().await;
        }
        if *ending == Ending::Restart {
            crash_watch::announce_restart(self).await;
        }
        let deadline = clock::mono().plus(ISR_CHANGES_MAX);
        while *ending == Ending::Restart && self.has_unrecorded_isr_changes().await && clock::mono() < deadline {
            runtime::sleep(ISR_CHANGES_POLL).await;
        }
        self.facts().state = BrokerState::ShuttingDown;
        self.changed.notify();
        for task in tasks.reporters {
            task.cancel().await;
        }
        let opened_logs = tasks.publisher.is_some();
        match tasks.publisher {
            Some(publisher) => publisher.await,
            None => shard.shared.log_dirs.leave_unrecovered(),
        }
        stop::stop_serving(shard).await;
        let may_lack_records = repairs::leave_unclean(shard);
        let keeps_session = *ending == Ending::Restart && !may_lack_records && !self.has_unrecorded_isr_changes().await;
        let closed = stop::close_logs(shard).await;
        // The local metadata log is only a copy, so the logs are clean even if closing it fails.
        self.closing.set(true);
        self.changed.notify();
        if let Some(observer) = tasks.observer {
            observer.await;
        }
        if let Some(heartbeat) = tasks.heartbeat {
            heartbeat.cancel().await;
        }
        let clean_epoch = (closed && !(failed && opened_logs)).then(|| self.lifecycle.borrow().epoch());
        stop::finish(shard, clean_epoch).await;
        let lifecycle = self.lifecycle.borrow();
        lifecycle.accepted_epoch().filter(|_| keeps_session && !lifecycle.is_fenced())
    }

    /// The next process would not know of such a change, and could commit records without a replica that the controller adds.
    async fn has_unrecorded_isr_changes(&self) -> bool {
        let answers = call_all(&self.shard, |shard| async move { has_unrecorded_isr_changes(&shard) }).await;
        answers.into_iter().any(|pending| pending.unwrap_or(true))
    }

    /// Asks the controller to move all leaderships away. Gives up after `limit`, or when no controller answers.
    async fn hand_over(&self, limit: Duration) {
        let may_exit = || self.lifecycle.borrow().next_request().is_none();
        self.lifecycle.borrow_mut().shut_down();
        if may_exit() {
            return;
        }
        tracing::info!("controlled shutdown: moving partition leadership to other brokers");
        self.facts().state = BrokerState::PendingControlledShutdown;
        self.shard.membership.heartbeat_wanted.notify();
        let began = clock::mono();
        while !may_exit() {
            let last_contact = self.lifecycle.borrow().last_contact().unwrap_or(began);
            let deadline = began.plus(limit).min(last_contact.plus(self.config.session_timeout.max(SESSION_WAIT_MIN)));
            if clock::mono() >= deadline {
                let controllers = &self.config.controllers_property;
                return tracing::warn!(
                    "no controller confirmed the controlled shutdown ({controllers}); stopping anyway"
                );
            }
            or(self.changed.listen(), runtime::sleep_until(deadline)).await;
        }
        let fenced = self.until(|| (!self.is_unfenced_in(&self.shard.image())).then_some(()));
        or(fenced, runtime::sleep(LAST_IMAGE_MAX)).await;
        tracing::info!("controlled shutdown completed");
    }
}
