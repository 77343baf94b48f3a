//! The broker as a process among others: who reads its output, its signals, its limits.

use super::broker::Broker;
use super::support::{CORELOG, run};
use corelog::client::configs::ResourceType;
use corelog::client::{Cluster, Options};
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::io::{BufReader, Read};
use std::process::{ChildStdout, Command};
use std::time::Duration;

const PORT_0: &str = "listeners=PLAINTEXT://127.0.0.1:0";

fn scratch() -> tempfile::TempDir {
    tempfile::tempdir().expect("a scratch directory")
}

/// A broker whose output nobody reads, and that has written more of it than the pipe and its own queue hold.
fn with_unread_output(dir: &tempfile::TempDir) -> (Broker, BufReader<ChildStdout>) {
    let mut command = Command::new(CORELOG);
    command.args(["--override", PORT_0, "--override", "corelog.admin.listener="]).current_dir(dir.path());
    let (broker, output) = Broker::spawn_unread(command);
    let options = Options::of(&broker.address.to_string(), "test", &BTreeMap::new()).expect("an address");
    let mut cluster = Cluster::new(options);
    // Each change of a level leaves a line with the logger's name.
    let changes: Vec<_> = (0..90).map(|n| (format!("corelog.api.{n:0>80}"), Some("INFO".to_owned()))).collect();
    for _ in 0..100 {
        cluster.alter_configs(ResourceType::BrokerLogger, "1", &changes).expect("it answers");
    }
    (broker, output)
}

#[test]
fn a_broker_whose_output_nobody_reads_serves_on_and_stops() {
    let dir = scratch();
    let (broker, _unread) = with_unread_output(&dir);
    let server = broker.address.to_string();
    let create = ["topics", "--bootstrap-server", &server, "--create", "--topic", "t"];
    assert_eq!(run(CORELOG, &create, dir.path()).code, Some(0));
    broker.signal(Signal::SIGTERM);
    assert_eq!(broker.wait(), Some(0));
}

#[test]
fn a_reader_that_comes_back_is_told_of_dropped_lines_and_finds_the_last_ones() {
    let dir = scratch();
    let (broker, mut output) = with_unread_output(&dir);
    let reading = std::thread::spawn(move || {
        let mut text = String::new();
        output.read_to_string(&mut text).map(|_| text)
    });
    broker.signal(Signal::SIGTERM);
    assert_eq!(broker.wait(), Some(0));
    let text = reading.join().expect("no panic").expect("text");
    let told = |what: &str| text.lines().filter(|line| line.contains(what)).count();
    assert_eq!(told("log lines dropped because standard output was not read"), 1);
    assert!(told("corelog.api.0") < 9_000);
    assert!(text.trim_end().ends_with("stopped"));
}

/// The clean stop may be over before the second signal arrives, so it is tried some times.
#[test]
fn two_signals_at_once_are_one_request_to_stop() {
    let dir = scratch();
    for _ in 0..5 {
        let broker = Broker::start(&["--override", PORT_0, "--override", "corelog.admin.listener="], dir.path());
        broker.signal(Signal::SIGTERM);
        while is_pending(&broker, Signal::SIGTERM) {}
        broker.signal(Signal::SIGTERM);
        assert_eq!(broker.wait(), Some(0));
    }
}

/// Output that nobody reads holds up the end for a second.
#[test]
fn a_later_signal_ends_it_at_once() {
    for (signal, code) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)] {
        let dir = scratch();
        let ended = (0..20).find_map(|_| {
            let (mut broker, _unread) = with_unread_output(&dir);
            while broker.child.try_wait().expect("a child").is_none() {
                broker.signal(signal);
                std::thread::sleep(Duration::from_millis(5)); // it may end by the first alone: there is no event to wait for
            }
            broker.wait().filter(|code| *code != 0)
        });
        assert_eq!(ended, Some(code), "{signal}");
    }
}

/// Whether a signal sent to the process has not been delivered yet.
fn is_pending(broker: &Broker, signal: Signal) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("ShdPnd:")).unwrap_or("0").trim();
    u64::from_str_radix(mask, 16).unwrap_or(0) & (1 << (signal as i32 - 1)) != 0
}

#[test]
fn a_closed_terminal_is_a_clean_stop_and_sigquit_is_none() {
    let dir = scratch();
    let start = || Broker::start(&["--override", PORT_0, "--override", "corelog.admin.listener="], dir.path());
    let broker = start();
    broker.signal(Signal::SIGQUIT);
    // A terminal that closes sends it to the process and by way of the shell.
    broker.signal(Signal::SIGHUP);
    broker.signal(Signal::SIGHUP);
    assert_eq!(broker.wait(), Some(0));
    assert!(dir.path().join("data/.kafka_cleanshutdown").exists());
    drop(start());
}
