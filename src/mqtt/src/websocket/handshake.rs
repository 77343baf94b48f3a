//! The HTTP request that opens a WebSocket.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::prelude::{BASE64_STANDARD, Engine};

/// Browsers send their cookies along.
pub const HEAD_BYTES_MAX: usize = 16 << 10;
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.cause())]
pub enum Refusal {
    NotWebSocket,
    Subprotocol,
    Origin,
}

impl Refusal {
    pub(crate) fn cause(self) -> &'static str {
        match self {
            Self::NotWebSocket => "this port serves MQTT over WebSocket version 13",
            Self::Subprotocol => "the WebSocket subprotocol must be mqtt",
            Self::Origin => "the page's origin is not in corelog.mqtt.websocket.origins",
        }
    }

    /// The HTTP response.
    pub fn response(self) -> String {
        let (status, body) =
            (if self == Self::Origin { "403 Forbidden" } else { "400 Bad Request" }, format!("{self}\n"));
        format!(
            "HTTP/1.1 {status}\r\nSec-WebSocket-Version: 13\r\nConnection: close\r\nContent-Type: text/plain\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        )
    }
}

/// The response to a request's line and headers. Any path is accepted.
pub fn upgrade(head: &[u8], origins: &[String]) -> Result<String, Refusal> {
    let head = String::from_utf8_lossy(head);
    let values = |name: &'static str| {
        let headers = head.lines().skip(1).filter_map(|line| line.split_once(':'));
        headers.filter(move |(it, _)| it.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let has =
        |name, token: &str| values(name).flat_map(|it| it.split(',')).any(|it| it.trim().eq_ignore_ascii_case(token));
    let is_upgrade = has("upgrade", "websocket") && has("connection", "upgrade") && has("sec-websocket-version", "13");
    let key = values("sec-websocket-key").next().filter(|_| head.starts_with("GET ") && is_upgrade);
    let key = key.ok_or(Refusal::NotWebSocket)?;
    let protocol =
        ["mqtt", "mqttv3.1"].into_iter().find(|it| has("sec-websocket-protocol", it)).ok_or(Refusal::Subprotocol)?;
    if !values("origin").all(|origin| origins.iter().any(|it| it == "*" || it.eq_ignore_ascii_case(origin))) {
        return Err(Refusal::Origin);
    }
    let accept = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, [key, KEY_SUFFIX].concat().as_bytes()));
    Ok(format!(
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
         Sec-WebSocket-Accept: {accept}\r\nSec-WebSocket-Protocol: {protocol}\r\n\r\n"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: &str = "GET /mqtt HTTP/1.1\r\nupgrade: WebSocket\r\nConnection: keep-alive, Upgrade\r\n\
        Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Protocol: mqttv3.1, mqtt\r\nOrigin: https://a.example\r\n\r\n";

    #[test]
    fn the_key_of_the_rfc_gets_its_answer() {
        let response = upgrade(REQUEST.as_bytes(), &["*".into()]).unwrap();
        assert!(response.contains("Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"));
    }

    #[test]
    fn other_requests_subprotocols_and_origins_are_refused() {
        let refusal = |from, to| upgrade(REQUEST.replace(from, to).as_bytes(), &["https://a.example".into()]).err();
        assert_eq!(refusal("GET", "PUT"), Some(Refusal::NotWebSocket));
        assert_eq!(refusal(": 13", ": 8"), Some(Refusal::NotWebSocket));
        assert_eq!(refusal("mqttv3.1, mqtt\r", "chat\r"), Some(Refusal::Subprotocol));
        assert!(upgrade(REQUEST.replace(", mqtt\r", "\r").as_bytes(), &["*".into()]).unwrap().contains(": mqttv3.1\r"));
        assert_eq!(refusal("a.example", "b.example"), Some(Refusal::Origin));
        assert_eq!(refusal("Origin", "Other"), None);
    }
}
