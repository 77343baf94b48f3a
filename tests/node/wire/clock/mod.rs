//! The machine's wall clock is set while the broker runs: nobody waits longer for it, and nobody loses time.

use crate::group_settings::member::{KINDS, Member};
use crate::group_settings::share_consumer::{ACCEPT, ShareConsumer, Source};
use crate::group_settings::{alter_group, topic, unique, until};
use crate::relocating::{offsets_of, produce};
use crate::support::{Broker, Wire, now};
use crate::transactions::{Client, TOPIC as TRANSACTIONS};
use corelog::base::{Offset, TimestampMs};
use corelog::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use corelog::protocol::messages::*;
use corelog::record::BatchBuilder;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

const HOUR: i64 = 3_600;

/// A broker whose wall clock can be set.
struct Clocked {
    broker: Broker,
    seconds_ahead: File,
    _directory: tempfile::TempDir,
}

impl Clocked {
    /// Its clock is ahead by so many seconds. `None` where the broker is not ours.
    fn start(seconds_ahead: i64, settings: &[&str]) -> Option<Self> {
        if std::env::var_os("CORELOG_TEST_BROKER").is_some() {
            eprintln!("another broker: its clock cannot be set");
            return None;
        }
        let directory = tempfile::tempdir().expect("a directory");
        let [source, library, seconds] = ["ahead.c", "ahead.so", "seconds"].map(|name| directory.path().join(name));
        std::fs::write(&source, include_str!("ahead.c")).expect("the source is written");
        let mut compile = Command::new("cc");
        compile.args(["-std=c23", "-shared", "-fPIC", "-o"]).arg(&library).arg(&source).arg("-ldl");
        assert!(compile.status().expect("a C compiler, as for linking Rust").success());
        let file = File::create(&seconds).expect("the file of the clock");
        file.write_all_at(&seconds_ahead.to_ne_bytes(), 0).expect("the clock is set");
        let environment = [("LD_PRELOAD", library), ("CLOCK_AHEAD", seconds)];
        let broker = Broker::start_in(environment.to_vec(), settings);
        Some(Self { broker, seconds_ahead: file, _directory: directory })
    }

    fn set(&self, seconds_ahead: i64) {
        self.seconds_ahead.write_all_at(&seconds_ahead.to_ne_bytes(), 0).expect("the clock is set");
    }
}

#[test]
fn new_members_get_partitions_whatever_the_clock_does() {
    let settings = ["corelog.admin.listener=", "group.streams.initial.rebalance.delay.ms=0"];
    let Some(clocked) = Clocked::start(0, &settings) else { return };
    let broker = &clocked.broker;
    let topic = topic(&mut broker.connect(), "of-clocks", 2);
    for (from, to) in [(0, -HOUR), (-HOUR, HOUR)] {
        for kind in KINDS {
            clocked.set(from);
            let group = unique(&format!("{kind:?}-{from}"));
            let mut first = Member::join(broker, kind, &group, "first", &topic);
            until("the first member gets both partitions", || {
                assert_eq!(first.beat().error, 0);
                (first.owned.len() == 2).then_some(())
            });
            clocked.set(to);
            let mut second = Member::join(broker, kind, &group, "second", &topic);
            until(&format!("{kind:?}: each has a partition after a step from {from} to {to}"), || {
                assert_eq!((first.beat().error, second.beat().error), (0, 0));
                (first.owned.len() == 1 && second.owned.len() == 1).then_some(())
            });
        }
    }
}

#[test]
fn records_of_share_groups_are_locked_for_their_time_whatever_the_clock_does() {
    let settings = ["corelog.admin.listener=", "group.share.min.record.lock.duration.ms=1000"];
    let Some(clocked) = Clocked::start(0, &settings) else { return };
    let broker = &clocked.broker;
    let mut source = Source::new(broker, "of-clocked-locks");
    let group = unique("clocked-locks");
    alter_group(broker, &group, "share.auto.offset.reset", Some("earliest"));
    let [mut holder, mut taker] = ["a", "b"].map(|name| ShareConsumer::join(broker, &group, name, &source.topic));
    source.write();
    assert_eq!(holder.fetch(1).records, [(0, 1)]);
    clocked.set(HOUR);
    assert_eq!(taker.fetch_at_once(1).records, [], "the lock of 30 s holds");
    assert_eq!(holder.acknowledge((0, 0), ACCEPT), 0);
    alter_group(broker, &group, "share.record.lock.duration.ms", Some("1000"));
    source.write();
    assert_eq!(holder.fetch(1).records, [(1, 1)]);
    clocked.set(-HOUR);
    assert_eq!(taker.fetch(1).records, [(1, 2)], "the lock of 1 s ends");
}

/// The state of a classic group.
fn state_of(wire: &mut Wire, group: &str) -> String {
    let request = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    wire.call::<_, DescribeGroupsResponse>(&request, 5).groups[0].group_state.to_string()
}

