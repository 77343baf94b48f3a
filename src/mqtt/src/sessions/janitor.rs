//! What no connection is left to do: delayed wills, expiry, and the sessions of dead brokers.
//!
//! A job falls to the session's last broker. The other live brokers follow at intervals, in the order of their ids, and
//! find it done unless those before them have failed or do not serve MQTT.

use super::record::{Content, Holder, Key, Phase, Value};
use super::table::{Entry, Table};
use super::{Sessions, fencing};
use crate::context::{Unavailable, within};
use crate::log::Revocation;
use corelog_base::{BrokerId, Offset, TimestampMs};
use corelog_ring::{clock, runtime};
use futures_lite::future::{or, poll_once};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The shortest and the longest time between two looks for jobs.
const TICK: Duration = Duration::from_millis(100);
const IDLE_TICK: Duration = Duration::from_secs(1);
/// The time that each broker has for a job before the next one does it.
const TURN_MS: i64 = 3000;
/// A fenced broker may still write, and a tombstone has no condition: it must not meet the state that follows a claim.
const CLAIM_SECONDS: u32 = 300;
const PARTITION_POLL_MS: i64 = 1000;
/// A job that takes longer goes on beside the next rounds.
const ROUND_MAX: Duration = Duration::from_secs(1);
const SCANNED_AT_ONCE: usize = 1000;
const JOBS_AT_ONCE: usize = 10_000;
/// A scan is followed by a pause of so many times its duration.
const PAUSE_FACTOR: u32 = 20;
const REWRITES_MAX: usize = 3;
const NEVER: TimestampMs = TimestampMs(i64::MAX);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Remove,
    /// Takes the session offline if its holder is dead, publishes the will if that is due, and ends an expired session.
    Advance,
}

/// The live brokers with their epochs, and since when they are these.
#[derive(Default)]
struct Brokers {
    live: Vec<(BrokerId, i64)>,
    since: TimestampMs,
}

pub(super) async fn run(sessions: &Rc<Sessions>) {
    let mut brokers = Brokers { since: clock::now().wall, ..Brokers::default() };
    let mut running: Vec<(Key, runtime::Task<()>)> = Vec::new();
    loop {
        let left_ms = sessions.next_due.get().0.saturating_sub(clock::now().wall.0).max(0).unsigned_abs();
        let pause = Duration::from_millis(left_ms).clamp(TICK, IDLE_TICK);
        or(runtime::sleep(pause), sessions.context.node.image_changed()).await;
        let live: Vec<_> =
            sessions.context.node.with_image(|it| it.live_brokers().map(|it| (it.id, it.epoch)).collect());
        if live != brokers.live {
            brokers = Brokers { live, since: clock::now().wall };
            sessions.next_due.set(TimestampMs(0));
            sessions.members_changed.notify();
        }
        if sessions.count() == 0 {
            sessions.next_due.set(NEVER);
        }
        // A broker that is cut off has old metadata, and a table that is being loaded has obsolete entries.
        let is_due = sessions.next_due.get() <= clock::now().wall && sessions.context.node.has_broker_session();
        if !is_due || sessions.feed.sync().await.is_err() {
            continue;
        }
        let began = clock::mono();
        for (key, mut task) in std::mem::take(&mut running) {
            if poll_once(&mut task).await.is_none() {
                running.push((key, task));
            }
        }
        let jobs = find_jobs(sessions, &brokers, &running.iter().map(|(key, _)| key).collect()).await;
        let pause = clock::mono().since(began) * PAUSE_FACTOR;
        let start = |(key, entry, job): (Key, Entry, Job)| {
            let (sessions, own_key) = (sessions.clone(), key.clone());
            let task = runtime::spawn(async move {
                let _ = perform(sessions.clone(), own_key, entry, job).await;
                sessions.next_due.set(TimestampMs(0));
            });
            (key, task)
        };
        let mut started = Vec::from_iter(jobs.into_iter().map(start));
        let _ = within(ROUND_MAX, async {
            while let Some((_, task)) = started.last_mut() {
                task.await;
                started.pop();
            }
        })
        .await;
        running.append(&mut started);
        runtime::sleep(pause.min(Duration::from_secs(1))).await;
    }
}

