//! Records of the internal logs, replayed into the state that they describe. An input is a series of values, or of keys
//! and values, each behind a length of two bytes.

use super::wire;
use bytes::Bytes;
use corelog::base::{Instant, Now, Offset, ProducerId, TimestampMs};
use corelog::coordinator::Machine;
use corelog::coordinator::group::Groups;
use corelog::coordinator::machine::Entry;
use corelog::coordinator::share::{ShareStateConfig, ShareStates};
use corelog::coordinator::transaction::Transactions;
use corelog::metadata::MetadataRecord;
use corelog::metadata::loader::Loader;
use corelog::protocol::MessageKind;
use corelog::record::batches;

fn parts(mut input: &[u8]) -> Vec<Bytes> {
    let next = || {
        let length = u16::from_be_bytes(input.split_off(..2)?.try_into().ok()?);
        input.split_off(..usize::from(length)).map(Bytes::copy_from_slice)
    };
    std::iter::from_fn(next).collect()
}

fn joined<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    parts.into_iter().flat_map(|part| [&(part.len() as u16).to_be_bytes(), part].concat()).collect()
}

/// The keys and values of a log file, without those of control batches.
fn records_of(log: &[u8]) -> Vec<[&[u8]; 2]> {
    let data = batches(log).map(Result::unwrap).filter(|batch| !batch.header().is_control());
    let records = data.flat_map(|batch| batch.records()).map(Result::unwrap);
    records.map(|record| [record.key, record.value].map(Option::unwrap_or_default)).collect()
}

pub fn metadata(input: &[u8]) -> bool {
    let (mut loader, mut is_accepted) = (Loader::default(), false);
    for value in parts(input) {
        let Ok(record) = MetadataRecord::decode(&value) else { return false };
        is_accepted = true;
        if loader.apply(&[record], Default::default()).is_err() {
            break;
        }
        loader.publish();
    }
    is_accepted
}

pub fn metadata_seeds() -> Vec<Vec<u8>> {
    let log = records_of(include_bytes!("../../../src/metadata/testdata/static/00000000000000000000.log"));
    let mut seeds: Vec<_> =
        [10, 20, 40, 80].map(|count| joined(log.iter().take(count).map(|[_, value]| *value))).into();
    for (_, entry, version, body) in wire::recorded().filter(|(_, entry, ..)| entry.kind == MessageKind::Metadata) {
        seeds.push(joined([&*[&[1, entry.key as u8, version][..], &body].concat()]));
    }
    seeds
}

pub fn coordinators(input: &[u8]) -> bool {
    let parts = parts(input);
    let replayed = [
        replay::<Groups>(&Default::default(), &parts),
        replay::<Transactions>(&Default::default(), &parts),
        replay::<ShareStates>(&ShareStateConfig { updates_per_snapshot: 5 }, &parts),
    ];
    parts.len() >= 2 && replayed.contains(&true)
}

fn replay<M: Machine>(config: &M::Config, parts: &[Bytes]) -> bool {
    let (mut machine, now) = (M::new(config), Now { mono: Instant(1 << 60), wall: TimestampMs(1_700_000_000_000) });
    (0..).zip(parts.as_chunks::<2>().0).all(|(offset, record)| {
        let value = Some(&record[1]).filter(|value| !value.is_empty());
        let entry = Entry::Record {
            offset: Offset(offset),
            epoch: corelog::base::LeaderEpoch(0),
            producer: ProducerId::NONE,
            key: &record[0],
            value,
        };
        machine.replay(entry, now).is_ok()
    })
}

pub fn coordinator_seeds() -> Vec<Vec<u8>> {
    let logs: [&[u8]; 2] = [
        include_bytes!("../../../src/coordinator/testdata/kafka-4.3.1-consumer-groups.log"),
        include_bytes!("../../../src/coordinator/testdata/kafka-4.3.1-consumer-offsets.log"),
    ];
    let mut seeds = Vec::new();
    for log in logs {
        seeds.extend(records_of(log).chunks(16).map(|records| joined(records.concat())));
    }
    let recorded: Vec<_> = wire::recorded().collect();
    for (_, value, version, body) in
        recorded.iter().filter(|(_, entry, ..)| entry.kind == MessageKind::CoordinatorValue)
    {
        let key_name = value.name.replace("Value", "Key");
        if let Some((_, key, _, key_body)) = recorded.iter().find(|(_, entry, ..)| entry.name == key_name) {
            let (key, value) = ([&key.key.to_be_bytes()[..], key_body].concat(), [&[0, *version][..], body].concat());
            seeds.push(joined([&*key, &*value]));
        }
    }
    // Kafka's recorded messages have random contents, which need not make sense as state.
    seeds.retain(|seed| coordinators(seed));
    seeds
}
