//! What the console needs of an HTTP request's head, beyond what a scrape does (pure).

use super::{Error, Result};
use crate::admin::access::Credential;
use crate::admin::http::Status;
use std::str::FromStr;

/// Enough for an OAuth token or a configuration value.
const BODY_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Head {
    pub is_post: bool,
    pub body_bytes: usize,
    pub(super) host: Option<String>,
    pub(super) origin: Option<String>,
    pub(super) session: Option<Credential>,
    pub(super) is_json: bool,
    /// The browser says that a page of another origin made the request.
    pub(super) is_cross_origin: bool,
    pub(super) is_proxied: bool,
    query: String,
}

impl Head {
    /// `None` for a request that is not for the console. `/` is only if it comes from a browser.
    pub fn parse<'a>(
        [method, target, version]: [&str; 3],
        headers: impl Iterator<Item = &'a str>,
    ) -> std::result::Result<Option<Self>, Status> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut is_for_console = path == "/console" || path.starts_with("/console/");
        if !is_for_console && path != "/" {
            return Ok(None);
        }
        let mut head = Self {
            is_post: method == "POST" && path.starts_with("/console/api/"),
            // No browser speaks HTTP/1.0, but nginx can, without adding any header.
            is_proxied: version == "HTTP/1.0",
            query: query.to_owned(),
            ..Self::default()
        };
        let mut length = None;
        for (name, value) in headers.filter_map(|line| line.split_once(':')) {
            let value = value.trim();
            let once = |slot: &mut Option<String>| {
                slot.replace(value.to_ascii_lowercase()).map_or(Ok(()), |_| Err(Status::BadRequest))
            };
            match name.to_ascii_lowercase().as_str() {
                "host" => once(&mut head.host)?,
                "origin" => once(&mut head.origin)?,
                "content-length" => once(&mut length)?,
                "accept" => is_for_console |= value.contains("text/html"),
                "content-type" => head.is_json = value.split(';').next() == Some(super::JSON),
                "corelog-session" => head.session = Some(super::sessions::key(value)),
                "sec-fetch-site" => head.is_cross_origin = !matches!(value, "same-origin" | "none"),
                "forwarded" | "via" | "x-real-ip" => head.is_proxied = true,
                other => head.is_proxied |= other.starts_with("x-forwarded-"),
            }
        }
        head.body_bytes = length.map_or(Ok(0), |length| length.parse()).map_err(|_| Status::BadRequest)?;
        if head.is_post && head.body_bytes > BODY_BYTES_MAX {
            return Err(Status::BodyTooLarge);
        }
        Ok(is_for_console.then_some(head))
    }

    /// A parameter of the query.
    pub(super) fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let value = self.query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        let invalid = || Error::invalid(format!("The value of \"{name}\" is not valid."));
        value.map(|value| percent_decode(value).and_then(|text| text.parse().ok()).ok_or_else(invalid)).transpose()
    }

    pub(super) fn required<T: FromStr>(&self, name: &str) -> Result<T> {
        self.optional(name)?.ok_or_else(|| Error::invalid(format!("The parameter \"{name}\" is missing.")))
    }
}

fn percent_decode(text: &str) -> Option<String> {
    let (mut bytes, mut decoded) = (text.bytes(), Vec::new());
    while let Some(byte) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        decoded.push(match byte {
            b'+' => b' ',
            b'%' => (digit()? * 16 + digit()?) as u8,
            other => other,
        });
    }
    String::from_utf8(decoded).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng, rngs::StdRng};

    #[test]
    fn any_text_survives_a_query_and_a_cut_escape_is_refused() {
        let seed = rand::random();
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..1000 {
            let text: String = (0..random.random_range(1..8)).map(|_| random.random::<char>()).collect();
            let encoded: String = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let mut head = Head { query: format!("names=x&name={encoded}"), ..Head::default() };
            assert_eq!(head.required::<String>("name").unwrap(), text, "seed {seed}");
            head.query.pop();
            assert!(head.required::<String>("name").is_err(), "seed {seed}");
        }
    }

    #[test]
    fn a_body_has_one_bounded_length() {
        let parse = |headers: &str| Head::parse(["POST", "/console/api/login", "HTTP/1.1"], headers.lines());
        assert_eq!(parse("Content-Length: 65536").unwrap().unwrap().body_bytes, BODY_BYTES_MAX);
        assert_eq!(parse("Content-Length: 65537"), Err(Status::BodyTooLarge));
        for bad in ["Content-Length: -1", "Content-Length: 1\nContent-Length: 2", "Host: a\nHost: b"] {
            assert_eq!(parse(bad), Err(Status::BadRequest), "{bad}");
        }
    }
}
