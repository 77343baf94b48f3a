//! What MQTT promises for each QoS, for order, for wills and for retained messages.

use super::device::{Device, OFFLINE, ONLINE, Role};
use super::drops::dropped;
use super::wire::Payload;
use super::{Fleet, JOBS, MEMBER, PARTITIONS, READER, TOPIC, TRANSACTION_RECORDS};
use crate::cluster::Cluster;
use crate::history::Outcome;
use crate::replica_log;
use corelog::base::BrokerId;
use corelog::record;
use std::collections::{BTreeMap, BTreeSet};

/// The devices' records, by MQTT topic.
pub type Log = BTreeMap<String, Vec<Payload>>;

pub fn read_log(cluster: &Cluster) -> Log {
    let mut log = Log::new();
    for partition in 0..PARTITIONS {
        let leader =
            cluster.metadata().partition(TOPIC, partition).map(|it| it.leader).filter(|it| *it != BrokerId::NONE);
        let bytes =
            replica_log::bytes(cluster.node(leader.unwrap_or(BrokerId(1))).machine, &format!("{TOPIC}-{partition}"));
        for batch in record::batches(&bytes).map_while(Result::ok).filter(|it| !it.header().is_transactional()) {
            for (key, value) in batch.records().flatten().filter_map(|it| it.key.zip(it.value)) {
                log.entry(String::from_utf8_lossy(key).into()).or_default().push(Payload::decode(value));
            }
        }
    }
    log
}

fn publishers(fleet: &Fleet) -> impl Iterator<Item = (&Device, u8)> {
    fleet.devices.iter().filter_map(|it| if let Role::Publisher { qos } = it.role { Some((&**it, qos)) } else { None })
}

/// The reader, and the members if there are any.
fn audiences(fleet: &Fleet) -> impl Iterator<Item = Vec<&Device>> {
    [READER, MEMBER]
        .into_iter()
        .map(|role| Vec::from_iter(fleet.devices.iter().filter(|it| it.role == role).map(|it| &**it)))
        .filter(|it| !it.is_empty())
}

/// The numbers, each with the connection that received it.
fn received(audience: &[&Device], topic: &str) -> Vec<(u32, u32)> {
    let of = |device: &&Device| {
        Vec::from_iter(
            device
                .state
                .borrow()
                .received
                .iter()
                .filter(|(it, _)| it.topic == topic)
                .map(|(it, at)| (it.payload.number, *at)),
        )
    };
    audience.iter().flat_map(of).collect()
}

/// Each data topic with its QoS, and what was promised for each of its numbers.
fn promises(fleet: &Fleet) -> Vec<(String, u8, Vec<Outcome>)> {
    let of_device = |(device, qos): (&Device, u8)| {
        let outcome = if qos == 0 { Outcome::Unknown } else { Outcome::Committed };
        (device.topic("data"), qos, vec![outcome; device.state.borrow().published as usize])
    };
    let jobs = JOBS.iter().zip(&*fleet.outcomes).map(|(job, outcomes)| {
        (job.to_string(), 2, outcomes.borrow().iter().flat_map(|it| [*it; TRANSACTION_RECORDS as usize]).collect())
    });
    publishers(fleet).map(of_device).chain(jobs).collect()
}

pub fn everything_is_delivered(fleet: &Fleet) -> Result<(), String> {
    for device in &fleet.devices {
        let state = device.state.borrow();
        assert!(!state.has_lost_session, "{} has lost its session", device.name);
        if !state.is_connected || !state.in_flight.is_empty() {
            return Err(format!("{} waits with {:?}", device.name, state.in_flight));
        }
    }
    for (topic, _, outcomes) in promises(fleet) {
        for audience in audiences(fleet) {
            let got = BTreeMap::from_iter(received(&audience, &topic));
            if let Some((number, _)) =
                (0..).zip(&outcomes).find(|(number, it)| **it == Outcome::Committed && !got.contains_key(number))
            {
                return Err(format!("{} lacks number {number} of {topic}", audience[0].name));
            }
        }
    }
    Ok(())
}

