//! Operations that may block are done by kernel worker threads of io_uring. Where the kernel can make none (the limit of
//! processes: `pids.max` of a container, RLIMIT_NPROC) it tries for some 20 ms and cancels the operation. So a core that
//! saw this has its caller do such operations plainly, and asks the ring again only now and then.

use super::{Core, Keep, Op, Owner, Request};
use crate::clock;
use std::rc::Rc;
use std::time::Duration;

/// For so long no worker is asked for after none could be made.
const PAUSE: Duration = Duration::from_secs(5);

impl Core {
    /// An operation that may need a worker. ECANCELED: there is none, and nothing was done
    /// ([`is_without_worker`](crate::errno::is_without_worker)).
    pub(crate) async fn run_on_worker(self: &Rc<Self>, request: Request, keep: Keep, owner: Owner) -> (i32, Keep) {
        if self.no_workers_until.get().is_some_and(|until| clock::mono() < until) {
            return (-libc::ECANCELED, keep);
        }
        let (result, keep) = Op::new(self, request, keep, owner).await;
        let until = (result == -libc::ECANCELED).then(|| clock::mono().plus(PAUSE));
        self.no_workers_until.set(until);
        (result, keep)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reactor::SocketCall;
    use crate::runtime::{self, on_each_backend};
    use nix::sys::eventfd::EventFd;
    use std::os::fd::{AsFd, AsRawFd};

    #[test]
    fn after_a_cancelled_operation_none_is_given_to_the_ring_for_a_while() {
        on_each_backend(async || {
            let core = Core::with(Clone::clone);
            let event = EventFd::new().unwrap();
            let fd = event.as_fd().as_raw_fd();
            let waiting = runtime::spawn({
                let core = core.clone();
                let request = Request::Socket(fd, SocketCall::Readable);
                async move { core.run_on_worker(request, Keep::Nothing, Owner::nobody()).await.0 }
            });
            runtime::yield_now().await;
            // The first operation of a core has the id 0.
            core.cancel(0);
            assert_eq!(waiting.await, -libc::ECANCELED);

            let nothing =
                || core.run_on_worker(Request::Socket(fd, SocketCall::Writable), Keep::Nothing, Owner::nobody());
            assert_eq!(nothing().await.0, -libc::ECANCELED);
            core.no_workers_until.set(Some(clock::mono()));
            assert!(nothing().await.0 >= 0);
            assert_eq!(core.no_workers_until.get(), None);
        });
    }
}
