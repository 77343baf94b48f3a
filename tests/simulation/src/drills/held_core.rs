//! One long step holds a shard's thread, while the node's other threads go on.

use super::Drill;
use crate::coverage::count;
use crate::random::{millis, one_in, pause};
use corelog::ring::runtime::sleep;
use corelog::ring::sim;
use std::time::Duration;

/// Longer than a session, and well below this drill's stall timeout of 6 s.
const SHORT_HOLD_MS: std::ops::Range<u64> = 2000..3500;
/// The stall timeout, a third of it between two calls to an idle core, and a margin.
const FENCED_WITHIN: Duration = Duration::from_secs(10);
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// Only a hold beyond the stall timeout fences the broker, and none deposes the controller.
pub(super) async fn run(drill: &Drill) {
    drill.create(false).await;
    drill.write_plain(2).await;
    pause(2000..3000).await;
    let cluster = &drill.cluster;
    let (node, controller) = (cluster.any_broker(), cluster.metadata().active_controller());
    let core = if one_in(2) { 0 } else { sim::random(64) as usize };
    let hold = |duration| {
        tracing::info!("FAULT core {core} of broker {} is held for {duration:?}", node.id);
        node.machine.hold_core(core, duration);
    };

    let duration = millis(SHORT_HOLD_MS);
    let end = sim::elapsed() + duration + SETTLING_TIME;
    hold(duration);
    while sim::elapsed() < end {
        assert!(cluster.metadata().is_active(node.id), "broker {} was fenced for a step of {duration:?}", node.id);
        pause(20..50).await;
    }

    hold(FENCED_WITHIN + SETTLING_TIME);
    sleep(FENCED_WITHIN).await;
    assert!(!cluster.metadata().is_active(node.id), "broker {} is not fenced although a core has stalled", node.id);
    sleep(SETTLING_TIME * 2).await;
    assert_eq!(cluster.metadata().active_controller(), controller, "a held core has deposed the controller");
    drill.wait_until_in_sync().await;
    drill.write_plain(2).await;
    drill.verify().await;
    count("brokers fenced for a held core");
}