/// After an excused loss: the subscribers have what is still in the log, also at offsets that were used twice.
pub fn log_is_delivered(fleet: &Fleet, log: &Log) -> Result<(), String> {
    for (device, _) in publishers(fleet).filter(|(_, qos)| *qos > 0) {
        let topic = device.topic("data");
        for audience in audiences(fleet) {
            let got = BTreeMap::from_iter(received(&audience, &topic));
            if let Some(missing) = log.get(&topic).into_iter().flatten().find(|it| !got.contains_key(&it.number)) {
                return Err(format!("{} lacks {missing:?} of {topic}", audience[0].name));
            }
        }
    }
    Ok(())
}

/// The last record of each status topic, once the reader has it and all devices are online.
pub fn retained_messages(fleet: &Fleet, log: &Log) -> Result<BTreeMap<String, Payload>, String> {
    let last = BTreeMap::from_iter(
        log.iter()
            .filter(|(topic, _)| topic.starts_with("status/"))
            .map(|(topic, all)| (topic.clone(), all[all.len() - 1])),
    );
    if let Some((device, _)) =
        publishers(fleet).find(|(it, _)| last.get(&it.topic("status")).is_none_or(|it| it.number != ONLINE))
    {
        return Err(format!("{} is connected, and not online", device.name));
    }
    let reader = fleet.devices[0].state.borrow();
    match last
        .iter()
        .find(|(topic, payload)| !reader.received.iter().any(|(it, _)| it.topic == **topic && it.payload == **payload))
    {
        Some(missing) => Err(format!("the reader lacks {missing:?}")),
        None => Ok(last),
    }
}

pub fn check_history(fleet: &Fleet, log: &Log) {
    // Every message has arrived, so a drop for one of these reasons would be a false count.
    for reason in ["publish_denied", "expired", "too_large", "invalid_record", "retention", "truncated"] {
        assert_eq!(dropped(reason), 0, "messages were dropped as {reason}");
    }
    let mut missing_wills = Vec::new();
    for (device, qos) in publishers(fleet) {
        let [data, mut status] =
            ["data", "status"].map(|kind| log.get(&device.topic(kind)).cloned().unwrap_or_default());
        check_order(&format!("the log of {}", device.name), data.iter().map(|it| it.number), qos == 1);
        // A CONNECT that its client has given up may be handled at any later time.
        let accepted = &device.state.borrow().accepted;
        status.retain(|it| accepted.contains(&it.connection));
        let is_fenced = data.is_sorted_by_key(|it| it.connection)
            && status.is_sorted_by_key(|it| (it.connection, it.number == OFFLINE));
        assert!(is_fenced, "an ended connection of {} has written: {data:?} {status:?}", device.name);
        let latest = status.last().map_or(0, |it| it.connection);
        let lacks_will =
            |&&connection: &&u32| connection < latest && !status.contains(&Payload { number: OFFLINE, connection });
        missing_wills.extend(accepted.iter().filter(lacks_will).map(|connection| (&device.name, *connection)));
    }
    let obsolete = dropped("will_obsolete");
    assert!(
        missing_wills.len() as u64 <= obsolete,
        "{missing_wills:?} have no will; {obsolete} were counted as dropped"
    );
    for (topic, qos, outcomes) in promises(fleet) {
        for audience in audiences(fleet) {
            let (mut got, what) = (received(&audience, &topic), format!("{topic} at {}", audience[0].name));
            assert!(
                got.iter().all(|(number, _)| outcomes[*number as usize] != Outcome::Aborted),
                "{what} has an aborted record"
            );
            // Members share no order, and a slice that moves deals its last messages below QoS 2 again.
            let is_shared = audience[0].role == MEMBER;
            if audience.len() > 1 || is_shared && qos == 0 {
                got.sort_unstable();
            }
            for part in got.chunk_by(|a, b| qos > 0 || a.1 == b.1) {
                check_order(
                    &what,
                    part.iter().map(|it| it.0),
                    qos == 1 || is_shared && qos == 0 || audience.iter().any(|it| !it.is_persistent),
                );
            }
        }
    }
}

fn check_order(what: &str, numbers: impl Iterator<Item = u32>, may_repeat: bool) {
    let mut seen = BTreeSet::new();
    let numbers = Vec::from_iter(numbers.filter(|number| seen.insert(*number) || !may_repeat));
    assert!(numbers.is_sorted_by(|a, b| a < b), "{what} is repeated or out of order: {numbers:?}");
}
