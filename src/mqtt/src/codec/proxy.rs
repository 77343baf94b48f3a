//! The header of HAProxy's PROXY protocol, versions 1 and 2.

use super::{ProtocolError, Reader};
use std::net::{IpAddr, SocketAddr};

const TEXT_SIGNATURE: &[u8] = b"PROXY ";
const TEXT_BYTES_MAX: usize = 107;
const BINARY_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
const BINARY_HEAD_BYTES: usize = 16;
const BINARY_BYTES_MAX: usize = 4096;
/// Version and command.
const LOCAL: u8 = 0x20;
const PROXY: u8 = 0x21;
/// Address family and transport.
const TCP4: u8 = 0x11;
const TCP6: u8 = 0x21;
const INVALID: ProtocolError =
    ProtocolError::malformed("no valid PROXY header from an address in corelog.mqtt.proxy.addresses");

/// A whole header.
#[derive(Debug, PartialEq, Eq)]
pub struct Header {
    pub len: usize,
    /// `None` for the proxy's own connection, such as a health check.
    pub client: Option<SocketAddr>,
}

/// The header that `bytes` begin with; `None` while it is incomplete.
pub fn parse(bytes: &[u8]) -> Result<Option<Header>, ProtocolError> {
    let begins_like = |signature: &[u8]| bytes.iter().zip(signature).all(|(a, b)| a == b);
    if begins_like(BINARY_SIGNATURE) {
        return parse_binary(bytes).map_err(|_| INVALID);
    }
    match bytes.windows(2).take(TEXT_BYTES_MAX - 1).position(|it| it == b"\r\n") {
        Some(end) => parse_text(&bytes[..end]).map(Some).ok_or(INVALID),
        None if bytes.len() < TEXT_BYTES_MAX && begins_like(TEXT_SIGNATURE) => Ok(None),
        None => Err(INVALID),
    }
}

fn parse_text(line: &[u8]) -> Option<Header> {
    let client = match Vec::from_iter(std::str::from_utf8(line).ok()?.split(' '))[..] {
        ["PROXY", "UNKNOWN", ..] => None,
        ["PROXY", "TCP4", source, _, port, _] => Some((IpAddr::V4(source.parse().ok()?), port.parse().ok()?)),
        ["PROXY", "TCP6", source, _, port, _] => Some((IpAddr::V6(source.parse().ok()?), port.parse().ok()?)),
        _ => return None,
    };
    Some(Header { len: line.len() + 2, client: client.map(|(ip, port)| SocketAddr::new(ip, port)) })
}

fn parse_binary(bytes: &[u8]) -> Result<Option<Header>, ProtocolError> {
    let Some(&[.., command, family, high, low]) = bytes.first_chunk::<BINARY_HEAD_BYTES>() else { return Ok(None) };
    let len = BINARY_HEAD_BYTES + usize::from(u16::from_be_bytes([high, low]));
    if len > BINARY_BYTES_MAX || ![LOCAL, PROXY].contains(&command) {
        return Err(INVALID);
    }
    let Some(mut reader) = bytes.get(BINARY_HEAD_BYTES..len).map(Reader) else { return Ok(None) };
    let (source, _destination) = match (command, family) {
        (PROXY, TCP4) => (IpAddr::from(reader.array::<4>()?), reader.take(4)?),
        (PROXY, TCP6) => (IpAddr::from(reader.array::<16>()?), reader.take(16)?),
        _ => return Ok(Some(Header { len, client: None })),
    };
    Ok(Some(Header { len, client: Some(SocketAddr::new(source, reader.u16()?)) }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn a_header_is_found_only_when_it_is_whole_and_damage_causes_no_panic() {
        let binary = |rest: &[u8]| [BINARY_SIGNATURE, rest].concat();
        for (header, client) in [
            (b"PROXY TCP4 192.0.2.1 192.0.2.2 7 1883\r\n".to_vec(), "192.0.2.1:7"),
            (b"PROXY TCP6 2001:db8::1 ::1 7 1883\r\n".to_vec(), "[2001:db8::1]:7"),
            (b"PROXY UNKNOWN\r\n".to_vec(), ""),
            (binary(&[PROXY, TCP4, 0, 15, 192, 0, 2, 1, 192, 0, 2, 2, 0, 7, 7, 91, 4, 0, 0]), "192.0.2.1:7"),
            (binary(&[&[PROXY, TCP6, 0, 36][..], &[0; 33], &[7; 3]].concat()), "[::]:7"),
            (binary(&[LOCAL, 0, 0, 0]), ""),
        ] {
            assert!((0..header.len()).all(|len| parse(&header[..len]) == Ok(None)));
            let whole = [&header[..], &[0x10; BINARY_BYTES_MAX]].concat();
            assert_eq!(parse(&whole), Ok(Some(Header { len: header.len(), client: client.parse().ok() })));
            for seed in 0..500 {
                let (mut random, mut damaged) = (StdRng::seed_from_u64(seed), whole.clone());
                damaged[random.random_range(0..header.len())] = random.random();
                assert_ne!(parse(&damaged), Ok(None), "seed {seed}");
            }
        }
        assert_eq!(parse(&[0x10]), Err(INVALID));
    }
}
