//! Asking another core: a job travels there, its answer comes home to the waiting task.
//!
//! The waiting task's end stays in a slab on the home core, so nothing that is not `Send` leaves
//! its thread and no foreign thread wakes a task of ours.

use super::{Shard, ShardIndex};
use corelog_base::IdMap;
use corelog_base::local::{self, Receiver, join_all};
use corelog_ring::stats::{job_name, step};
use corelog_ring::{clock, runtime};
use std::any::Any;
use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// A burst of jobs lets the core do other work after this time.
const MAILBOX_SLICE: Duration = Duration::from_millis(2);
const JOBS_PER_CLOCK_READ: usize = 4;

/// What a mailbox carries: work to do on the shard that reads it.
pub type Job = Box<dyn FnOnce(&Rc<Shard>) + Send>;

/// The other core stopped before it answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardStopped;

type Answer = Box<dyn Any + Send>;

/// Calls of this core that other cores have not answered yet.
#[derive(Default)]
pub(super) struct Calls {
    waiting: RefCell<IdMap<u64, Box<dyn FnOnce(Answer)>>>,
    next: RefCell<u64>,
}

impl Calls {
    fn register<R: 'static>(&self) -> (u64, Receiver<R>) {
        let (tx, rx) = local::oneshot::<R>();
        let mut next = self.next.borrow_mut();
        *next += 1;
        let give = move |answer: Answer| {
            if let Ok(value) = answer.downcast::<R>() {
                tx.send(*value);
            }
        };
        self.waiting.borrow_mut().insert(*next, Box::new(give));
        (*next, rx)
    }

    fn answer(&self, call: u64, answer: Answer) {
        let waiting = self.waiting.borrow_mut().remove(&call);
        if let Some(give) = waiting {
            give(answer);
        }
    }
}

impl Shard {
    /// Sends a job without waiting for it. Jobs from one core to another run in the order sent.
    pub fn post<F: FnOnce(&Rc<Shard>) + Send + 'static>(&self, to: ShardIndex, job: F) {
        let name = job_name::<F>();
        if to != self.index {
            self.stats.hops.set(self.stats.hops.get() + 1);
        }
        self.mail(to, Box::new(move |shard: &Rc<Shard>| step(name, || job(shard))));
    }

    fn mail(&self, to: ShardIndex, job: Job) {
        // A core that has left takes no mail: the broker is at its end, nobody waits for an answer.
        if let Some(peer) = self.peers.get(to.0) {
            drop(peer.send(job));
        }
    }

    /// Runs `work` on core `to` and brings its answer home. The job is sent when this is called,
    /// not when the future is first polled: order among calls is the order of calling. A call to
    /// the own core does not hop.
    pub fn call<R, F, Fut>(self: &Rc<Self>, to: ShardIndex, work: F) -> CallFuture<R>
    where
        R: Send + 'static,
        F: FnOnce(Rc<Shard>) -> Fut + Send + 'static,
        Fut: Future<Output = R> + 'static,
    {
        if to == self.index {
            return CallFuture::Here(Box::pin(work(self.clone())));
        }
        let home = self.index;
        let (call, rx) = self.calls.register::<R>();
        let (mut quota, name) = (self.request_time.bucket(), job_name::<F>());
        self.post(to, move |shard| {
            let shard = shard.clone();
            let running = shard.request_time.charge(&mut quota, || step(name, || work(shard.clone())));
            runtime::spawn(async move {
                let mut running = pin!(running);
                let answer =
                    poll_fn(|cx| shard.request_time.charge(&mut quota, || step(name, || running.as_mut().poll(cx))))
                        .await;
                // The way home is part of the same hop.
                shard.mail(home, Box::new(move |home: &Rc<Shard>| home.calls.answer(call, Box::new(answer))));
            })
            .detach();
        });
        CallFuture::There(rx)
    }

    /// Takes jobs from the mailbox until the broker stops.
    pub async fn serve_mailbox(self: Rc<Self>, mut mailbox: corelog_ring::mailbox::Receiver<Job>) {
        while let Some(job) = mailbox.recv().await {
            job(&self);
            let mut slice_end = None;
            for count in 1usize.. {
                let Some(job) = mailbox.try_recv() else { break };
                job(&self);
                let now = count.is_multiple_of(JOBS_PER_CLOCK_READ).then(clock::mono);
                if now.is_some_and(|now| now >= *slice_end.get_or_insert(now.plus(MAILBOX_SLICE))) {
                    runtime::yield_now().await;
                    break;
                }
            }
        }
    }
}

/// All cores of the broker, this one included.
pub fn all_cores(shard: &Shard) -> impl Iterator<Item = ShardIndex> + use<> {
    (0..shard.shard_count()).map(ShardIndex)
}

/// [`Shard::post`] to every core.
pub fn post_all(shard: &Shard, job: impl FnOnce(&Rc<Shard>) + Clone + Send + 'static) {
    all_cores(shard).for_each(|core| shard.post(core, job.clone()));
}

/// [`Shard::call`] to every core, at the first poll. The answers are in the order of the cores.
pub async fn call_all<R: Send + 'static, Fut: Future<Output = R> + 'static>(
    shard: &Rc<Shard>,
    work: impl FnOnce(Rc<Shard>) -> Fut + Clone + Send + 'static,
) -> Vec<Result<R, ShardStopped>> {
    join_all(all_cores(shard).map(|core| shard.call(core, work.clone())).collect()).await
}

/// The answer of a [`Shard::call`].
pub enum CallFuture<R> {
    /// Runs on this core.
    Here(std::pin::Pin<Box<dyn Future<Output = R>>>),
    /// Comes by mail.
    There(Receiver<R>),
}

impl<R: 'static> Future for CallFuture<R> {
    type Output = Result<R, ShardStopped>;

    fn poll(self: std::pin::Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> std::task::Poll<Self::Output> {
        match self.get_mut() {
            Self::Here(future) => future.as_mut().poll(cx).map(Ok),
            Self::There(rx) => std::pin::Pin::new(rx).poll(cx).map_err(|_| ShardStopped),
        }
    }
}
