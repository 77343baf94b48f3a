//! The writer: sends answers and messages, one send at a time.

use super::socket::Output;
use super::{Connection, End};
use crate::codec::{Reason, encode};
use corelog_ring::runtime;
use corelog_security::quota::QuotaType;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{self, Poll};

/// A send may complete at once, and a subscriber with a long queue must not keep the core.
const YIELD_BYTES_MIN: usize = 32 << 10;

type Pause = Option<Pin<Box<dyn Future<Output = ()>>>>;

impl Connection {
    /// Returns after the reader has ended and the client has its answers. After a failed send it only discards them:
    /// the reader may still have the client's last messages and its DISCONNECT to handle.
    pub(super) async fn write(self: &Rc<Self>) {
        let (mut is_broken, mut pause) = (false, None);
        loop {
            let (mut out, end) = poll_fn(|cx| self.poll_output(cx, is_broken, &mut pause)).await;
            self.context().counts().sent_bytes += out.len() as u64;
            if let Some(end) = end {
                end.reason().into_iter().for_each(|reason| encode::disconnect(&mut out.tail, self.version, reason));
                return Box::pin(self.socket.send_last(out)).await;
            }
            let is_large = out.len() >= YIELD_BYTES_MIN;
            is_broken = is_broken || Box::pin(self.socket.send(out)).await.is_err();
            if is_large {
                runtime::let_others_run().await;
            }
        }
    }

    /// With the connection's end, it is the last output.
    fn poll_output(
        self: &Rc<Self>,
        cx: &mut task::Context<'_>,
        is_broken: bool,
        pause: &mut Pause,
    ) -> Poll<(Output, Option<End>)> {
        if self.subscriber.is_stale() && self.closing.get().is_none() {
            self.close(End::ByServer(Reason::ServerUnavailable));
        }
        let has_settled = self.settle(Some(cx));
        let mut out = Output::from(std::mem::take(&mut self.inbound.borrow_mut().ready));
        if self.is_waiting.get() && (has_settled || out.len() > 0) {
            self.wake();
        }
        if let Some(end) = self.ended.get().filter(|_| self.inbound.borrow().is_settled()) {
            return Poll::Ready((out, Some(end)));
        }
        pause.take_if(|pause| pause.as_mut().poll(cx).is_ready());
        let is_ending = is_broken || self.closing.get().or(self.ended.get()).is_some();
        if !is_ending && !self.is_subscribing.get() && pause.is_none() {
            let answer_bytes = out.len();
            self.write_deliveries(&mut out);
            if let bytes @ 1.. = out.len() - answer_bytes {
                let throttle = |quota_type, units| self.clients.access.throttle(&self.user, quota_type, units);
                if let Some(end) = throttle(QuotaType::Fetch, bytes).max(throttle(QuotaType::Request, 0)) {
                    *pause = Some(Box::pin(runtime::sleep_until(end)));
                }
            }
        }
        self.return_tickets();
        if out.len() > 0 || self.socket.owes_pong() && !is_broken { Poll::Ready((out, None)) } else { Poll::Pending }
    }
}
