//! Watches what an overload does to the brokers: their memory, the ISRs, and a group's membership.

use super::Measured;
use super::member::{self, Member, Protocol};
use super::steady::join;
use crate::interrupt::pause;
use crate::leaders;
use crate::target::Target;
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The least that brokers allow, so that a session can expire within a short run.
const SESSION_TIMEOUT_MS: i32 = 6000;
const INTERVAL: Duration = Duration::from_millis(250);

/// Runs `load` on `topic`, and replaces its figures with what was seen meanwhile.
pub fn watch(on: &Target, topic: &str, load: impl FnOnce() -> io::Result<Measured>) -> io::Result<Measured> {
    let mut member = Member::new(leaders::of_group(on.address, topic)?, topic.to_owned(), topic, 0)?;
    member.session_timeout_ms = SESSION_TIMEOUT_MS;
    let join_group = |member: &mut Member| member::assign(std::slice::from_mut(member), 1, 1);
    join_group(&mut member)?;
    let (mut rebalances, mut heartbeat_max) = (0.0, Duration::ZERO);
    let heartbeat = || {
        let sent = Instant::now();
        let is_stable = member.is_stable()?;
        heartbeat_max = heartbeat_max.max(sent.elapsed());
        if !is_stable {
            rebalances += 1.0;
            join_group(&mut member)?;
        }
        Ok(())
    };
    let (mut in_sync, mut shrinks, mut rss_max) = (in_sync_replicas(on, topic)?, 0, None);
    let survey = || {
        let before = std::mem::replace(&mut in_sync, in_sync_replicas(on, topic)?);
        shrinks += before.difference(&in_sync).count();
        rss_max = rss_max.max(on.gauge.read()?.rss_bytes);
        Ok(())
    };
    // On two threads, so that slow metadata does not delay a heartbeat.
    let mut measured = repeat_during(heartbeat, || repeat_during(survey, load))?;
    member.leave(Protocol::Classic)?;
    measured.figures.clear();
    Ok(measured
        .with("rebalances", rebalances)
        .with("longest heartbeat, ms", heartbeat_max.as_secs_f64() * 1e3)
        .with("ISR shrinks", shrinks as f64)
        .with("most memory, MB", rss_max.map(|bytes| bytes as f64 / 1e6)))
}

/// Pairs of partition and broker.
fn in_sync_replicas(on: &Target, topic: &str) -> io::Result<BTreeSet<(i32, i32)>> {
    let known = leaders::metadata(on.address, Some(topic))?;
    let partitions = known.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.flat_map(|it| it.isr_nodes.iter().map(|node| (it.partition_index, *node))).collect())
}

/// The last `step` follows the end of `work`.
fn repeat_during<T>(
    mut step: impl FnMut() -> io::Result<()> + Send,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let repeater = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                step().and_then(|()| pause(INTERVAL))?;
            }
            step()
        });
        let outcome = work();
        is_over.store(true, Ordering::Relaxed);
        outcome.and_then(|value| join(repeater).map(|()| value))
    })
}