/// The time before which no broker has a job for this session.
pub(super) fn earliest_due(sessions: &Sessions, key: &Key) -> TimestampMs {
    let table = sessions.table.borrow();
    let view = View {
        broker: sessions.context.broker_id(),
        is_alive: &|it| sessions.is_alive(it),
        dead_since: TimestampMs(0),
    };
    jobs_of(&view, &table, key, table.entries(key)).map(|(_, _, due)| due).min().unwrap_or(NEVER)
}

/// What one broker knows of the holders.
pub(super) struct View<'a> {
    pub broker: BrokerId,
    pub is_alive: &'a dyn Fn(&Entry) -> bool,
    /// The others may be dead since this time.
    pub dead_since: TimestampMs,
}

/// Each job with the time from which it is due.
pub(super) fn jobs_of<'a>(
    view: &'a View<'a>,
    table: &'a Table,
    key: &'a Key,
    entries: &'a [Entry],
) -> impl Iterator<Item = (&'a Entry, Job, TimestampMs)> {
    let View { broker, is_alive, dead_since } = *view;
    entries.iter().enumerate().filter_map(move |(index, entry)| {
        let (value, later) = (&entry.value, &entries[index + 1..]);
        if value.phase == Phase::Claimed && is_alive(entry) {
            return None;
        }
        if let Some(successor) = later.iter().find(|it| it.value.phase != Phase::Claimed) {
            return Some((entry, Job::Remove, successor.value.after(5)));
        }
        // A later holder that lives takes care of it.
        if value.phase != Phase::Offline && is_alive(entry) || later.iter().any(is_alive) {
            return None;
        }
        let is_unused = matches!(key, Key::Slice { group, .. } if entry.is_void || table.members(group).is_none());
        Some(match value.phase {
            Phase::Claimed if value.broker.0 == broker => (entry, Job::Remove, dead_since),
            Phase::Claimed => (entry, Job::Remove, dead_since.max(value.after(CLAIM_SECONDS))),
            Phase::Connected => (entry, Job::Advance, dead_since),
            Phase::Offline if is_unused => (entry, Job::Remove, value.time),
            Phase::Offline => {
                let seconds = value.content.will_delay_seconds().unwrap_or(value.content.expiry_seconds);
                (entry, Job::Advance, value.after(seconds))
            }
        })
    })
}

/// The jobs that are this broker's now, except for sessions that have one `running`. Sets the time of the next one.
async fn find_jobs(sessions: &Sessions, brokers: &Brokers, running: &BTreeSet<&Key>) -> Vec<(Key, Entry, Job)> {
    let (mut jobs, mut from, now) = (Vec::new(), None, clock::now().wall);
    let view =
        View { broker: sessions.context.broker_id(), is_alive: &|it| sessions.is_alive(it), dead_since: brokers.since };
    sessions.next_due.set(NEVER);
    loop {
        from = {
            let table = sessions.table.borrow();
            let mut rest = table.after(from.as_ref());
            for (key, entries) in rest.by_ref().take(SCANNED_AT_ONCE).filter(|(key, _)| !running.contains(key)) {
                for (entry, job, due) in jobs_of(&view, &table, key, entries) {
                    let turn = brokers.turn(view.broker, entry.value.broker.0);
                    match TimestampMs(due.0.saturating_add(turn * TURN_MS)) {
                        // Its client would have to wait for its timeout.
                        due if due <= now && job == Job::Advance && awaits_partition(sessions, &entry.value) => {
                            sessions.next_due.set(TimestampMs(now.0 + PARTITION_POLL_MS).min(sessions.next_due.get()));
                        }
                        due if due <= now => jobs.push((key.clone(), entry.clone(), job)),
                        due => sessions.next_due.set(due.min(sessions.next_due.get())),
                    }
                }
            }
            rest.next().map(|(key, _)| key.clone())
        };
        if from.is_none() || jobs.len() + running.len() >= JOBS_AT_ONCE {
            return jobs;
        }
        runtime::yield_now().await;
    }
}

/// Whether the next step is to publish a will, to a partition that takes no writes.
fn awaits_partition(sessions: &Sessions, value: &Value) -> bool {
    (value.phase == Phase::Offline || value.content.will_delay_seconds() == Some(0))
        && sessions.is_will_unwritable(&value.content)
}

