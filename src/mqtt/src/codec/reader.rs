//! MQTT's data types.

use super::ProtocolError;

const TRUNCATED: ProtocolError = ProtocolError::malformed("a field is longer than its packet");
const VARINT_BYTES_MAX: usize = 4;

/// Reads forward through a slice.
#[derive(Clone, Copy)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn take(&mut self, len: usize) -> Result<&'a [u8], ProtocolError> {
        self.0.split_off(..len).ok_or(TRUNCATED)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], ProtocolError> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    pub fn u8(&mut self) -> Result<u8, ProtocolError> {
        self.array().map(u8::from_be_bytes)
    }

    pub fn u16(&mut self) -> Result<u16, ProtocolError> {
        self.array().map(u16::from_be_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, ProtocolError> {
        self.array().map(u32::from_be_bytes)
    }

    pub fn varint(&mut self) -> Result<u32, ProtocolError> {
        let (value, len) = varint(self.0)?.ok_or(TRUNCATED)?;
        self.take(len).map(|_| value)
    }

    pub fn binary(&mut self) -> Result<&'a [u8], ProtocolError> {
        let len = self.u16()?;
        self.take(len.into())
    }

    pub fn text(&mut self) -> Result<&'a str, ProtocolError> {
        let text = std::str::from_utf8(self.binary()?).ok().filter(|text| !text.contains('\0'));
        text.ok_or(ProtocolError::malformed("a string is not UTF-8, or has a NUL"))
    }

    pub fn packet_id(&mut self) -> Result<u16, ProtocolError> {
        Some(self.u16()?).filter(|id| *id != 0).ok_or(ProtocolError::violation("packet identifier 0"))
    }

    pub fn finish(self) -> Result<(), ProtocolError> {
        if self.is_empty() { Ok(()) } else { Err(ProtocolError::malformed("bytes after the last field")) }
    }
}

/// The Variable Byte Integer at the front of `bytes`, and its length. `None` if it is incomplete.
pub(super) fn varint(bytes: &[u8]) -> Result<Option<(u32, usize)>, ProtocolError> {
    let mut value = 0;
    for (index, byte) in bytes.iter().take(VARINT_BYTES_MAX).enumerate() {
        value |= u32::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Ok(Some((value, index + 1)));
        }
    }
    if bytes.len() < VARINT_BYTES_MAX { Ok(None) } else { Err(ProtocolError::malformed("a length of five bytes")) }
}

/// Whether `bytes` can be sent as a string. Clients may close the connection for control characters and noncharacters,
/// and Mosquitto's do, so one publisher could otherwise disconnect all subscribers.
pub fn is_text(bytes: &[u8]) -> bool {
    let is_allowed =
        |c: char| !c.is_control() && !matches!(c, '\u{fdd0}'..='\u{fdef}') && u32::from(c) & 0xfffe != 0xfffe;
    bytes.len() <= usize::from(u16::MAX)
        && (bytes.iter().all(|byte| (b' '..=b'~').contains(byte))
            || std::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_allowed)))
}
