//! Performs a core's requests. As with io_uring they are queued and begin with the next turn, in order.

use super::calls;
use super::poller::Poller;
use crate::cross_core::doorbell::Doorbell;
use crate::reactor::{Core, FileCall, Outcome, Request, SocketCall};
use crate::runtime::Disk;
use corelog_base::Instant;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;
use std::sync::mpsc;

/// Receives or accepts in a row on one socket, so that a fast peer cannot keep the core to itself.
const REPEATS_MAX: usize = 8;

enum Command {
    Start(u64, Request),
    Cancel(u64),
    CancelAll,
}

/// No borrow is held while an outcome is delivered: its receiver may submit.
pub(crate) struct Driver {
    commands: RefCell<VecDeque<Command>>,
    poller: RefCell<Poller>,
    /// Ids and results of file calls. Bounded by the operations in flight.
    finished: mpsc::Receiver<(u64, i32)>,
    finish: mpsc::Sender<(u64, i32)>,
}

impl Driver {
    pub(crate) fn new(doorbell: &Doorbell) -> io::Result<Self> {
        let (finish, finished) = mpsc::channel();
        Ok(Self { commands: RefCell::default(), poller: RefCell::new(Poller::new(doorbell)?), finished, finish })
    }

    pub(crate) fn submit(&self, id: u64, request: Request) {
        self.commands.borrow_mut().push_back(Command::Start(id, request));
    }

    /// A file call runs to its end regardless.
    pub(crate) fn cancel(&self, id: u64) {
        self.commands.borrow_mut().push_back(Command::Cancel(id));
    }

    pub(crate) fn cancel_all(&self) {
        self.commands.borrow_mut().push_back(Command::CancelAll);
    }

    /// Returns the number of events.
    pub(crate) fn turn(&self, core: &Core) -> io::Result<usize> {
        let mut found = self.serve_ready(core) + self.run_commands(core);
        self.poller.borrow_mut().poll_if_due()?;
        found += self.serve_ready(core);
        for (id, result) in self.finished.try_iter() {
            core.deliver(id, Outcome::last(result));
            found += 1;
        }
        Ok(found)
    }

    /// Sleeps until a socket is ready, the doorbell rings or `until`. A turn must follow.
    pub(crate) fn wait(&self, until: Option<Instant>) -> io::Result<()> {
        if self.commands.borrow().is_empty() { self.poller.borrow_mut().wait(until) } else { Ok(()) }
    }

    fn run_commands(&self, core: &Core) -> usize {
        let mut count = 0;
        loop {
            let next = self.commands.borrow_mut().pop_front();
            match next {
                None => return count,
                Some(Command::Start(id, Request::Socket(fd, call))) => self.start_on_socket(core, id, fd, call),
                Some(Command::Start(id, Request::File(fd, call, disk))) => self.start_on_file(core, id, fd, call, disk),
                Some(Command::Cancel(id)) => self.end_waiting(core, id, Outcome::last(-libc::ECANCELED)),
                Some(Command::CancelAll) => {
                    self.poller.borrow().waiting_ids().into_iter().for_each(|id| self.cancel(id))
                }
            }
            count += 1;
        }
    }

    fn start_on_socket(&self, core: &Core, id: u64, fd: RawFd, call: SocketCall) {
        match call {
            SocketCall::Accept => calls::set_nonblocking(fd),
            // These often succeed at once, and then need no registration.
            SocketCall::Send { .. } | SocketCall::SendMessage { .. } | SocketCall::ReceiveOnce { .. } => {
                if let Some(outcome) = calls::attempt(core, fd, call) {
                    return core.deliver(id, outcome);
                }
            }
            SocketCall::Receive | SocketCall::ReceiveInto { .. } | SocketCall::Readable | SocketCall::Writable => {}
        }
        let inserted = self.poller.borrow_mut().insert(id, fd, call);
        if let Err(error) = inserted {
            tracing::warn!(%error, "cannot add a socket to epoll; check free memory and fs.epoll.max_user_watches");
            // A listener pauses on ENOMEM; a connection is closed.
            core.deliver(id, Outcome::last(-libc::ENOMEM));
        }
    }

    fn start_on_file(&self, core: &Core, id: u64, fd: RawFd, call: FileCall, disk: Disk) {
        let (finish, doorbell) = (self.finish.clone(), core.doorbell.clone());
        disk.run_file_call(move || {
            if finish.send((id, calls::perform(fd, call))).is_ok() {
                doorbell.ring();
            }
        });
    }

    fn serve_ready(&self, core: &Core) -> usize {
        let mut count = 0;
        loop {
            let next = self.poller.borrow_mut().next_ready();
            let Some((id, fd, call)) = next else { return count };
            self.serve(core, id, fd, call);
            count += 1;
        }
    }

    fn serve(&self, core: &Core, id: u64, fd: RawFd, call: SocketCall) {
        for _ in 0..REPEATS_MAX {
            let Some(outcome) = calls::attempt(core, fd, call) else { return };
            if !outcome.more {
                return self.end_waiting(core, id, outcome);
            }
            core.deliver(id, outcome);
            let drained = outcome.buffer.is_some() && outcome.result.unsigned_abs() < core.config.receive_buffer_bytes;
            if drained {
                return;
            }
        }
    }

    /// Unregisters first: the last outcome may close the descriptor.
    fn end_waiting(&self, core: &Core, id: u64, outcome: Outcome) {
        if self.poller.borrow_mut().remove(id) {
            core.deliver(id, outcome);
        }
    }
}
