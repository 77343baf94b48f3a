//! Runs the balancer while this node is the active controller. The steps run on a background thread, so that planning
//! delays no heartbeat. A balancer that is off and has no request holds no timer and asks for no reports.

use super::Shard;
use corelog_base::local::Event;
use corelog_base::{BrokerId, ErrorCode};
use corelog_cluster::balancer::{Balancer, BalancerStatus, Marker, Markers, Report, Reports, State, Step};
use corelog_cluster::controller::{Decision, LocalNode, Mode, apply_balancer_changes};
use corelog_config::failover::SESSION_WAIT_MIN;
use corelog_config::{BalancerMode, LiveSettings};
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Between two steps while replicas move, unless the interval is shorter.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// A step is followed by a pause of at least this many times its duration.
const PAUSE_FACTOR: u32 = 4;
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Balancing {
    /// The brokers whose next heartbeat is answered with a request for their load.
    wanted: RefCell<BTreeSet<BrokerId>>,
    received: RefCell<BTreeMap<BrokerId, Report>>,
    status: RefCell<Arc<BalancerStatus>>,
    /// The brokers' configuration has changed, and with it perhaps the mode or a request.
    pub(super) reconfigured: Event,
}

impl Balancing {
    /// Valid only on the active controller.
    pub fn status(&self) -> Arc<BalancerStatus> {
        self.status.borrow().clone()
    }

    /// Takes the load from an accepted heartbeat. Returns whether the broker should send it with its next one.
    pub fn exchange_load(&self, broker: BrokerId, report: Option<Report>) -> bool {
        self.received.borrow_mut().extend(report.map(|report| (broker, report)));
        self.wanted.borrow_mut().remove(&broker)
    }

    /// Never returns. It is dropped when this node stops leading.
    pub(super) async fn run(&self, shard: &Shard) {
        self.status.replace(Arc::new(State::Starting.status(&shard.live().balancer)));
        loop {
            let reconfigured = self.reconfigured.listen();
            // The error means that this node is deposed.
            let _ = self.balance_while_needed(shard).await;
            reconfigured.await;
        }
    }

    async fn balance_while_needed(&self, shard: &Shard) -> Result<(), ErrorCode> {
        let node = LocalNode::of(&shard.shared.config, Mode::Quorum);
        let (mut state, mut asked_all_at) = (Box::<(Balancer, Reports)>::default(), None);
        // The broker epoch of each whose first report was awaited.
        let mut awaited = BTreeMap::new();
        loop {
            let reconfigured = self.reconfigured.listen();
            let observed = shard.control.decide(|active, image, at| {
                Decision::unchanged((Arc::new(image.clone()), active.ineligible_brokers(image, at.now.mono)))
            });
            let (image, ineligible) = observed.await?;
            let (own, all) = image.broker_configs(node.id);
            let (config, markers) =
                (LiveSettings::new(&shard.shared.config, &own, &all).balancer, Markers::of_image(&image));
            if config.mode == BalancerMode::Off && !markers.need_balancer() {
                self.status.replace(Arc::new(State::Off.status(&config)));
                self.wanted.take();
                self.received.take();
                return Ok(());
            }
            let began = clock::mono();
            self.wanted.borrow_mut().extend(markers.moves().map(|it| BrokerId(it.to)));
            if asked_all_at.is_none_or(|at| began.since(at) >= config.interval) {
                self.wanted.replace(image.live_brokers().map(|broker| broker.id).collect());
                if asked_all_at.replace(began).is_none() {
                    self.status.replace(Arc::new(State::Starting.status(&config)));
                    self.received.take();
                }
            }
            // A plan without a broker that has just started would give its share to the others.
            let new = image
                .live_brokers()
                .filter(|it| it.reports_log_ends() && awaited.insert(it.id, it.epoch) != Some(it.epoch));
            let unmeasured = Vec::from_iter(new.map(|it| it.id));
            if !unmeasured.is_empty() {
                self.await_reports(shard, &unmeasured).await;
                continue;
            }
            let (received, seen, interval) = (self.received.take(), image.clone(), config.interval);
            let step;
            (step, state) = runtime::blocking_in_background(move || {
                let (balancer, reports) = &mut *state;
                received.into_iter().for_each(|(broker, report)| reports.add(broker, report));
                (balancer.step(&reports.view(&seen, ineligible), &config, began), state)
            })
            .await;
            self.wanted.borrow_mut().extend(state.1.missing(&image));
            let pause = BUSY_INTERVAL.min(interval).max((clock::mono().since(began) * PAUSE_FACTOR).min(interval));
            let Step { changes, status } = step;
            let is_busy =
                !changes.is_empty() || *status.state == *State::Moving.name() || markers.has(&Marker::Rebalance);
            let applied = shard.control.decide(|active, latest, _| {
                apply_balancer_changes(latest, &image, changes, node, &active.avoided_leaders)
            });
            if applied.await? {
                self.publish(status);
            }
            runtime::sleep(pause).await;
            if !is_busy {
                or(reconfigured, runtime::sleep(interval - pause)).await;
            }
        }
    }

    /// Java brokers send none, and neither do older releases. Their replicas are planned by counts.
    async fn await_reports(&self, shard: &Shard, brokers: &[BrokerId]) {
        self.wanted.borrow_mut().extend(brokers);
        let (now, session_ms) = (clock::mono(), shard.shared.config.settings.number("broker.session.timeout.ms"));
        let deadline = now.plus_ms(session_ms).max(now.plus(SESSION_WAIT_MIN));
        let is_missing = || brokers.iter().any(|id| !self.received.borrow().contains_key(id));
        while is_missing() && clock::mono() < deadline {
            runtime::sleep(REPORT_POLL_INTERVAL).await;
        }
    }

    fn publish(&self, status: BalancerStatus) {
        if status.state != self.status().state {
            let obstacle = status.obstacles.first().map(|text| &**text);
            tracing::info!(obstacle, "the balancer is {}", status.state);
        }
        self.status.replace(Arc::new(status));
    }
}
