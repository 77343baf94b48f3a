//! SIGINT, SIGTERM and SIGHUP ask the process to stop. A later SIGINT or SIGTERM ends it at once, as shells expect; one that
//! follows on the heels of the first does not: `timeout`, and wrappers in the same process group, send each signal twice. A
//! SIGHUP never does: a terminal that closes sends several, and service managers send one after their SIGTERM.

use crate::clock;
use crate::errno;
use crate::reactor::{Core, Keep, Op, Owner, Request, SocketCall};
use crate::sim;
use corelog_base::Instant;
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::signal::{self, SaFlags, SigAction, SigHandler, SigSet};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

/// Signals within this time are one request.
const ONE_REQUEST: Duration = Duration::from_millis(500);

/// A request to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Ctrl-C. The exit code of an immediate end is 130.
    Interrupt,
    /// `kill`. The exit code of an immediate end is 143.
    Terminate,
    /// The terminal was closed. The exit code of an immediate end is 129.
    Hangup,
}

impl Signal {
    /// 128 and the signal's number: how shells and the JVM tell of an end by a signal.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Hangup => 129,
            Self::Interrupt => 130,
            Self::Terminate => 143,
        }
    }
}

static FIRST: AtomicI32 = AtomicI32::new(0);
/// When the first SIGINT or SIGTERM came; 0 before.
static ASKED_AT: AtomicU64 = AtomicU64::new(0);
static EVENT: OnceLock<EventFd> = OnceLock::new();

/// The signal that came, where [`Signals::install`] was called.
pub(crate) fn first() -> Option<Signal> {
    match FIRST.load(Ordering::SeqCst) {
        0 => None,
        libc::SIGINT => Some(Signal::Interrupt),
        libc::SIGHUP => Some(Signal::Hangup),
        _ => Some(Signal::Terminate),
    }
}

/// Becomes readable with the first signal.
pub(crate) fn event() -> Option<BorrowedFd<'static>> {
    EVENT.get().map(AsFd::as_fd)
}

/// The signals asked to be told.
pub struct Signals(());

impl Signals {
    /// Takes over SIGINT, SIGTERM and, unless it is ignored (`nohup`), SIGHUP.
    ///
    /// # Errors
    /// Of the system calls.
    pub fn install() -> io::Result<Self> {
        if sim::is_active() {
            return Ok(Self(()));
        }
        // Never read, so that it wakes every core that waits.
        let event = EventFd::from_value_and_flags(0, EfdFlags::EFD_CLOEXEC)?;
        // A second call keeps the first's.
        let _ = EVENT.set(event);
        // The clock sets itself up when it is first read, which is nothing for a signal handler.
        let _ = clock::mono();
        let action = SigAction::new(SigHandler::Handler(on_signal), SaFlags::SA_RESTART, SigSet::empty());
        for signal in [signal::Signal::SIGINT, signal::Signal::SIGTERM] {
            // SAFETY: the handler does only what is safe in one: atomics, clock_gettime(2), write(2) and _exit(2).
            unsafe { signal::sigaction(signal, &action)? };
        }
        // SAFETY: as above.
        let before = unsafe { signal::sigaction(signal::Signal::SIGHUP, &action)? };
        if matches!(before.handler(), SigHandler::SigIgn) {
            // SAFETY: no handler.
            unsafe { signal::sigaction(signal::Signal::SIGHUP, &before)? };
        }
        Ok(Self(()))
    }

    /// What does not end a Java process does not end a broker. SIGQUIT prints Java's threads, and people send it to brokers
    /// for that. SIGXFSZ comes with the error of a write beyond the limit on file sizes (`ulimit -f`).
    ///
    /// # Errors
    /// Of the system calls.
    pub fn ignore_what_java_survives(&self) -> io::Result<()> {
        let ignore = SigAction::new(SigHandler::SigIgn, SaFlags::empty(), SigSet::empty());
        for signal in [signal::Signal::SIGQUIT, signal::Signal::SIGXFSZ] {
            // SAFETY: no handler.
            unsafe { signal::sigaction(signal, &ignore)? };
        }
        Ok(())
    }

    /// Waits for the first signal.
    pub async fn recv(&self) -> Signal {
        if sim::is_active() {
            return sim::stop_signal().await;
        }
        loop {
            match first() {
                Some(signal) => return signal,
                None => self.wait().await,
            }
        }
    }

    async fn wait(&self) {
        let Some(event) = EVENT.get() else { return };
        let core = Core::with(Clone::clone);
        let request = Request::Socket(event.as_fd().as_raw_fd(), SocketCall::Readable);
        let (result, _) = Op::new(&core, request, Keep::Nothing, Owner::nobody()).await;
        if let Err(error) = errno::of(result) {
            tracing::error!(%error, "waiting for signals failed");
            crate::runtime::sleep(std::time::Duration::from_millis(100)).await;
        }
    }
}

extern "C" fn on_signal(number: i32) {
    if number != libc::SIGHUP {
        let now = clock::mono();
        let asked = ASKED_AT.compare_exchange(0, now.0, Ordering::SeqCst, Ordering::SeqCst);
        if asked.is_err_and(|first| now.since(Instant(first)) >= ONE_REQUEST) {
            // SAFETY: _exit may be called in a signal handler.
            unsafe { libc::_exit(128 + number) };
        }
    }
    if FIRST.compare_exchange(0, number, Ordering::SeqCst, Ordering::SeqCst).is_ok()
        && let Some(event) = EVENT.get()
    {
        let one = 1_u64;
        // SAFETY: write may be called in a signal handler; the eight bytes are `one`'s.
        unsafe { libc::write(event.as_fd().as_raw_fd(), (&raw const one).cast(), 8) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_wakes_the_one_who_waits() {
        crate::runtime::on_each_backend(async || {
            let signals = Signals::install().unwrap();
            let waiting = crate::runtime::spawn(async move { signals.recv().await });
            crate::runtime::yield_now().await;
            signal::raise(signal::Signal::SIGTERM).unwrap();
            assert_eq!(waiting.await, Signal::Terminate);
            EVENT.get().unwrap().read().unwrap();
            FIRST.store(0, Ordering::SeqCst);
            ASKED_AT.store(0, Ordering::SeqCst);
        });
    }
}
