//! What a line says, and its JSON form.

use crate::Principal;
use corelog_base::TimestampMs;
use serde_json::Value;
use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::Arc;

/// Longer strings are cut: clients choose them.
const TEXT_BYTES_MAX: usize = 1024;
/// Longer details are left out.
const DETAILS_BYTES_MAX: usize = 16 << 10;

/// Why a line is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// An administrative request changed a resource.
    Changed,
    /// It was authorized, and failed.
    ChangeFailed,
    /// The authorizer refused a request, or a part of it.
    Denied,
    /// A client could not authenticate.
    LoginFailed,
}

/// Who sent a request, and by which way.
#[derive(Clone, Debug)]
pub struct Actor {
    /// For a failed login, whom the client claimed to be.
    pub principal: Option<Principal>,
    /// The client's address.
    pub peer: SocketAddr,
    /// The listener's name.
    pub listener: Arc<str>,
    /// From the request's header.
    pub client_id: Option<String>,
    /// The name of the API.
    pub api: Option<&'static str>,
}

/// What happened to which resource.
#[derive(Debug)]
pub struct Entry<'a> {
    /// The kind of line.
    pub event: Event,
    /// Type and name.
    pub resource: Option<(&'a str, &'a str)>,
    /// `OK`, `DENIED` or the name of an error code.
    pub result: &'a str,
    /// An object, without secrets.
    pub details: Value,
}

impl Entry<'_> {
    /// The line, with its line feed.
    pub(super) fn line(mut self, actor: &Actor, time: TimestampMs) -> String {
        let event = match self.event {
            Event::Changed => "changed",
            Event::ChangeFailed => "change_failed",
            Event::Denied => "denied",
            Event::LoginFailed => "login_failed",
        };
        let address = SocketAddr::new(actor.peer.ip().to_canonical(), actor.peer.port()).to_string();
        let mut line = head(time, event);
        for (name, text) in [
            ("principal", actor.principal.as_ref().map(Principal::as_str)),
            ("address", Some(&*address)),
            ("listener", Some(&*actor.listener)),
            ("client_id", actor.client_id.as_deref()),
            ("api", actor.api),
            ("resource_type", self.resource.map(|(resource_type, _)| resource_type)),
            ("resource", self.resource.map(|(_, name)| name)),
            ("result", Some(self.result)),
        ] {
            let _ = write!(line, ",\"{name}\":{}", escaped(&text.map(cut).into()));
        }
        cut_strings(&mut self.details);
        let details = Some(escaped(&self.details)).filter(|text| text.len() <= DETAILS_BYTES_MAX);
        let _ = writeln!(line, ",\"details\":{}}}", details.as_deref().unwrap_or(r#"{"too_long":true}"#));
        line
    }
}

/// The line that marks a gap.
pub(super) fn lost_line(count: u64, time: TimestampMs) -> String {
    format!("{},\"count\":{count}}}\n", head(time, "lost"))
}

fn head(time: TimestampMs, event: &str) -> String {
    let seconds = time.utc().trim_end_matches(" UTC").replace(' ', "T");
    format!("{{\"time\":\"{seconds}.{:03}Z\",\"event\":\"{event}\"", time.0.rem_euclid(1000))
}

fn cut(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    format!("{}...", (0..=TEXT_BYTES_MAX).rev().find_map(|end| text.get(..end)).unwrap_or_default())
}

fn cut_strings(value: &mut Value) {
    match value {
        Value::String(text) if text.len() > TEXT_BYTES_MAX => *text = cut(text),
        Value::Array(items) => items.iter_mut().for_each(cut_strings),
        Value::Object(fields) => fields.values_mut().for_each(cut_strings),
        _ => {}
    }
}

/// JSON leaves some characters as they are that end a line, steer a terminal or reverse the text.
fn escaped(value: &Value) -> String {
    let mut out = String::new();
    for c in value.to_string().chars() {
        if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            let _ = write!(out, "\\u{:04x}", u32::from(c));
        } else {
            out.push(c);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn line(text: &str, details: Value) -> String {
        let actor = Actor {
            principal: Some(Principal::user(text)),
            peer: "[::ffff:192.0.2.1]:5".parse().unwrap(),
            listener: "OUTER".into(),
            client_id: Some(text.into()),
            api: None,
        };
        let entry = Entry { event: Event::Denied, resource: Some(("TOPIC", text)), result: "DENIED", details };
        entry.line(&actor, TimestampMs(1_800_000_000_007))
    }

    #[test]
    fn any_text_stays_one_value_of_one_line() {
        let text = "a\"},\n\r\\\0\u{1b}\u{7f}\u{85}\u{2028}\u{202e}";
        let line = line(text, json!({ text: text }));
        assert!(line.strip_suffix('\n').unwrap().bytes().all(|byte| byte.is_ascii_graphic()), "{line}");
        let read: Value = serde_json::from_str(&line).unwrap();
        assert_eq!([&read["client_id"], &read["resource"], &read["details"][text]], [text; 3]);
        assert_eq!([&read["time"], &read["address"]], ["2027-01-15T08:00:00.007Z", "192.0.2.1:5"]);
    }

    #[test]
    fn a_line_is_bounded() {
        for text in ["\0".repeat(32_000), "€".repeat(10_000)] {
            for count in [1, 2, 100] {
                let line = line(&text, json!({ "all": vec![&text; count] }));
                assert!(line.len() < 40 << 10, "{}", line.len());
                let read: Value = serde_json::from_str(&line).unwrap();
                assert_eq!(read["details"]["too_long"] == true, count == 100);
            }
        }
    }
}
