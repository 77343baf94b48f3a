//! Cuts the byte stream into packets. Between packets it holds no memory.

use super::encode::put_varint;
use super::reader::varint;
use super::{ProtocolError, Reason};
use bytes::{Bytes, BytesMut};

const PUBLISH: u8 = 0x30;
const PING_REQUEST: u8 = 0xc0;

/// One packet that is not decoded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Type and flags.
    pub first_byte: u8,
    /// What follows the fixed header. It may lie in a receive buffer.
    pub body: Bytes,
}

/// The bytes that were received and not yet handed on.
#[derive(Default)]
pub struct Assembler {
    chunk: Bytes,
    /// The beginning of a packet that did not arrive in one chunk.
    partial: Vec<u8>,
    /// Whole packets that [`Self::take_pings`] has passed.
    passed: BytesMut,
    /// What is left of a payload that is discarded.
    to_skip: usize,
}

impl Assembler {
    /// Takes the next bytes, after [`Self::next_frame`] has returned `None`.
    pub fn push(&mut self, chunk: Bytes) {
        self.chunk = chunk;
    }

    /// Whether [`Self::next_frame`] has bytes left to look at.
    pub fn has_input(&self) -> bool {
        !self.chunk.is_empty() || !self.passed.is_empty()
    }

    /// The bytes of an incomplete packet, and of those that were passed.
    pub fn partial_bytes(&self) -> usize {
        self.partial.len() + self.passed.len()
    }

    /// The next whole packet. One of more than `bytes_max` is refused by its header.
    pub fn next_frame(&mut self, bytes_max: usize) -> Result<Option<Frame>, ProtocolError> {
        let Some((header, total)) = lengths(&self.passed, bytes_max)? else { return self.cut_frame(bytes_max) };
        let packet =
            if total == self.passed.len() { std::mem::take(&mut self.passed) } else { self.passed.split_to(total) };
        Ok(Some(frame(packet.freeze(), header)))
    }

    /// As [`Self::next_frame`], but a PUBLISH of MQTT 3.1.1 that is too large comes without its payload, and with true.
    pub fn next_frame_or_head(&mut self, bytes_max: usize) -> Result<Option<(Frame, bool)>, ProtocolError> {
        let result = self.next_frame(bytes_max);
        let is_publish = self.partial.first().or(self.chunk.first()).is_some_and(|byte| byte & 0xf0 == PUBLISH);
        if !is_publish || !result.as_ref().is_err_and(|error| error.reason == Reason::PacketTooLarge) {
            return Ok(result?.map(|frame| (frame, false)));
        }
        loop {
            let (mut needed, known) = (self.partial.len() + 1, lengths(&self.partial, usize::MAX)?);
            if let Some((header, total)) = known
                && let Some(&[high, low]) = self.partial.get(header..header + 2)
            {
                let packet_id_bytes = if self.partial[0] & 6 == 0 { 0 } else { 2 };
                needed = total.min(header + 2 + usize::from(u16::from_be_bytes([high, low])) + packet_id_bytes);
                if needed == self.partial.len() {
                    self.to_skip = total - needed;
                    return Ok(Some((frame(std::mem::take(&mut self.partial).into(), header), true)));
                }
            }
            if self.chunk.is_empty() {
                return Ok(None);
            }
            let piece = self.take((needed - self.partial.len()).min(self.chunk.len()));
            self.partial.extend_from_slice(&piece);
        }
    }

    /// Removes and counts the PINGREQ packets, and keeps the others in order. More bytes can then be pushed.
    /// [`Self::next_frame`] reports an error again in its turn.
    pub fn take_pings(&mut self, bytes_max: usize) -> Result<usize, ProtocolError> {
        let mut count = 0;
        while let Some(Frame { first_byte, body }) = self.cut_frame(bytes_max)? {
            if first_byte == PING_REQUEST && body.is_empty() {
                count += 1;
                continue;
            }
            let mut header = vec![first_byte];
            put_varint(&mut header, body.len());
            [&header[..], &body].into_iter().for_each(|part| self.passed.extend_from_slice(part));
        }
        Ok(count)
    }

