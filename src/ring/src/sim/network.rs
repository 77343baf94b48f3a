//! TCP between machines. A connection delivers its bytes in order, in random pieces, after random delays; so
//! connections overtake each other. Socket buffers have no bound, but a send may stall as if they were full.

use super::executor::Event;
use super::machine::{Machine, Process};
use super::{random, random_duration, world};
use crate::runtime::{sleep, sleep_until};
use bytes::Bytes;
use corelog_base::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Poll, Waker};
use std::time::Duration;

/// From one machine to another.
const PACKET_LATENCY: Duration = Duration::from_millis(2);
/// From the end of a cut to the next retransmission.
const RETRANSMISSION: Duration = Duration::from_millis(400);
/// One in so many sends arrives in two pieces.
const SPLIT_ONE_IN: u64 = 32;
const EPHEMERAL_PORTS_FROM: u16 = 32_768;

#[derive(Default)]
pub(super) struct Network {
    /// The ends of a connection are neighbours: the peer of `n` is `n ^ 1`.
    ends: Vec<End>,
    listeners: Vec<Option<Backlog>>,
    pub(super) cut_until: BTreeMap<(Machine, Machine), Instant>,
    /// By client and server.
    refused_until: BTreeMap<(Machine, Machine), Instant>,
    pub(super) misdirected: BTreeMap<(Machine, Machine), (Machine, Instant)>,
}

struct End {
    machine: Machine,
    address: SocketAddr,
    /// With the time of their arrival.
    incoming: VecDeque<(Instant, Packet)>,
    receiver: Option<Waker>,
    descriptors: u32,
    closed: bool,
    /// Nothing that is sent from now on arrives earlier.
    next_arrival: Instant,
}

enum Packet {
    Data(Bytes),
    Fin,
    Reset,
}

struct Backlog {
    machine: Machine,
    port: u16,
    connections: VecDeque<usize>,
    acceptor: Option<Waker>,
}

fn network<R>(access: impl FnOnce(&mut Network) -> R) -> R {
    access(&mut world().network.borrow_mut())
}

impl Network {
    fn arrival(&self, from: Machine, to: Machine) -> Instant {
        let now = world().now.get();
        let cut = self.cut_until.get(&(from, to)).filter(|until| **until > now);
        cut.map_or(now, |until| until.plus(random_duration(RETRANSMISSION))).plus(world().latency(PACKET_LATENCY))
    }

    fn transmit(&mut self, from: usize, packet: Packet) {
        let to = from ^ 1;
        if !self.ends[from].machine.has_power() {
            return;
        }
        if self.ends[to].closed {
            if matches!(packet, Packet::Data(_)) {
                self.transmit(to, Packet::Reset);
            }
            return;
        }
        let at = self.arrival(self.ends[from].machine, self.ends[to].machine);
        let at = at.max(self.ends[to].next_arrival);
        self.ends[to].next_arrival = at;
        self.ends[to].incoming.push_back((at, packet));
        world().executor.borrow_mut().schedule(at, Event::Arrival(to));
    }

    fn close(&mut self, end: usize) {
        if !std::mem::replace(&mut self.ends[end].closed, true) {
            self.ends[end].incoming = VecDeque::new();
            self.transmit(end, Packet::Fin);
            world().executor.borrow_mut().schedule(world().now.get(), Event::Arrival(end));
        }
    }

    fn open_ends(&self, machine: Machine) -> Vec<usize> {
        (0..self.ends.len()).filter(|end| self.ends[*end].machine == machine && !self.ends[*end].closed).collect()
    }

    pub(super) fn close_all(&mut self, machine: Machine) {
        for listener in &mut self.listeners {
            listener.take_if(|backlog| backlog.machine == machine);
        }
        self.open_ends(machine).into_iter().for_each(|end| self.close(end));
    }

    pub(super) fn reset_some(&mut self, machine: Machine) {
        self.open_ends(machine).into_iter().filter(|_| random(2) == 0).for_each(|end| self.reset(end));
    }

    pub(super) fn refuse(&mut self, client: Machine, server: Machine, until: Instant) {
        self.refused_until.insert((client, server), until);
        let mut ends = self.open_ends(client);
        // The end that connected has the even number.
        ends.retain(|end| end.is_multiple_of(2) && self.ends[end ^ 1].machine == server);
        ends.into_iter().for_each(|end| self.reset(end));
    }

    fn reset(&mut self, end: usize) {
        for end in [end, end ^ 1] {
            let at = world().now.get().plus(world().latency(PACKET_LATENCY));
            self.ends[end].incoming = VecDeque::from([(at, Packet::Reset)]);
            world().executor.borrow_mut().schedule(at, Event::Arrival(end));
        }
    }

    pub(super) fn stall_some(&mut self, machine: Machine, until: Instant) {
        for end in self.open_ends(machine).into_iter().flat_map(|end| [end, end ^ 1]).filter(|_| random(3) == 0) {
            self.ends[end].next_arrival = self.ends[end].next_arrival.max(until);
        }
    }

