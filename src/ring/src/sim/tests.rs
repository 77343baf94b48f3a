use super::*;
use crate::file::{File, OpenMode};
use crate::net::{self, Listener, ListenerOptions, Stream};
use crate::{fs, runtime};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::path::Path;

const MINUTE: Duration = Duration::from_secs(60);

fn second_machine() -> Machine {
    Machine::new(Ipv4Addr::new(127, 0, 0, 2))
}

async fn connect_to_echo_server() -> (Machine, Stream) {
    let server = second_machine();
    server.start(async move {
        let listener = Listener::bind((server.address(), 7).into(), ListenerOptions::default()).unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        loop {
            stream.send_one(stream.recv().await.unwrap()).await.unwrap();
        }
    });
    runtime::sleep(MINUTE).await;
    (server, net::connect("127.0.0.2", 7).await.unwrap())
}

#[test]
fn bytes_arrive_in_order_and_a_seed_replays_exactly() {
    let echo = || async {
        let (_, stream) = connect_to_echo_server().await;
        set_hiccups(Hiccups { one_in: 3, longest: MINUTE });
        let sent: Vec<u8> = (0..=255).collect();
        for piece in sent.chunks(4) {
            stream.send_one(Bytes::copy_from_slice(piece)).await.unwrap();
        }
        assert_eq!(stream.recv_exact(sent.len(), Vec::new()).await.unwrap(), sent);
        trace_hash()
    };
    assert_eq!(run(1, echo()), run(1, echo()));
    assert_ne!(run(1, echo()), run(2, echo()));
}

#[test]
fn a_held_core_runs_after_the_others() {
    run(1, async {
        let cores = runtime::run_cores(&[0, 1], runtime::RingConfig::default(), |_| async { elapsed() >= MINUTE });
        Machine::current().hold_core(3, MINUTE);
        cores_ended().await;
        assert_eq!(Vec::from_iter(cores.unwrap().join().into_iter().flatten()), [false, true]);
    });
}

#[test]
fn cuts_and_freezes_delay_an_answer_and_a_kill_ends_the_stream() {
    run(1, async {
        let (server, stream) = connect_to_echo_server().await;
        let faults: [&dyn Fn(); 2] = [&|| server.freeze(MINUTE), &|| server.cut_link_to(Machine::current(), MINUTE)];
        for fault in faults {
            let before = elapsed();
            fault();
            stream.send_one("x".into()).await.unwrap();
            assert_eq!(stream.recv().await.unwrap(), "x");
            assert!(elapsed() >= before + MINUTE);
        }
        server.crash(Crash::Kill);
        assert_eq!(stream.recv().await.unwrap(), "");
        assert!(net::connect("127.0.0.2", 7).await.is_err());
    });
}

/// What `/file` may hold after `write` and a crash at any point of it.
fn outcomes(crash: Crash, write: fn(&Path) -> std::io::Result<()>) -> Vec<String> {
    let outcome = move || async move {
        let (machine, path) = (second_machine(), Path::new("/file"));
        machine.with_disk(|| fs::write_atomic(path, b"old")).unwrap();
        machine.start(async move { drop(write(path)) });
        machine.crash_after_disk_operations(random(10), crash);
        runtime::sleep(MINUTE).await;
        machine.crash(crash);
        String::from_utf8(machine.with_disk(|| fs::read(path)).unwrap()).unwrap().replace('\0', "")
    };
    (0..1000).map(|seed| run(seed, outcome())).collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn only_a_power_cut_loses_writes_and_only_unsynced_ones() {
    let append = |path: &Path| File::open(path, OpenMode::ReadWrite)?.write_at(b"er", 511);
    assert_eq!(outcomes(Crash::Kill, append), ["old", "older"]);
    assert_eq!(outcomes(Crash::PowerCut, append), ["old", "olde", "older"]);
    assert_eq!(outcomes(Crash::PowerCut, |path| fs::write_atomic(path, b"n")), ["n", "old"]);
    assert_eq!(outcomes(Crash::PowerCut, |path| fs::write_replacing(path, b"n")), ["", "n", "old"]);
}

#[test]
fn a_full_mount_takes_what_fits_and_gets_the_space_of_removed_files_back() {
    run(1, async {
        let is_full = |result: std::io::Result<()>| result.is_err_and(|e| crate::errno::is_disk_full(&e));
        ["/a", "/b"].iter().for_each(|dir| fs::create_dir_all(Path::new(dir)).unwrap());
        fs::write_atomic(Path::new("/a/old"), b"12345").unwrap();
        Machine::current().fill_mount("/a", Some(3));
        let file = File::open(Path::new("/a/new"), OpenMode::Create).unwrap();
        assert!(is_full(file.preallocate(0, 4).map(drop)));
        assert!(is_full(file.write_at(b"abcd", 0)));
        assert_eq!(fs::read(Path::new("/a/new")).unwrap(), b"abc");
        assert!(is_full(fs::create_dir_all(Path::new("/a/dir"))));
        fs::write_atomic(Path::new("/b/other"), b"12345").unwrap();
        fs::remove_file(Path::new("/a/old")).unwrap();
        assert_eq!(fs::free_and_total_bytes(Path::new("/a")).unwrap().0, 5);
        Machine::current().fill_mount("/a", None);
        file.write_at(&[0; 100], 0).unwrap();
    });
}

#[test]
fn a_stalled_mount_delays_only_the_jobs_that_use_it() {
    run(1, async {
        ["/a", "/b"].iter().for_each(|dir| fs::create_dir_all(Path::new(dir)).unwrap());
        Machine::current().stall_mount("/a", MINUTE);
        let write = |path: &'static str| runtime::blocking(move || fs::write_atomic(Path::new(path), b"x"));
        let stalled = write("/a/file");
        write("/b/file").await.unwrap();
        assert!(elapsed() < MINUTE);
        stalled.await.unwrap();
        assert!(elapsed() >= MINUTE);
    });
}