    fn cut_frame(&mut self, bytes_max: usize) -> Result<Option<Frame>, ProtocolError> {
        if self.to_skip > 0 {
            self.to_skip -= self.take(self.to_skip.min(self.chunk.len())).len();
        }
        if self.partial.is_empty()
            && let Some((header, total)) = lengths(&self.chunk, bytes_max)?
            && total <= self.chunk.len()
        {
            return Ok(Some(frame(self.take(total), header)));
        }
        loop {
            let known = lengths(&self.partial, bytes_max)?;
            let missing = match known {
                Some((header, total)) if total == self.partial.len() => {
                    return Ok(Some(frame(std::mem::take(&mut self.partial).into(), header)));
                }
                Some((_, total)) => total - self.partial.len(),
                None => 1,
            };
            if self.chunk.is_empty() {
                return Ok(None);
            }
            let piece = self.take(missing.min(self.chunk.len()));
            self.partial.extend_from_slice(&piece);
        }
    }

    fn take(&mut self, len: usize) -> Bytes {
        // Even an empty slice would hold the receive buffer.
        if len == self.chunk.len() { std::mem::take(&mut self.chunk) } else { self.chunk.split_to(len) }
    }
}

fn frame(mut packet: Bytes, header_bytes: usize) -> Frame {
    let first_byte = packet[0];
    bytes::Buf::advance(&mut packet, header_bytes);
    Frame { first_byte, body: packet }
}

/// The lengths of the fixed header and of the whole packet.
fn lengths(bytes: &[u8], bytes_max: usize) -> Result<Option<(usize, usize)>, ProtocolError> {
    let Some((remaining, len)) = varint(bytes.get(1..).unwrap_or_default())? else { return Ok(None) };
    let total = 1 + len + remaining as usize;
    if total > bytes_max {
        return Err(ProtocolError::new(Reason::PacketTooLarge, "a packet exceeds corelog.mqtt.packet.max.bytes"));
    }
    Ok(Some((1 + len, total)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_publish_that_is_too_large_loses_only_its_payload_however_the_bytes_arrive() {
        let bytes = [&[0x32, 100, 0, 1, b'a', 0, 7][..], &[0x40; 95], &[0x40, 2, 0, 1]].concat();
        for size in 1..=bytes.len() {
            let (mut assembler, mut frames) = (Assembler::default(), Vec::new());
            for chunk in bytes.chunks(size) {
                assembler.push(Bytes::copy_from_slice(chunk));
                frames.extend(std::iter::from_fn(|| assembler.next_frame_or_head(10).unwrap()));
            }
            let frames = Vec::from_iter(frames.iter().map(|(frame, is_head)| (&frame.body[..], *is_head)));
            assert_eq!(frames, [(&bytes[2..7], true), (&[0, 1][..], false)]);
        }
    }

    #[test]
    fn pings_are_taken_and_the_other_packets_keep_their_order_however_the_bytes_arrive() {
        let bytes = [0x40, 2, 0, 1, PING_REQUEST, 0, 0x40, 2, PING_REQUEST, 0, PING_REQUEST, 0, 0x30, 100];
        for size in 1..=bytes.len() - 2 {
            let (mut assembler, mut pings) = (Assembler::default(), 0);
            for chunk in bytes[..12].chunks(size).chain([&bytes[12..]]) {
                assembler.push(Bytes::copy_from_slice(chunk));
                pings += assembler.take_pings(10).unwrap_or(0);
            }
            let bodies = [(); 2].map(|()| assembler.next_frame(10).unwrap().unwrap().body).concat();
            assert_eq!((pings, bodies), (2, vec![0, 1, PING_REQUEST, 0]));
            assert_eq!(assembler.next_frame(10).unwrap_err().reason, Reason::PacketTooLarge);
        }
    }
}