impl Brokers {
    /// How many brokers come before `this` one for a session of `last`.
    fn turn(&self, this: BrokerId, last: BrokerId) -> i64 {
        self.live.iter().filter(|(id, _)| this != last && (*id == last || *id < this)).count() as i64
    }
}

async fn perform(sessions: Rc<Sessions>, key: Key, entry: Entry, job: Job) -> Result<(), Unavailable> {
    let Some(writers) = writers_to_revoke(&sessions, &key, &entry, job) else { return Ok(()) };
    sessions.revoke(writers.clone()).await?;
    if writers.is_empty() && entry.value.phase == Phase::Claimed {
        // The state that follows a dead holder's claim may be appended and not yet committed. The tombstone would remove it.
        sessions.read_back(sessions.probe()).await?;
    }
    let is_due = || writers_to_revoke(&sessions, &key, &entry, job).is_some_and(|it| it == writers);
    let (now, mut value) = (clock::now().wall, Value { replaces: entry.offset, ..entry.value.clone() });
    if value.phase == Phase::Connected {
        (value.phase, value.time) = (Phase::Offline, now);
    }
    if job == Job::Advance && value.content.will_delay_seconds().is_some_and(|delay| value.after(delay) <= now) {
        // As a holder before the entry, it deposes nobody, and a client that returns waits for it or revokes it.
        let (id, epoch) = (sessions.context.next_id(), value.epoch.plus(-1).max(Offset::ZERO));
        sessions.activate(id, epoch, None, Revocation::default(), None);
        let published = publish_will(&sessions, (&key, id), (entry.holder, value), is_due).await;
        sessions.abandon(id);
        return published;
    }
    if !is_due() {
        return Ok(());
    }
    let value = if job == Job::Advance { unless_expired(&sessions, value) } else { None };
    write(&sessions, &key, entry.holder, value).await
}

/// `None` if the job is obsolete, because its entry has changed or its client has come back.
fn writers_to_revoke(sessions: &Sessions, key: &Key, entry: &Entry, job: Job) -> Option<Vec<Holder>> {
    let table = sessions.table.borrow();
    let entries = table.entries(key);
    let rest = &entries[entries.iter().position(|it| it.offset == entry.offset)?..];
    match job {
        // The successor of a holder with a state has revoked it.
        Job::Remove => Some(fencing::writers(key, rest.first().filter(|it| it.value.phase == Phase::Claimed))),
        Job::Advance if rest[1..].iter().any(|it| sessions.is_alive(it) || it.has_state()) => None,
        Job::Advance => Some(fencing::writers(key, rest)),
    }
}

/// `id` is the janitor's own holder.
async fn publish_will(
    sessions: &Sessions,
    (key, id): (&Key, u64),
    (holder, mut value): (Holder, Value),
    is_due: impl Fn() -> bool,
) -> Result<(), Unavailable> {
    let claim = sessions.value(id, Phase::Claimed, Content::default());
    sessions.read_back(sessions.write(key, sessions.holder(id), Some(&claim))).await?;
    if is_due() {
        sessions.publish_will(key, id, &value.content).await?;
        value.content.will = None;
        if sessions.table.borrow().entry(key, holder).is_some() {
            write(sessions, key, holder, unless_expired(sessions, value)).await?;
        }
    }
    sessions.read_back(sessions.write(key, sessions.holder(id), None)).await
}

/// If the holder has written meanwhile, the table ignores the record, but compaction would keep it in place of the
/// holder's. So the holder's is written again.
async fn write(sessions: &Sessions, key: &Key, holder: Holder, mut value: Option<Value>) -> Result<(), Unavailable> {
    for _ in 0..=REWRITES_MAX {
        sessions.read_back(sessions.write(key, holder, value.as_ref())).await?;
        value = value.and_then(|written| sessions.table.borrow().rewrite_after(key, holder, &written));
        if value.is_none() {
            break;
        }
    }
    Ok(())
}

fn unless_expired(sessions: &Sessions, value: Value) -> Option<Value> {
    if value.after(value.content.expiry_seconds) > clock::now().wall {
        return Some(value);
    }
    sessions.count_lost_jobs(&value.content);
    None
}
