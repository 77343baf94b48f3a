//! One core's ring: submitting, reaping, sleeping.

use super::{BufferRing, entry};
use crate::cross_core::doorbell::Doorbell;
use crate::reactor::{Core, Outcome, Request};
use io_uring::{IoUring, Probe, cqueue, opcode, squeue, types};
use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::AsRawFd;
use std::time::Duration;

/// `io_uring_enter`'s flag that lets it run deferred work and post completions.
const GETEVENTS: u32 = 1;
/// The id of completions that nobody waits for (of cancel requests).
const IGNORED: u64 = u64::MAX;
/// The id of another core's wake-up.
const BELL: u64 = u64::MAX - 1;

pub(crate) struct Driver {
    ring: RefCell<IoUring>,
    /// Whether ringing the doorbell posts a completion.
    bell_is_armed: Cell<bool>,
}

/// The operations corelog uses, and whether the kernel has them. Makes all three system calls of io_uring, because a seccomp
/// filter may refuse any of them.
pub(crate) fn supported_operations() -> io::Result<Vec<(&'static str, bool)>> {
    let ring = Driver::new(8)?.ring.into_inner();
    let mut probe = Probe::new();
    ring.submitter().register_probe(&mut probe)?;
    passing(ring.submit())?;
    Ok(entry::OPERATIONS.iter().map(|(code, name)| (*name, probe.is_supported(*code))).collect())
}

impl Driver {
    /// The calling thread becomes the ring's single issuer.
    pub(crate) fn new(entries: u32) -> io::Result<Self> {
        let ring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_coop_taskrun()
            .setup_taskrun_flag()
            .setup_clamp()
            .setup_cqsize(entries * 4)
            .build(entries)?;
        Ok(Self { ring: RefCell::new(ring), bell_is_armed: Cell::new(false) })
    }

    pub(crate) fn buffer_ring(&self, count: u16) -> io::Result<BufferRing> {
        BufferRing::register(&self.ring.borrow(), count)
    }

    pub(crate) fn submit(&self, id: u64, request: Request) {
        self.push(&entry::of(request).user_data(id));
    }

    pub(crate) fn cancel(&self, id: u64) {
        self.push(&opcode::AsyncCancel::new(id).build().user_data(IGNORED));
    }

    pub(crate) fn cancel_all(&self) {
        self.push(&opcode::AsyncCancel2::new(types::CancelBuilder::any()).build().user_data(IGNORED));
    }

    /// Queues an operation; it is submitted by the pump's next turn. A full queue is submitted at once.
    fn push(&self, entry: &squeue::Entry) {
        let mut ring = self.ring.borrow_mut();
        loop {
            // SAFETY: what the entry points to is owned by its slot, which lives until the entry's CQE is reaped
            // (`Op` keeps it there even when the future is dropped), and by the caller for entries without a slot.
            if unsafe { ring.submission().push(entry) }.is_ok() {
                break;
            }
            // EBUSY and EAGAIN pass with the completions reaped later; nothing is lost, the entry is not in yet.
            let _ = ring.submit();
        }
    }

    /// Whether a system call is due. Completions that are already posted are reaped without one.
    fn has_work(ring: &mut IoUring) -> bool {
        let submission = ring.submission();
        !submission.is_empty() || submission.taskrun() || submission.cq_overflow()
    }

    /// Submits, lets deferred work run, and reaps. Returns the number of events.
    pub(crate) fn turn(&self, core: &Core) -> io::Result<usize> {
        let mut ring = self.ring.borrow_mut();
        let mut submitted = 0;
        if Self::has_work(&mut ring) {
            submitted = ring.submission().len();
            // SAFETY: no argument is passed; the entries themselves are sound by `push`'s reason.
            passing(unsafe { ring.submitter().enter::<libc::sigset_t>(submitted as u32, 0, GETEVENTS, None) })?;
        }
        drop(ring);
        Ok(submitted + self.reap(core))
    }

    /// No borrow is held while an outcome is delivered: its receiver may submit.
    fn reap(&self, core: &Core) -> usize {
        let mut found = 0;
        loop {
            let next = self.ring.borrow_mut().completion().next();
            let Some(cqe) = next else { return found };
            found += 1;
            let (result, more) = (cqe.result(), cqueue::more(cqe.flags()));
            match cqe.user_data() {
                IGNORED => {}
                BELL => self.bell_is_armed.set(more),
                id => core.deliver(id, Outcome { result, more, buffer: cqueue::buffer_select(cqe.flags()) }),
            }
        }
    }

    /// Submits, and sleeps until a completion, the doorbell or the timeout.
    pub(crate) fn wait(&self, doorbell: &Doorbell, timeout: Option<Duration>) -> io::Result<()> {
        if !self.bell_is_armed.replace(true) {
            let bell = types::Fd(doorbell.event().as_raw_fd());
            self.push(&opcode::PollAdd::new(bell, libc::POLLIN as u32).multi(true).build().user_data(BELL));
        }
        let ring = self.ring.borrow();
        passing(match &timeout.map(types::Timespec::from) {
            Some(timeout) => ring.submitter().submit_with_args(1, &types::SubmitArgs::new().timespec(timeout)),
            None => ring.submitter().submit_and_wait(1),
        })
    }
}

/// An outcome of `io_uring_enter` after which the next turn simply goes on: interrupted, short of memory, completions
/// to be reaped first, or the time is up.
fn passing(entered: io::Result<usize>) -> io::Result<()> {
    match entered {
        Ok(_) => Ok(()),
        Err(e) if matches!(e.raw_os_error(), Some(libc::EINTR | libc::EAGAIN | libc::EBUSY | libc::ETIME)) => Ok(()),
        Err(e) => Err(e),
    }
}
