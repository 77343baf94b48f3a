//! The reader: takes packets while there is room for their answers.

use super::inbound::{Gate, Inbound};
use super::publish::Batch;
use super::{Connection, End};
use crate::buffers::Charge;
use crate::codec::{AckKind, Assembler, Frame, Packet, ProtocolError, Reason, decode, encode};
use crate::context::{OPERATION_TIMEOUT, until, within};
use bytes::Bytes;
use corelog_ring::{clock, runtime};
use corelog_security::quota::QuotaType;
use futures_lite::future::{BoxedLocal, or, poll_once};
use std::rc::Rc;

/// What is left to do for a packet after the messages before it.
enum Step {
    Done,
    Wait(BoxedLocal<Result<(), End>>),
    Stop(End),
}

impl Connection {
    pub(super) async fn read(self: &Rc<Self>, assembler: &mut Assembler) -> End {
        let (mut batch, partial) = (Batch::new(self.context()), self.context().incomplete.charge());
        loop {
            let mut step = self.handle_frames(assembler, &mut batch).unwrap_or_else(Step::Stop);
            // More messages share the writes that a batch waits for.
            if matches!(step, Step::Done) && !batch.is_empty() && self.has_room_in(&batch) && !assembler.has_input() {
                match poll_once(Box::pin(self.socket.recv())).await {
                    Some(Ok(chunk)) => {
                        self.take_chunk(assembler, chunk);
                        continue;
                    }
                    Some(Err(end)) => step = Step::Stop(end),
                    None => {}
                }
            }
            if !batch.is_empty()
                && let Err(end) = Box::pin(self.publish_batch(&mut batch)).await
            {
                return end;
            }
            let result = match step {
                Step::Stop(end) => Err(end),
                Step::Wait(work) => work.await,
                Step::Done if assembler.has_input() => Box::pin(self.await_inbound(Inbound::has_room)).await,
                Step::Done => self.receive(assembler, &partial).await,
            };
            if let Err(end) = result {
                return end;
            }
        }
    }

    /// Handles packets until none is left, there is no room, or one has to wait.
    fn handle_frames(self: &Rc<Self>, assembler: &mut Assembler, batch: &mut Batch) -> Result<Step, End> {
        self.settle(None);
        if let Some(end) = self.inbound.borrow().failure {
            return Err(end);
        }
        while self.inbound.borrow().has_room()
            && self.has_room_in(batch)
            && let Some(frame) = assembler.next_frame(self.context().config().packet_bytes_max)?
        {
            self.silent_since.set(None);
            match self.handle(&frame, batch)? {
                Step::Done => {}
                step => return Ok(step),
            }
        }
        Ok(Step::Done)
    }

    fn handle(self: &Rc<Self>, frame: &Frame, batch: &mut Batch) -> Result<Step, End> {
        match decode(frame, self.version)? {
            Packet::Publish(publish) => {
                self.publish(publish, batch)?;
                if let Some(end) = self.clients.access.throttle(&self.user, QuotaType::Produce, frame.body.len()) {
                    return Ok(Step::Wait(Box::pin(async move {
                        runtime::sleep_until(end).await;
                        Ok(())
                    })));
                }
            }
            Packet::Ack { kind: AckKind::PubRel, packet_id, .. } => self.release_message(packet_id),
            Packet::Ack { kind, packet_id, is_failure } => self.acknowledged(kind, packet_id, is_failure),
            Packet::PingRequest => {
                self.inbound.borrow_mut().ready.extend(encode::PING_RESPONSE);
                self.refresh_session();
            }
            Packet::Subscribe { packet_id, filters } => {
                return Ok(Step::Wait(Box::pin(self.clone().subscribe(packet_id, filters))));
            }
            Packet::Unsubscribe { packet_id, filters } => {
                return Ok(Step::Wait(Box::pin(self.clone().unsubscribe(packet_id, filters))));
            }
            Packet::Disconnect { keeps_will, session_expiry_seconds } => {
                self.disconnected(keeps_will, session_expiry_seconds)?;
                return Ok(Step::Stop(End::ByClient));
            }
        }
        Ok(Step::Done)
    }

    /// PUBREL. The client may use the id again after PUBCOMP, so no stored session must have it by then.
    fn release_message(self: &Rc<Self>, packet_id: u16) {
        let mut inbound = self.inbound.borrow_mut();
        let gate = match inbound.received.remove(&packet_id) {
            Some(_) => Gate::Save(self.save_soon()),
            None => Gate::Open(Reason::PacketIdentifierNotFound),
        };
        inbound.push(gate, Some((AckKind::PubComp, packet_id)), 0);
    }

    fn disconnected(&self, keeps_will: bool, expiry_seconds: Option<u32>) -> Result<(), ProtocolError> {
        let expiry = &self.session.expiry_seconds;
        if expiry.get() == 0 && expiry_seconds.is_some_and(|seconds| seconds > 0) {
            return Err(ProtocolError::violation("DISCONNECT prolongs a session that ends with its connection"));
        }
        expiry.set(expiry_seconds.unwrap_or(expiry.get()).min(self.context().config().session_expiry_seconds_max));
        self.session.will.borrow_mut().take_if(|_| !keeps_will);
        Ok(())
    }

    /// Waits for the next bytes. What has arrived is still handled when the connection is to be closed.
    async fn receive(&self, assembler: &mut Assembler, partial: &Charge) -> Result<(), End> {
        partial.set(assembler.partial_bytes() + self.inbound.borrow().alias_bytes());
        if !partial.has_room(usize::MAX) {
            tracing::warn!(
                client_id = %self.user.client_id,
                "MQTT connection closed: no memory is left for incomplete packets"
            );
            return Err(End::ByServer(Reason::ServerBusy));
        }
        if self.silent_since.get().is_none()
            && let Some(end) = self.clients.access.throttle(&self.user, QuotaType::Request, 0)
        {
            Box::pin(runtime::sleep_until(end)).await;
        }
        self.silent_since.set(self.silent_since.get().or(Some(clock::turn_began())));
        let chunk = or(self.socket.recv(), until(|| self.closing.get().map(Err))).await?;
        self.take_chunk(assembler, chunk);
        Ok(())
    }

    fn take_chunk(&self, assembler: &mut Assembler, chunk: Bytes) {
        self.context().counts().received_bytes += chunk.len() as u64;
        assembler.push(chunk);
    }

    /// A client that does not read its answers is given up.
    pub(super) async fn await_inbound(&self, condition: fn(&Inbound) -> bool) -> Result<(), End> {
        self.silent_since.set(None);
        self.is_waiting.set(true);
        let waited = within(2 * OPERATION_TIMEOUT, until(|| condition(&self.inbound.borrow()).then_some(()))).await;
        self.is_waiting.set(false);
        waited.map_err(|_| End::ByServer(Reason::ServerBusy))
    }
}
