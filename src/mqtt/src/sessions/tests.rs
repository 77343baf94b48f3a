use super::*;
use crate::codec::{Qos, SubscriptionOptions, empty_publish};
use corelog_base::{ProducerId, TopicIdPartition};

fn key() -> Key {
    Key::Client { client_id: "c".into(), user: Some("u".into()) }
}

fn holder(id: u64) -> Holder {
    Holder { process: 1, id }
}

fn value(epoch: i64, phase: Phase, groups: &[&str]) -> Option<Value> {
    let content = Content { groups: groups.iter().map(|it| (*it).into()).collect(), ..Content::default() };
    Some(Value { epoch: Offset(epoch), replaces: NONE, broker: (BrokerId(1), 5), phase, time: TimestampMs(9), content })
}

fn holders(table: &Table) -> Vec<u64> {
    table.entries(&key()).iter().map(|entry| entry.holder.id).collect()
}

fn state() -> State {
    let partition = TopicIdPartition { topic_id: Uuid::ONE, partition: 3 };
    let position = Position { partition, offset: Offset(7) };
    let options = SubscriptionOptions::from_byte(0x1e, 300).unwrap();
    State {
        assignments: vec![Assignment { member: key(), share_id: 8, is_orphaned: true, messages: vec![(3, position)] }],
        assigned_fingerprints: [(3, 13)].into(),
        next_number: 4,
        epochs: [(partition, corelog_base::LeaderEpoch(6))].into(),
        shares: vec![Share { text: "$share/g/a".into(), options, id: 8, taken: std::array::from_fn(|it| it as u64) }],
        subscriptions: vec![SavedSubscription { text: "a/#".into(), options, starts: [(partition, Offset(9))].into() }],
        positions: [(partition, Offset(8)), (TopicIdPartition { topic_id: Uuid::LOST, partition: 0 }, Offset(1))]
            .into(),
        outbound: vec![
            (1, None),
            (
                2,
                Some(SavedDelivery {
                    fingerprint: 11,
                    position,
                    qos: Qos::ExactlyOnce,
                    retain: true,
                    subscription_ids: vec![300],
                    follows: Some(position),
                }),
            ),
        ],
        inbound: vec![(4, Some(Intent { from: position, producer: ProducerId(5), sequence: 6 })), (5, None)],
        inbound_fingerprints: vec![(5, 12)],
        inner_positions: [(partition, Offset(2))].into(),
        receive_maximum: 20,
    }
}

#[test]
fn records_are_read_back_and_damaged_ones_cause_no_panic() {
    let message = crate::codec::Publish {
        topic: "w".into(),
        payload: "x".into(),
        expiry_seconds: Some(3),
        ..empty_publish(Qos::AtLeastOnce, true)
    };
    let mut value = value(4, Phase::Offline, &["$share/g/a"]).unwrap();
    (value.content.will, value.content.state) = (Some(Box::new(Will { message, delay_seconds: 2 })), state().encode());
    assert_eq!((Value::decode(&value.encode()), State::decode(&value.content.state)), (Ok(value.clone()), Ok(state())));
    for key in [key(), Key::Client { client_id: "c".into(), user: None }, Key::Slice { group: "g".into(), index: 2 }] {
        assert_eq!(Key::decode(&key.encode(holder(7))), Ok((key, holder(7))));
    }
    for bytes in [value.encode(), state().encode().to_vec(), key().encode(holder(7))] {
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x81;
            for damaged in [&flipped[..], &bytes[..at]] {
                let _ = (Value::decode(damaged), State::decode(damaged), Key::decode(damaged));
            }
        }
    }
}

#[test]
fn a_state_of_version_0_is_the_beginning_of_one_with_the_extension() {
    let mut old =
        State { inner_positions: Default::default(), receive_maximum: 0, epochs: Default::default(), ..state() };
    old.outbound.iter_mut().flat_map(|(_, it)| it).for_each(|it| it.fingerprint = 0);
    old.inbound_fingerprints.clear();
    old.assigned_fingerprints.clear();
    assert_eq!(State::decode(old.encode().strip_suffix(&[1, 0, 0, 0, 0, 0, 0]).unwrap()), Ok(old));
}