    /// Queues a new connection at one of the port's listeners, as SO_REUSEPORT does. Returns the client's end.
    fn establish(&mut self, client: Machine, server: Machine, address: SocketAddr) -> Option<Socket> {
        if self.refused_until.get(&(client, server)).is_some_and(|until| *until > world().now.get()) {
            return None;
        }
        let listeners = self.listeners.iter_mut().flatten();
        let mut listeners: Vec<_> = listeners.filter(|l| l.machine == server && l.port == address.port()).collect();
        let chosen = random(listeners.len() as u64) as usize;
        let backlog = listeners.get_mut(chosen)?;
        let end = self.ends.len();
        let client_address = (client.address(), EPHEMERAL_PORTS_FROM | (end / 2) as u16).into();
        for (machine, address) in [(client, client_address), (server, address)] {
            let (incoming, next_arrival) = Default::default();
            self.ends.push(End {
                machine,
                address,
                incoming,
                receiver: None,
                descriptors: 1,
                closed: false,
                next_arrival,
            });
        }
        backlog.connections.push_back(end ^ 1);
        backlog.acceptor.take().into_iter().for_each(Waker::wake);
        Some(Socket(end))
    }
}

/// A descriptor of one end of a connection.
pub struct Socket(usize);

impl Socket {
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        let client = Machine::current();
        let server = Machine::at(address.ip()).ok_or(io::ErrorKind::HostUnreachable)?;
        let misdirected = network(|network| network.misdirected.get(&(client, server)).copied());
        let server = misdirected.filter(|(_, until)| *until > world().now.get()).map_or(server, |(reached, _)| reached);
        sleep_until(network(|network| network.arrival(client, server))).await;
        while !server.has_power() {
            sleep(RETRANSMISSION).await;
        }
        let socket = network(|network| network.establish(client, server, address));
        sleep_until(network(|network| network.arrival(server, client))).await;
        socket.ok_or_else(|| io::Error::from_raw_os_error(libc::ECONNREFUSED))
    }

    pub(super) fn wake_receiver(end: usize) {
        network(|network| network.ends[end].receiver.take()).into_iter().for_each(Waker::wake);
    }

    pub fn local_addr(&self) -> SocketAddr {
        network(|network| network.ends[self.0].address)
    }

    pub fn peer_addr(&self) -> SocketAddr {
        network(|network| network.ends[self.0 ^ 1].address)
    }

    pub fn shutdown(&self) {
        network(|network| network.close(self.0));
    }

    pub async fn send(&self, bytes: Bytes) -> io::Result<()> {
        self.send_now(bytes)?;
        match world().hiccup() {
            Some(stall) => sleep(stall).await,
            None => futures_lite::future::yield_now().await,
        }
        Ok(())
    }

    pub fn send_now(&self, mut bytes: Bytes) -> io::Result<usize> {
        let len = bytes.len();
        world().record(crc32c::crc32c(&bytes).into());
        network(|network| {
            if network.ends[self.0].closed {
                return Err(io::Error::from_raw_os_error(libc::EPIPE));
            }
            let split = if random(SPLIT_ONE_IN) == 0 { random(len as u64) as usize } else { 0 };
            for piece in [bytes.split_to(split), bytes].into_iter().filter(|piece| !piece.is_empty()) {
                network.transmit(self.0, Packet::Data(piece));
            }
            Ok(len)
        })
    }

    /// The next bytes; empty at the end of the stream.
    pub fn poll_recv(&self, waker: &Waker) -> Poll<io::Result<Bytes>> {
        network(|network| {
            let end = &mut network.ends[self.0];
            match end.incoming.front_mut().filter(|(at, _)| *at <= world().now.get()) {
                Some((_, Packet::Data(bytes))) => {
                    let bytes = std::mem::take(bytes);
                    end.incoming.pop_front();
                    Poll::Ready(Ok(bytes))
                }
                Some((_, Packet::Reset)) => Poll::Ready(Err(io::Error::from_raw_os_error(libc::ECONNRESET))),
                None if !end.closed => {
                    end.receiver = Some(waker.clone());
                    Poll::Pending
                }
                Some((_, Packet::Fin)) | None => Poll::Ready(Ok(Bytes::new())),
            }
        })
    }
}

impl Clone for Socket {
    fn clone(&self) -> Self {
        network(|network| network.ends[self.0].descriptors += 1);
        Self(self.0)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        network(|network| {
            network.ends[self.0].descriptors -= 1;
            if network.ends[self.0].descriptors == 0 {
                network.close(self.0);
            }
        });
    }
}

/// A listening socket. Several may share a port.
pub struct Listener {
    index: usize,
    pub address: SocketAddr,
}

impl Listener {
    pub fn bind(address: SocketAddr) -> Self {
        let process = Process::current();
        let backlog =
            Backlog { machine: process.machine, port: address.port(), connections: VecDeque::new(), acceptor: None };
        network(|network| {
            network.listeners.push(process.is_alive().then_some(backlog));
            Self { index: network.listeners.len() - 1, address }
        })
    }

    pub async fn accept(&self) -> Socket {
        poll_fn(|cx| {
            let accepted = network(|network| {
                let backlog = network.listeners[self.index].as_mut()?;
                backlog.acceptor = Some(cx.waker().clone());
                backlog.connections.pop_front()
            });
            accepted.map(Socket).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        network(|network| {
            let backlog = network.listeners[self.index].take();
            backlog.into_iter().flat_map(|backlog| backlog.connections).for_each(|end| network.close(end));
        });
    }
}
