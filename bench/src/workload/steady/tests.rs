use super::*;
use crate::serve_args::{Kind, ServeArgs};
use crate::target::Gauge;
use crate::workload::Workload;
use std::net::{Ipv4Addr, TcpListener};

fn steady(flags: &str) -> Steady {
    match Workload::parse(&format!("steady --warm-up-seconds=0 {flags}")).unwrap() {
        Workload::Steady(with) => with.work,
        other => panic!("{other:?}"),
    }
}

fn run_on_floors(work: &Steady, observed: io::Result<()>) -> io::Result<Counts> {
    let listeners: Vec<_> = (0..work.replicas).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap()).collect();
    let floors: Vec<_> = listeners.iter().map(|listener| listener.local_addr().unwrap()).collect();
    // The floor's file names are unique only among processes.
    let dir_of = |address| std::env::temp_dir().join(format!("bench-steady-{address}"));
    for (listener, &address) in listeners.into_iter().zip(&floors) {
        std::fs::create_dir_all(dir_of(address))?;
        let args = ServeArgs { kind: Kind::Broker, core: 0, size: work.partitions as usize, dir: dir_of(address) };
        let peers: Vec<_> = floors.iter().copied().filter(|other| *other != address).collect();
        thread::spawn(move || crate::bare::serve_on(&listener, &args, &peers));
    }
    let target = Target { floors: floors.clone(), ..Target::at(floors[0], Gauge::Nothing) };
    let routes = route::find(&target, &["t".to_owned()], work.partitions as i32)?;
    let producers = routes.chunks(1).map(|routes| work.connect_producers(routes)).collect::<io::Result<_>>()?;
    floors.into_iter().try_for_each(|address| std::fs::remove_dir(dir_of(address)))?;
    let consumers = work.connect_consumers(&routes)?;
    let run = Run::start();
    run.start_measuring();
    Ok(work.run_clients(&run, producers, consumers, || observed)?.1)
}

#[test]
fn every_group_gets_every_record_in_one_session() {
    for flags in ["", "--compression=lz4", "--producers=50", "--replicas=3", "--replicas=3 --producers=5 --sticky"] {
        let work = steady(&format!("--partitions=12 --rate=2400 --seconds=0.25 --groups=3 {flags}"));
        let counts = run_on_floors(&work, Ok(())).unwrap();
        assert_eq!((counts.received, counts.full_fetches, counts.dropped), (3 * 600, 0, 0), "{flags}");
    }
}

#[test]
fn an_overloaded_run_delivers_or_drops_each_record() {
    let counts = run_on_floors(&steady("--rate=10000000 --record=10000 --seconds=0.25 --drop-late"), Ok(())).unwrap();
    assert!(counts.dropped > 0);
    assert_eq!(counts.received + counts.dropped, 2_500_000);
}

#[test]
fn an_error_on_one_thread_stops_the_others_and_is_reported() {
    let error = run_on_floors(&steady("--seconds=1000000"), Err(io::Error::other("no metrics"))).err().unwrap();
    assert_eq!(error.to_string(), "no metrics");
}

#[test]
fn more_clients_than_the_generator_can_hold_are_refused() {
    assert!(steady("--topics=2000 --groups=2 --producers=50").check_bounds().is_ok());
    assert!(steady("--topics=2000 --groups=3").check_bounds().is_err());
    assert!(steady("--topics=2000 --producers=51").check_bounds().is_err());
}