#[test]
fn auxiliary_records_are_read_back_and_skipped_by_readers_of_version_0() {
    let State { assignments, shares, positions, .. } = state();
    let messages = assignments[0].messages.clone();
    let mapping = corelog_config::mqtt::MappingText {
        default_topic: "t".into(),
        filter_rules: vec!["a -> b".into()],
        regex_rules: vec![],
    };
    let period = crate::topics::Period { mapping, from: positions.clone(), until: positions.into() };
    for record in [
        Auxiliary::Progress(key(), holder(1), Some((7, "tail".into()))),
        Auxiliary::Progress(key(), holder(1), None),
        Auxiliary::Producer(1, ProducerId(2), Some((BrokerId(3), messages[0].1.partition))),
        Auxiliary::Mapping(BrokerId(1), 2, Some((period.into(), TimestampMs(3)))),
        Auxiliary::Notice(holder(1), Notice::Revoke),
        Auxiliary::Notice(holder(1), Notice::Settle { finished: vec![1], returned: vec![2, 3], begun: vec![4] }),
        Auxiliary::Notice(
            holder(1),
            Notice::Deal(Deal {
                slice: holder(2),
                index: 3,
                group: "g".into(),
                options: shares[0].options,
                messages,
                epochs: state().epochs,
            }),
        ),
    ] {
        let (key, value) = record.encode();
        assert_eq!((Auxiliary::decode(&key, value.as_deref()), Key::decode(&key).ok()), (Ok(record), None));
        let bytes = [key.clone(), value.unwrap_or_default()].concat();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x81;
            for (key, value) in [flipped.split_at(key.len()), bytes[..at].split_at(key.len().min(at))] {
                let _ = Auxiliary::decode(key, Some(value));
            }
        }
    }
}

#[test]
fn stored_bytes_keep_their_meaning() {
    assert_eq!(key().encode(holder(2)), b"\0\0\0\x01c\0\x01u\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02");
    let parts: [&[u8]; 7] =
        [&[0, 1], &4_i64.to_be_bytes(), &[0xff; 8], &[0, 0, 0, 1], &5_i64.to_be_bytes(), &9_i64.to_be_bytes(), &[0; 9]];
    assert_eq!(value(4, Phase::Connected, &[]).unwrap().encode(), parts.concat());
    assert!(Value::decode(&[&[1], &parts.concat()[1..]].concat()).is_err(), "a later version");
}

#[test]
fn a_late_write_of_an_earlier_holder_does_not_take_the_session_back_even_after_compaction() {
    let records = [
        (1, value(-1, Phase::Claimed, &[])),
        (2, value(-1, Phase::Claimed, &[])),
        (2, value(1, Phase::Connected, &[])),
        (1, value(0, Phase::Connected, &[])),
    ];
    for compacted in [0, 2] {
        let (mut table, mut deposed) = (Table::default(), Vec::new());
        for (offset, (id, value)) in records.iter().enumerate().skip(compacted) {
            deposed.extend(table.apply(&key(), holder(*id), Offset(offset as i64), value.clone()));
        }
        assert_eq!(holders(&table), [1, 2]);
        assert!(deposed.contains(&holder(1)) && !deposed.contains(&holder(2)));
        table.apply(&key(), holder(1), Offset(4), None);
        assert_eq!(holders(&table), [2]);
        table.apply(&key(), holder(2), Offset(5), None);
        assert_eq!((table.count(), table.bytes), (0, 0));
    }
}

#[test]
fn a_janitor_deposes_a_holder_unless_that_has_written_meanwhile() {
    let mut table = Table::default();
    let ended = |replaces| value(0, Phase::Offline, &[]).map(|it| Value { replaces: Offset(replaces), ..it });
    table.apply(&key(), holder(1), Offset(2), value(0, Phase::Connected, &[]));
    assert_eq!(table.apply(&key(), holder(1), Offset(3), ended(1)), []);
    assert_eq!(table.entries(&key())[0].value.phase, Phase::Connected);
    assert_eq!(table.apply(&key(), holder(1), Offset(4), ended(2)), [holder(1)]);
}

