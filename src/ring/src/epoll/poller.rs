//! The socket calls that wait for readiness.
//!
//! A descriptor is registered, level-triggered, exactly while a call waits on it. That call's slot keeps it open, so a closed,
//! reused or duplicated descriptor never has a stale registration. A connection's receive stays registered between requests.

use crate::clock;
use crate::cross_core::doorbell::Doorbell;
use crate::reactor::SocketCall;
use corelog_base::Instant;
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::time::Duration;

/// Events taken at once. The kernel reports the other ready descriptors first in the next call.
const EVENTS_MAX: usize = 256;
/// A busy core asks for events at most this often. A request takes several turns, and each would cost a system call.
const POLL_INTERVAL: Duration = Duration::from_micros(50);
const BELL: u64 = u64::MAX;
const TIMER: u64 = u64::MAX - 1;

pub(super) struct Poller {
    epoll: Epoll,
    /// `epoll_wait` counts in milliseconds, and `epoll_pwait2` needs Linux 5.11.
    timer: TimerFd,
    timer_fires_at: Option<Instant>,
    polled_at: Instant,
    waiting: BTreeMap<(RawFd, u64), SocketCall>,
    descriptors: BTreeMap<u64, RawFd>,
    events: Vec<EpollEvent>,
    ready: VecDeque<(u64, RawFd, SocketCall)>,
}

impl Poller {
    pub(super) fn new(doorbell: &Doorbell) -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC)?;
        // Edge-triggered, so that neither has to be read.
        let edge = EpollFlags::EPOLLIN | EpollFlags::EPOLLET;
        epoll.add(doorbell.event(), EpollEvent::new(edge, BELL))?;
        epoll.add(&timer, EpollEvent::new(edge, TIMER))?;
        Ok(Self {
            epoll,
            timer,
            timer_fires_at: None,
            polled_at: Instant::default(),
            waiting: BTreeMap::new(),
            descriptors: BTreeMap::new(),
            events: vec![EpollEvent::empty(); EVENTS_MAX],
            ready: VecDeque::new(),
        })
    }

    pub(super) fn insert(&mut self, id: u64, fd: RawFd, call: SocketCall) -> nix::Result<()> {
        let before = self.interest(fd);
        self.register(fd, before, before | interest_of(call))?;
        self.waiting.insert((fd, id), call);
        self.descriptors.insert(id, fd);
        Ok(())
    }

    /// False if the call was not waiting.
    pub(super) fn remove(&mut self, id: u64) -> bool {
        let Some(fd) = self.descriptors.remove(&id) else { return false };
        let before = self.interest(fd);
        self.waiting.remove(&(fd, id));
        // Narrowing an existing registration allocates nothing and cannot fail.
        let _ = self.register(fd, before, self.interest(fd));
        true
    }

    pub(super) fn waiting_ids(&self) -> Vec<u64> {
        self.descriptors.keys().copied().collect()
    }

    /// All ready calls must be taken before another call is removed or the next poll is made: they point to its memory.
    pub(super) fn next_ready(&mut self) -> Option<(u64, RawFd, SocketCall)> {
        self.ready.pop_front()
    }

    pub(super) fn poll_if_due(&mut self) -> io::Result<()> {
        if clock::mono().since(self.polled_at) < POLL_INTERVAL { Ok(()) } else { self.poll(EpollTimeout::ZERO) }
    }

    /// May return early: a timer that is set for an earlier time is left alone, which saves a system call per sleep.
    pub(super) fn wait(&mut self, until: Option<Instant>) -> io::Result<()> {
        if let Some(until) = until
            && self.timer_fires_at.is_none_or(|at| until < at)
        {
            // Zero would disarm it.
            let left = until.since(clock::mono()).max(Duration::from_nanos(1));
            self.timer.set(Expiration::OneShot(left.into()), TimerSetTimeFlags::empty())?;
            self.timer_fires_at = Some(until);
        }
        self.poll(EpollTimeout::NONE)
    }

    fn poll(&mut self, timeout: EpollTimeout) -> io::Result<()> {
        assert!(self.ready.is_empty(), "a call would be made twice");
        let count = match self.epoll.wait(&mut self.events, timeout) {
            Err(Errno::EINTR) => return Ok(()),
            count => count?,
        };
        self.polled_at = clock::mono();
        for event in &self.events[..count] {
            match event.data() {
                BELL => {}
                TIMER => self.timer_fires_at = None,
                fd => {
                    for (&(fd, id), &call) in self.waiting.range((fd as RawFd, 0)..=(fd as RawFd, u64::MAX)) {
                        if event.events().intersects(interest_of(call) | EpollFlags::EPOLLERR | EpollFlags::EPOLLHUP) {
                            self.ready.push_back((id, fd, call));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn interest(&self, fd: RawFd) -> EpollFlags {
        self.waiting.range((fd, 0)..=(fd, u64::MAX)).map(|(_, call)| interest_of(*call)).collect()
    }

    fn register(&self, fd: RawFd, before: EpollFlags, after: EpollFlags) -> nix::Result<()> {
        let mut event = EpollEvent::new(after, fd as u64);
        // SAFETY: the slot of the call being inserted or removed keeps the descriptor open.
        let fd = unsafe { BorrowedFd::borrow_raw(fd) };
        match (before.is_empty(), after.is_empty()) {
            (true, _) => self.epoll.add(fd, event),
            (false, true) => self.epoll.delete(fd),
            (false, false) => self.epoll.modify(fd, &mut event),
        }
    }
}

fn interest_of(call: SocketCall) -> EpollFlags {
    use SocketCall::{Accept, Readable, Receive, ReceiveInto, ReceiveOnce, Send, SendMessage, Writable};
    match call {
        Accept | Receive | ReceiveOnce { .. } | ReceiveInto { .. } | Readable => EpollFlags::EPOLLIN,
        Send { .. } | SendMessage { .. } | Writable => EpollFlags::EPOLLOUT,
    }
}
