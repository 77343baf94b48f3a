//! What is set while the broker runs, over a restart.

use super::broker::Broker;
use super::support::{CORELOG, run};
use corelog::config::dynamic::is_dynamic;
use corelog::config::table::{Table, Treatment};
use nix::sys::signal::Signal;
use std::path::Path;

/// Every key that acts and may change, with a value that is not its default.
const SET: &str = "\
compression.gzip.level=3
compression.lz4.level=5
compression.type=zstd
compression.zstd.level=5
cordoned.log.dirs=b
corelog.balancer.bytes.per.second=1000000
corelog.balancer.disk.max.percent=70
corelog.balancer.excluded.topics=audit
corelog.balancer.heal.after.ms=60000
corelog.balancer.interval.ms=1000
corelog.flush.mode=always
corelog.balancer.mode=propose
errors.deadletterqueue.auto.create.topics.enable=true
errors.deadletterqueue.topic.name.prefix=dead.
follower.fetch.last.tiered.offset.enable=true
group.consumer.assignment.interval.ms=2000
group.share.assignment.interval.ms=2000
group.streams.assignment.interval.ms=2000
log.cleaner.backoff.ms=14000
log.cleaner.dedupe.buffer.size=20000000
log.cleaner.delete.retention.ms=5000
log.cleaner.io.buffer.load.factor=0.7
log.cleaner.io.buffer.size=600000
log.cleaner.io.max.bytes.per.second=5000000
log.cleaner.max.compaction.lag.ms=500000000
log.cleaner.min.cleanable.ratio=0.3
log.cleaner.min.compaction.lag.ms=5
log.cleaner.threads=2
log.cleanup.policy=compact
log.flush.interval.messages=1000
log.flush.interval.ms=7000
log.index.interval.bytes=5000
log.index.size.max.bytes=2000000
log.local.retention.bytes=7777777
log.local.retention.ms=12345678
log.message.timestamp.after.max.ms=3600001
log.message.timestamp.before.max.ms=99999999999
log.message.timestamp.type=LogAppendTime
log.remote.copy.lag.bytes=5000
log.remote.copy.lag.ms=5000
log.retention.bytes=77777777
log.retention.ms=123456789
log.roll.jitter.ms=7
log.roll.ms=5555555
log.segment.bytes=2097152
log.segment.delete.delay.ms=1000
max.connection.creation.rate=500
max.connections=20
max.connections.per.ip=9
max.connections.per.ip.overrides=127.0.0.2:3
max.decompressed.message.bytes=3000000
message.max.bytes=2000000
min.insync.replicas=2
unclean.leader.election.enable=true
num.recovery.threads.per.data.dir=3
num.replica.fetchers=2
producer.id.expiration.ms=70000
remote.fetch.max.wait.ms=700
remote.list.offsets.request.timeout.ms=20000
remote.log.manager.copier.thread.pool.size=12
remote.log.manager.copy.max.bytes.per.second=9000000
remote.log.manager.expiration.thread.pool.size=12
remote.log.manager.fetch.max.bytes.per.second=8000000
replica.alter.log.dirs.io.max.bytes.per.second=100000
transaction.partition.verification.enable=false
";

/// Keys that only all brokers together can have.
const SET_FOR_ALL: &str = "\
corelog.protected.topics=ledger*
corelog.topic.policy=scratch* -> partitions<=4
";

/// Keys of which corelog takes no other value while it runs.
const AS_AT_THE_START: [&str; 3] = ["config.providers", "listener.security.protocol.map", "listeners"];

fn start(dir: &Path) -> (Broker, String) {
    let given = ["listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=a,b", "corelog.admin.listener="];
    let broker = Broker::start(&given.map(|property| ["--override", property]).concat(), dir);
    let address = broker.address.to_string();
    (broker, address)
}

/// Runs a tool that must succeed; its lines, sorted.
fn tool(name: &str, server: &str, arguments: &[&str], dir: &Path) -> Vec<String> {
    let done = run(CORELOG, &[&[name, "--bootstrap-server", server][..], arguments].concat(), dir);
    assert_eq!(done.code, Some(0), "{arguments:?}: {done:?}");
    let mut lines: Vec<String> = done.out.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn every_key_that_was_set_while_the_broker_ran_holds_after_a_restart() {
    let acting = Table::broker().keys().iter().filter(|key| is_dynamic(key.name) && key.treatment == Treatment::Acts);
    // These need a secured listener: tests/scenarios/security/test_tls.py and test_sasl.py restart with changes of theirs.
    let acting = acting.filter(|key| !key.name.starts_with("ssl.") && !key.name.starts_with("sasl."));
    for key in acting.filter(|key| !AS_AT_THE_START.contains(&key.name)) {
        assert!(
            SET.lines().chain(SET_FOR_ALL.lines()).any(|line| line.split('=').next() == Some(key.name)),
            "{} is not tried",
            key.name
        );
    }
    let dir = tempfile::tempdir().expect("a scratch directory");
    std::fs::write(dir.path().join("set.properties"), SET).unwrap();
    std::fs::write(dir.path().join("all.properties"), SET_FOR_ALL).unwrap();
    let all = ["--entity-type", "brokers", "--entity-default"];
    let broker_1 = ["--entity-type", "brokers", "--entity-name", "1"];
    let topic = ["--entity-type", "topics", "--entity-name", "t", "--describe", "--all"];
    let describe = |server: &str| {
        let set = [&broker_1[..], &all]
            .map(|entity| tool("configs", server, &[entity, &["--describe"]].concat(), dir.path()))
            .concat();
        (set, tool("configs", server, &topic, dir.path()))
    };
    let (broker, server) = start(dir.path());
    tool("topics", &server, &["--create", "--topic", "t"], dir.path());
    let set = [&broker_1[..], &["--alter", "--add-config-file", "set.properties"]].concat();
    tool("configs", &server, &set, dir.path());
    tool("configs", &server, &[&all[..], &["--alter", "--add-config-file", "all.properties"]].concat(), dir.path());
    let before = describe(&server);
    assert!(
        SET.lines()
            .chain(SET_FOR_ALL.lines())
            .all(|pair| before.0.iter().any(|line| line.trim_start().starts_with(pair))),
        "{before:?}"
    );
    broker.signal(Signal::SIGTERM);
    assert_eq!(broker.wait(), Some(0));

    let (_broker, server) = start(dir.path());
    assert_eq!(describe(&server), before);
    tool("topics", &server, &["--create", "--topic", "u", "--partitions", "4"], dir.path());
    let is_in = |log_dir: &str| (0..4).filter(|n| dir.path().join(format!("{log_dir}/u-{n}")).exists()).count();
    assert_eq!((is_in("a"), is_in("b")), (4, 0), "b is cordoned");
}
