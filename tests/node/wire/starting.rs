//! Connections that are made while a broker starts: whoever is let in is answered.

use crate::support::{Broker, DEADLINE, TWO_CORES, Wire};
use corelog::protocol::messages::{MetadataRequest, MetadataResponse};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

/// Made as fast as can be: the first of them come when not all cores listen yet.
const CONNECTIONS: usize = 60;

/// The next connection that is not refused.
fn let_in(address: SocketAddr) -> Wire {
    let began = Instant::now();
    loop {
        match TcpStream::connect(address) {
            Ok(stream) => return Wire::over(stream),
            Err(e) => assert!(began.elapsed() < DEADLINE, "nobody listens: {e}"),
        }
    }
}

/// How many of the connections that are made from now on are closed without an answer.
fn unanswered(address: SocketAddr) -> usize {
    let request = MetadataRequest::default();
    let mut wires: Vec<Wire> = (0..CONNECTIONS).map(|_| let_in(address)).collect();
    wires.iter_mut().for_each(|wire| wire.post(&request, 12));
    let answers = wires.iter_mut().map(|wire| wire.next_answer::<_, MetadataResponse>(&request, 12));
    answers.filter(Option::is_none).count()
}

#[test]
fn whoever_connects_while_the_broker_starts_is_answered() {
    let mut broker = Broker::start_with(TWO_CORES);
    if !broker.is_corelog() {
        return;
    }
    for _ in 0..3 {
        broker.tell_to_stop();
        broker.wait_for_end();
        // The kernel closes the sockets of a broker some milliseconds after it has ended.
        while TcpStream::connect(broker.address).is_ok() {}
        let address = broker.address;
        std::thread::scope(|scope| {
            let asking = scope.spawn(move || unanswered(address));
            broker.start_again_with(TWO_CORES);
            assert_eq!(asking.join().expect("a count"), 0, "of {CONNECTIONS} connections");
        });
    }
}
