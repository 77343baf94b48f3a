//! loom runs these tests with the interleavings and stale reads that weakly ordered CPUs allow.
//!
//! No thread blocks. The owner runs until it would sleep, and the other threads finish. Whatever the owner has not seen by
//! then must have woken it.

use super::doorbell::Doorbell;
use super::mailbox;
use crate::net::Budget;
use crate::reactor::ReceiveBuffers;
use loom::thread;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};

/// Its atomic is not loom's, so that it adds no ordering to a model.
#[derive(Default)]
struct WakeCount(AtomicUsize);

impl WakeCount {
    fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Wake for WakeCount {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Relaxed);
    }
}

fn is_signalled(bell: &Doorbell) -> bool {
    poll(&mut [PollFd::new(bell.event().as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO).unwrap() == 1
}

/// Takes turns in the order of `Core::turn` and `Core::park`. Only a few, because each multiplies the interleavings.
fn parks(bell: &Doorbell, mut turn: impl FnMut()) -> bool {
    (0..2).any(|_| {
        turn();
        bell.answer() == 0 && bell.prepare_to_park()
    })
}

fn model(test: fn()) {
    let mut builder = loom::model::Builder::new();
    // Without a bound the models take many minutes. LOOM_MAX_PREEMPTIONS sets another.
    builder.preemption_bound.get_or_insert(3);
    builder.check(test);
}

#[test]
fn a_core_does_not_sleep_through_posted_wakers() {
    model(|| {
        let (bell, wakes) = (Arc::new(Doorbell::new().unwrap()), Arc::<WakeCount>::default());
        let posters = [(); 2].map(|()| {
            let (bell, waker) = (bell.clone(), Waker::from(wakes.clone()));
            thread::spawn(move || {
                bell.post(waker);
                bell.end_park();
            })
        });
        let is_parked = parks(&bell, || ());
        posters.into_iter().for_each(|poster| poster.join().unwrap());
        if !is_parked || is_signalled(&bell) {
            bell.awake();
            bell.answer();
        }
        assert_eq!(wakes.get(), 2);
    });
}

#[test]
fn a_mailbox_delivers_every_message_before_it_reports_its_end() {
    model(|| {
        let (sender, mut receiver) = mailbox::channel();
        let senders = [(sender.clone(), 1), (sender, 2)].map(|(sender, n)| thread::spawn(move || sender.send(n)));
        let mut received = Vec::new();
        let mut receive_until_end = |wakes: &Arc<WakeCount>| loop {
            match pin!(receiver.recv()).poll(&mut Context::from_waker(&wakes.clone().into())) {
                Poll::Ready(Some(n)) => received.push(n),
                Poll::Ready(None) => return true,
                Poll::Pending => return false,
            }
        };
        let wakes = Arc::default();
        let has_ended = receive_until_end(&wakes);
        senders.into_iter().for_each(|sender| sender.join().unwrap().unwrap());
        if !has_ended {
            assert_eq!(wakes.get(), 1);
            assert!(receive_until_end(&wakes));
        }
        received.sort_unstable();
        assert_eq!(received, [1, 2]);
    });
}

#[test]
fn a_core_that_waits_for_receive_buffers_gets_those_that_others_drop() {
    const BUFFER_BYTES: u32 = 4096;
    model(|| {
        let bell = Arc::new(Doorbell::new().unwrap());
        let buffers = ReceiveBuffers::new(None, 2, BUFFER_BYTES, bell.clone()).unwrap();
        let chunks = [(); 2].map(|()| buffers.take(buffers.pick().unwrap().0, BUFFER_BYTES as usize, &Arc::new(())));
        assert_eq!(buffers.free(), 0, "both must be lent, not copied");
        let other = thread::spawn(move || drop(chunks));
        let is_parked = parks(&bell, || {
            buffers.collect();
            buffers.set_wanted(buffers.free() < 2);
        });
        other.join().unwrap();
        if !is_parked || is_signalled(&bell) {
            buffers.collect();
        }
        assert_eq!(buffers.free(), 2);
    });
}

#[test]
fn a_frame_that_waits_for_memory_is_woken_when_another_core_frees_it() {
    model(|| {
        let budget = Budget::new(100);
        let [held, overdrawing, waiting] = [(); 3].map(|()| budget.begin(1, false));
        let mut charge = held.charge();
        charge.add(100);
        assert!(overdrawing.poll_piece(&Context::from_waker(Waker::noop())).is_ready());
        let other = thread::spawn(move || drop(charge));
        let wakes = Arc::<WakeCount>::default();
        let piece = waiting.poll_piece(&Context::from_waker(&wakes.clone().into()));
        other.join().unwrap();
        assert!(piece.is_ready() || wakes.get() == 1);
    });
}
