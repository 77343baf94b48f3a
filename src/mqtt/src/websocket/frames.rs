//! Frames. Their boundaries mean nothing to MQTT, so data is passed on as it arrives and no frame is held whole.

use crate::codec::ProtocolError;

/// A normal closure.
pub const CLOSE_FRAME: [u8; 4] = [FINAL | CLOSE, 2, 0x03, 0xe8];

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const CONTINUATION: u8 = 0;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
const SHORT_LENGTH_MAX: u8 = 125;

/// What some received bytes held.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Decoded {
    /// MQTT's bytes.
    pub data: Vec<u8>,
    /// The frame that answers the latest ping.
    pub pong: Option<Vec<u8>>,
}

/// The state between two receives.
#[derive(Default)]
pub struct Decoder {
    header: Vec<u8>,
    frame: Option<Frame>,
    /// The payload of a control frame so far.
    control: Vec<u8>,
    is_fragmented: bool,
    is_closed: bool,
}

struct Frame {
    opcode: u8,
    mask: [u8; 4],
    missing: u64,
}

impl Decoder {
    /// Whether the client has sent its close frame.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Takes the next bytes of the connection.
    pub fn decode(&mut self, mut bytes: &[u8]) -> Result<Decoded, ProtocolError> {
        let mut decoded = Decoded::default();
        while !self.is_closed {
            let Some(frame) = &mut self.frame else {
                let Some(byte) = bytes.split_off_first() else { break };
                self.header.push(*byte);
                self.frame = self.parse_header()?;
                continue;
            };
            let (piece, rest) = bytes.split_at(frame.missing.min(bytes.len() as u64) as usize);
            let out = if frame.opcode < CLOSE { &mut decoded.data } else { &mut self.control };
            out.extend(piece.iter().enumerate().map(|(index, byte)| byte ^ frame.mask[index % 4]));
            frame.mask.rotate_left(piece.len() % 4);
            frame.missing -= piece.len() as u64;
            bytes = rest;
            if frame.missing > 0 {
                break;
            }
            let control = std::mem::take(&mut self.control);
            if frame.opcode == PING {
                decoded.pong = Some([&[FINAL | PONG, control.len() as u8], &control[..]].concat());
            }
            self.is_closed = frame.opcode == CLOSE;
            self.frame = None;
        }
        Ok(decoded)
    }

    /// `None` while the header is incomplete.
    fn parse_header(&mut self) -> Result<Option<Frame>, ProtocolError> {
        let [first, second, ref rest @ ..] = self.header[..] else { return Ok(None) };
        let (opcode, is_final, short_length) = (first & !FINAL, first & FINAL != 0, second & !MASKED);
        let is_valid = match opcode {
            BINARY => !self.is_fragmented,
            CONTINUATION => self.is_fragmented,
            CLOSE | PING | PONG => is_final && short_length <= SHORT_LENGTH_MAX,
            _ => false,
        };
        if !is_valid || second & MASKED == 0 {
            return Err(ProtocolError::malformed("a WebSocket frame is not binary, not masked, or out of order"));
        }
        let length_bytes = match short_length {
            126 => 2,
            127 => 8,
            _ => 0,
        };
        let Some((length, mask)) = rest.split_last_chunk().filter(|(it, _)| it.len() == length_bytes) else {
            return Ok(None);
        };
        let long_length = length.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let frame =
            Frame { opcode, mask: *mask, missing: if length.is_empty() { short_length.into() } else { long_length } };
        if opcode < CLOSE {
            self.is_fragmented = !is_final;
        }
        self.header.clear();
        Ok(Some(frame))
    }
}

/// The header of a server's binary frame of `len` bytes.
pub fn binary_header(len: usize) -> Vec<u8> {
    match u16::try_from(len) {
        Ok(len) if len <= SHORT_LENGTH_MAX.into() => vec![FINAL | BINARY, len as u8],
        Ok(len) => [&[FINAL | BINARY, 126], &len.to_be_bytes()[..]].concat(),
        Err(_) => [&[FINAL | BINARY, 127], &(len as u64).to_be_bytes()[..]].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
        let (mut frame, mask) = (binary_header(payload.len()), [1, 2, 3, 4]);
        (frame[0], frame[1]) = (first, frame[1] | MASKED);
        frame.extend(mask);
        frame.extend(payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
        frame
    }

    #[test]
    fn the_data_is_the_same_however_frames_and_receives_are_cut() {
        let data: Vec<u8> = (0..70_300_u32).map(|n| n as u8).collect();
        let frames = [
            masked(BINARY, &data[..3]),
            masked(FINAL | PING, b"hi"),
            masked(CONTINUATION, &[]),
            masked(FINAL | CONTINUATION, &data[3..300]),
            masked(FINAL | BINARY, &data[300..]),
            masked(FINAL | CLOSE, &[]),
            masked(FINAL | BINARY, b"too late"),
        ];
        for cut in [1, 2, 3, 7, 1000, 100_000] {
            let mut decoder = Decoder::default();
            let all: Vec<_> = frames.concat().chunks(cut).map(|chunk| decoder.decode(chunk).unwrap()).collect();
            assert_eq!(all.iter().flat_map(|it| it.data.clone()).collect::<Vec<_>>(), data, "cut every {cut}");
            assert_eq!(all.into_iter().filter_map(|it| it.pong).collect::<Vec<_>>(), [b"\x8a\x02hi"]);
            assert!(decoder.is_closed());
        }
    }

    #[test]
    fn invalid_frames_are_refused() {
        let (text, compressed) = (masked(FINAL | 1, b"a"), masked(FINAL | 0x40 | BINARY, b"a"));
        let (unmasked, long_ping) = (binary_header(1), masked(FINAL | PING, &[0; 126]));
        for frame in [text, compressed, unmasked, long_ping, masked(CONTINUATION, b"a"), masked(PING, b"")] {
            assert!(Decoder::default().decode(&frame).is_err(), "{frame:?}");
        }
    }
}
