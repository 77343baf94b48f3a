//! Limits of connections and of fetch sessions, on one core or several.

use crate::relocating::{fetch, produce};
use crate::support::{Broker, DEADLINE, TWO_CORES, Wire, now};
use corelog::base::Offset;
use corelog::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelog::protocol::messages::*;
use corelog::record::BatchBuilder;
use std::time::{Duration, Instant};

const BROKER: i8 = 4;

/// Sets a key for all brokers; the error.
fn set(wire: &mut Wire, name: &str, value: &str) -> i16 {
    let config = AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) };
    let resource = AlterConfigsResource { resource_type: BROKER, resource_name: "".into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    wire.call::<_, IncrementalAlterConfigsResponse>(&request, 1).responses[0].error_code
}

/// Two connections are answered, a third when one of them has ended. Waits for the broker to say that it waits.
fn only_two_are_served(broker: &Broker) {
    const WAITS: &str = "new connections must wait";
    let request = ApiVersionsRequest::default();
    let told = broker.log().matches(WAITS).count();
    let mut served = [broker.connect(), broker.connect()];
    for wire in &mut served {
        let _: ApiVersionsResponse = wire.call(&request, 2);
    }
    let mut third = broker.connect();
    third.post(&request, 2);
    let began = Instant::now();
    while broker.log().matches(WAITS).count() == told {
        assert!(began.elapsed() < DEADLINE, "the third does not wait\n{}", broker.log());
        std::thread::sleep(Duration::from_millis(5));
    }
    let _: ApiVersionsResponse = served[0].call(&request, 2);
    let [_ends, mut stays] = served;
    drop(_ends);
    let answer: Option<ApiVersionsResponse> = third.answer(&request, 2);
    assert!(answer.is_some(), "closed instead of served");
    let _: ApiVersionsResponse = stays.call(&request, 2);
}

#[test]
fn at_max_connections_a_connection_waits_until_another_ends() {
    for limit in ["max.connections=2", "listener.name.plaintext.max.connections=2"] {
        let broker = Broker::start_with(&["corelog.admin.listener=127.0.0.1:0", limit]);
        if broker.is_corelog() {
            only_two_are_served(&broker);
        }
    }
}

#[test]
fn limits_set_while_the_broker_runs_act_after_a_restart() {
    for key in ["max.connections", "listener.name.plaintext.max.connections"] {
        let mut broker = Broker::start();
        if !broker.is_corelog() {
            return;
        }
        let mut wire = broker.connect();
        assert_eq!(set(&mut wire, key, "0"), 42, "{key} would let nobody in");
        assert_eq!(set(&mut wire, key, "2"), 0, "{key}");
        drop(wire);
        only_two_are_served(&broker);
        broker.stop_and_start_with(&["corelog.admin.listener=127.0.0.1:0"]);
        only_two_are_served(&broker);
    }
}

/// Sessions of connections wherever the kernel puts them: on one core or two.
#[test]
fn fetch_sessions_in_use_are_kept_up_to_the_last_slot() {
    const TOPIC: &str = "sessions";
    const SLOTS: usize = 16;
    let cores = std::thread::available_parallelism().map_or(1, usize::from).min(2);
    let slots = format!("max.incremental.fetch.session.cache.slots={SLOTS}");
    let broker = Broker::start_with(&[&TWO_CORES[..cores], &[&slots]].concat());
    if !broker.is_corelog() {
        return;
    }
    let mut first = broker.connect();
    first.create_topic(TOPIC);
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(now(), None, Some(b"v"), &[]);
    let _: ProduceResponse = first.call(&produce(TOPIC, vec![(0, batch.build())]), 9);
    let opens = FetchRequest { session_epoch: 0, max_wait_ms: 0, ..fetch(TOPIC, 0..1, 0) };
    let open = |wire: &mut Wire| {
        let answer: FetchResponse = wire.call(&opens, 11);
        assert_eq!(answer.error_code, 0);
        answer.session_id
    };
    let mut wires: Vec<(Wire, i32)> = (0..SLOTS).map(|_| (broker.connect(), 0)).collect();
    for (wire, session) in &mut wires {
        *session = open(wire);
        assert_ne!(*session, 0, "there is a slot");
    }
    let mut late = broker.connect();
    for epoch in 1..20 {
        assert_eq!(open(&mut late), 0, "all slots are taken by sessions in use");
        for (wire, session_id) in &mut wires {
            let next = FetchRequest {
                session_id: *session_id,
                session_epoch: epoch,
                max_wait_ms: 0,
                max_bytes: 1 << 20,
                ..Default::default()
            };
            let answer: FetchResponse = wire.call(&next, 11);
            assert_eq!((answer.error_code, answer.session_id), (0, *session_id), "epoch {epoch}");
        }
    }
    // A session that ends gives its slot back, also where a client ends it on a connection of another core.
    let (_, ended) = wires.pop().expect("a session");
    for _ in 0..8 {
        let ends = FetchRequest { session_id: ended, session_epoch: -1, ..fetch(TOPIC, 0..1, 0) };
        let _: FetchResponse = broker.connect().call(&ends, 11);
    }
    let began = Instant::now();
    while open(&mut late) == 0 {
        assert!(began.elapsed() < DEADLINE, "the slot is not given back");
    }
}
