//! A producer that follows its partition's leader, and writes for as long as something else takes.

use super::cluster::BROKERS;
use crate::interrupt::pause;
use crate::kafka;
use crate::leaders::metadata;
use crate::load::histogram;
use crate::poll::{WAIT_MAX, connect};
use hdrhistogram::Histogram;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Far below a client's default, so that the pause is the cluster's own.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Single records to partition 0, acks=all, one in flight.
pub struct Producer<'a> {
    /// By node id.
    pub addresses: Vec<SocketAddr>,
    /// Where to.
    pub topic: &'a str,
    /// Between two records.
    pub interval: Duration,
}

/// What the producer saw.
pub struct Observed {
    /// Nanoseconds from when a record was due to its acknowledgement.
    pub latency: Histogram<u64>,
    /// The longest time from the first attempt of a record to its acknowledgement.
    pub longest_pause: Duration,
}

impl Producer<'_> {
    /// Produces while `event` runs, and one record more.
    pub fn during(&self, event: impl FnOnce() -> io::Result<()>) -> io::Result<Observed> {
        let over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let producer = scope.spawn(|| self.produce_until(&over));
            let outcome = event();
            over.store(true, Ordering::Relaxed);
            outcome.and(producer.join().map_err(|_| io::Error::other("the producer panicked"))?)
        })
    }

    fn produce_until(&self, over: &AtomicBool) -> io::Result<Observed> {
        let request = kafka::produce(self.topic, 0, -1, kafka::batch(1, 100))?;
        let mut observed = Observed { latency: histogram()?, longest_pause: Duration::ZERO };
        let mut informant = 2;
        let mut connect_to_leader = || connect(self.leader(&mut informant)?, REQUEST_TIMEOUT).ok();
        let (mut socket, mut due) = (connect_to_leader(), Instant::now());
        loop {
            let (last, began) = (over.load(Ordering::Relaxed), Instant::now());
            while socket.as_mut().is_none_or(|socket| {
                socket.write_all(&request).and_then(|()| kafka::check_produced(&socket.read_frame()?)).is_err()
            }) {
                if began.elapsed() > WAIT_MAX {
                    return Err(io::Error::other(format!("no acknowledgement within {WAIT_MAX:?}")));
                }
                pause(RETRY_BACKOFF)?;
                socket = connect_to_leader();
            }
            observed.longest_pause = observed.longest_pause.max(began.elapsed());
            observed.latency.record(due.elapsed().as_nanos() as u64).map_err(io::Error::other)?;
            if last {
                return Ok(observed);
            }
            due += self.interval;
            pause(due.saturating_duration_since(Instant::now()))?;
        }
    }

    /// Asks broker `informant`, which stays the same while it answers.
    fn leader(&self, informant: &mut usize) -> Option<SocketAddr> {
        let Ok(known) = metadata(self.addresses[*informant], Some(self.topic)) else {
            *informant = *informant % BROKERS.len() + 1;
            return None;
        };
        let leader = known.topics.first()?.partitions.first()?.leader_id;
        self.addresses.get(usize::try_from(leader).ok()?).copied()
    }
}