#[test]
fn a_classic_member_stays_while_it_sends_heartbeats_and_goes_with_its_session() {
    let settings =
        ["corelog.admin.listener=", "group.min.session.timeout.ms=100", "group.initial.rebalance.delay.ms=0"];
    let Some(clocked) = Clocked::start(0, &settings) else { return };
    let mut wire = clocked.broker.connect();
    for seconds in [-HOUR, HOUR] {
        clocked.set(0);
        let group = unique(&format!("classic-{seconds}"));
        let protocol = JoinGroupRequestProtocol { name: "p".into(), metadata: b"".as_slice().into() };
        let join = JoinGroupRequest {
            group_id: group.as_str().into(),
            session_timeout_ms: 2_000,
            rebalance_timeout_ms: 30_000,
            protocol_type: "custom".into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let joined = until("a coordinator", || {
            let find = FindCoordinatorRequest { key: group.as_str().into(), ..Default::default() };
            let _: FindCoordinatorResponse = wire.call(&find, 3);
            // Version 3 gives a member its id and its place at once.
            let joined: JoinGroupResponse = wire.call(&join, 3);
            assert!(matches!(joined.error_code, 0 | 14..=16), "{joined:?}");
            (joined.error_code == 0).then_some(joined)
        });
        clocked.set(seconds);
        let beat = HeartbeatRequest {
            group_id: group.as_str().into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            ..Default::default()
        };
        // It has not been assigned anything yet: 27 asks it to go on with that.
        let beaten: HeartbeatResponse = wire.call(&beat, 4);
        assert!(matches!(beaten.error_code, 0 | 27), "{beaten:?}");
        until("the silent member is out of its group", || (state_of(&mut wire, &group) == "Empty").then_some(()));
    }
}

#[test]
fn the_transaction_of_a_dead_producer_is_aborted_in_time_though_it_began_in_the_future() {
    const SETTINGS: &[&str] = &["corelog.admin.listener="];
    let Some(mut clocked) = Clocked::start(HOUR, SETTINGS) else { return };
    clocked.broker.connect().create_topic(TRANSACTIONS);
    for restarts in [false, true] {
        clocked.set(HOUR);
        let mut client = Client::new(&clocked.broker, &format!("dead-{restarts}"));
        client.timeout_ms = 1_000;
        assert_eq!((client.init(4), client.add_partition(3), client.produce(0, 9)), (0, 0, 0));
        clocked.set(0);
        if restarts {
            clocked.broker.restart_with(SETTINGS);
            client.wire = clocked.broker.connect();
        }
        // Read-committed readers go on.
        client.settled();
    }
}

#[test]
fn a_transaction_goes_on_though_the_clock_is_set_forward() {
    let Some(clocked) = Clocked::start(0, &["corelog.admin.listener="]) else { return };
    clocked.broker.connect().create_topic(TRANSACTIONS);
    let mut client = Client::new(&clocked.broker, "goes-on");
    assert_eq!((client.init(4), client.add_partition(3), client.produce(0, 9)), (0, 0, 0));
    clocked.set(HOUR);
    // With each partition that joins it, the transaction's time is looked at again.
    assert_eq!(client.add_offsets(4), 0);
    for sequence in 1..100 {
        assert_eq!(client.produce(sequence, 9), 0, "sequence {sequence}");
    }
    assert_eq!(client.end(true, 4), 0);
}

/// Writes a record with the time of this machine's clock and so many seconds.
fn write_dated(wire: &mut Wire, topic: &str, seconds: i64) {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(TimestampMs(now().0 + seconds * 1_000), None, Some(b"v"), &[]);
    let answer: ProduceResponse = wire.call(&produce(topic, vec![(0, batch.build())]), 9);
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn retention_takes_what_is_old_by_the_clock_as_it_is_set_and_nothing_else() {
    let settings = [
        "corelog.admin.listener=",
        "log.initial.task.delay.ms=0",
        "log.retention.check.interval.ms=50",
        "log.retention.minutes=10",
    ];
    let Some(clocked) = Clocked::start(0, &settings) else { return };
    let mut wire = clocked.broker.connect();
    let [kept, old] = ["kept", "old"].map(|name| unique(&format!("retention-{name}")));
    wire.create_topic(&kept);
    wire.create_topic(&old);
    write_dated(&mut wire, &kept, 0);
    clocked.set(-HOUR);
    write_dated(&mut wire, &old, -2 * HOUR);
    let begins_at = |wire: &mut Wire, topic: &str| offsets_of(wire, topic, 1, -2)[0];
    until("the old record goes", || (begins_at(&mut wire, &old) == 1).then_some(()));
    assert_eq!(begins_at(&mut wire, &kept), 0, "a record from the future stays");
    clocked.set(HOUR);
    until("an hour later the other one goes too", || (begins_at(&mut wire, &kept) == 1).then_some(()));
}