#[test]
fn the_record_that_compaction_keeps_is_not_an_ignored_one() {
    let (mut table, released) = (Table::default(), value(0, Phase::Offline, &["g"]));
    let stale = Value { replaces: Offset(1), ..value(0, Phase::Offline, &[]).unwrap() };
    table.apply(&key(), holder(1), Offset(2), released.clone());
    table.apply(&key(), holder(1), Offset(3), Some(stale.clone()));
    let last = table.rewrite_after(&key(), holder(1), &stale).unwrap();
    assert_eq!(last.content, released.unwrap().content);
    table.apply(&key(), holder(1), Offset(4), Some(last.clone()));
    assert_eq!(table.rewrite_after(&key(), holder(1), &last), None);
}

#[test]
fn a_shared_subscription_keeps_its_slices_until_its_last_member_is_gone() {
    let (mut table, slice) = (Table::default(), Key::Slice { group: "g".into(), index: 0 });
    table.apply(&key(), holder(1), Offset(0), value(0, Phase::Connected, &["g"]));
    table.apply(&slice, holder(9), Offset(1), value(1, Phase::Connected, &[]));
    table.apply(&key(), holder(1), Offset(2), value(0, Phase::Offline, &["g"]));
    assert_eq!(table.members("g"), Some(&[(None, 1)].into()));
    assert!(table.entries(&slice)[0].has_state());
    assert!(table.apply(&key(), holder(1), Offset(3), None).contains(&holder(9)));
    table.apply(&slice, holder(9), Offset(4), value(1, Phase::Offline, &[]));
    assert!(table.members("g").is_none() && !table.entries(&slice)[0].has_state());
}

/// A stored session, and the claim of a broker that is fenced but can still write.
fn claimed_through_a_fenced_broker() -> Table {
    let (mut table, mut stored) = (Table::default(), value(0, Phase::Offline, &[]).unwrap());
    stored.content.expiry_seconds = 3600;
    table.apply(&key(), holder(1), Offset(0), Some(stored));
    table.apply(&key(), holder(2), Offset(1), value(-1, Phase::Claimed, &[]));
    table
}

#[test]
fn the_claim_of_a_fenced_broker_is_left_to_that_broker_for_longer_than_a_connect_takes() {
    let (table, key) = (claimed_through_a_fenced_broker(), key());
    let first_job = |broker| {
        let view = janitor::View { broker: BrokerId(broker), is_alive: &|_| false, dead_since: TimestampMs(9) };
        let jobs = janitor::jobs_of(&view, &table, &key, table.entries(&key));
        jobs.map(|(entry, job, due)| (entry.holder, job, due.0 - 9)).min_by_key(|(.., due)| *due).unwrap()
    };
    assert_eq!(first_job(1), (holder(2), janitor::Job::Remove, 0));
    assert!(first_job(2).2 > 5 * OPERATION_TIMEOUT.as_millis() as i64);
}

#[test]
fn a_holder_whose_claim_is_removed_or_overtaken_does_not_begin_an_empty_session() {
    for (id, record) in [(2, None), (3, value(-1, Phase::Claimed, &[]))] {
        let mut table = claimed_through_a_fenced_broker();
        assert_eq!(table.inherited(&key(), holder(2)).unwrap().unwrap().holder, holder(1));
        assert!(table.apply(&key(), holder(id), Offset(2), record).contains(&holder(2)));
        assert_eq!(table.inherited(&key(), holder(2)).err(), Some(Unsettled));
        assert!(table.entries(&key())[0].has_state());
    }
}

#[test]
fn a_state_under_a_claim_is_not_settled() {
    let mut table = claimed_through_a_fenced_broker();
    assert_eq!(table.settled(&key()).err(), Some(Unsettled));
    table.apply(&key(), holder(2), Offset(2), value(1, Phase::Connected, &[]));
    assert_eq!(table.settled(&key()).unwrap().unwrap().holder, holder(2));
    assert!(Table::default().settled(&key()).unwrap().is_none());
}
