//! What the console needs of an HTTP request's head (pure).

use super::{Error, Result};
use crate::admin::access::Credential;
use crate::http_server::{self, Request};
use http::{Method, StatusCode, Version};
use std::str::FromStr;

#[derive(Default)]
pub struct Head {
    pub(super) path: String,
    pub(super) is_post: bool,
    pub(super) accepts_gzip: bool,
    /// The value of `Host`, in lower case.
    pub(super) authority: String,
    /// The same without port and brackets.
    pub(super) host: String,
    pub(super) origin: Option<String>,
    pub(super) session: Option<Credential>,
    pub(super) is_json: bool,
    /// The browser says that a page of another origin made the request.
    pub(super) is_cross_origin: bool,
    pub(super) is_proxied: bool,
    query: String,
}

impl Head {
    /// Fails for a request with two origins.
    pub fn of(request: &Request) -> std::result::Result<Self, StatusCode> {
        let mut head = Self {
            path: request.uri().path().to_owned(),
            is_post: request.method() == Method::POST,
            accepts_gzip: http_server::accepts_gzip(request.headers()),
            host: http_server::host_name(request.headers()),
            // No browser speaks HTTP/1.0, but nginx can, without adding any header.
            is_proxied: request.version() == Version::HTTP_10,
            query: request.uri().query().unwrap_or_default().to_owned(),
            ..Self::default()
        };
        for (name, value) in request.headers() {
            let value = &*String::from_utf8_lossy(value.as_bytes());
            match name.as_str() {
                "host" => head.authority = value.to_ascii_lowercase(),
                "origin" if head.origin.is_some() => return Err(StatusCode::BAD_REQUEST),
                "origin" => head.origin = Some(value.to_ascii_lowercase()),
                "content-type" => head.is_json = value.split(';').next() == Some(super::JSON),
                "corelog-session" => head.session = Some(super::sessions::key(value)),
                "sec-fetch-site" => head.is_cross_origin = !matches!(value, "same-origin" | "none"),
                "forwarded" | "via" | "x-real-ip" => head.is_proxied = true,
                other => head.is_proxied |= other.starts_with("x-forwarded-"),
            }
        }
        Ok(head)
    }

    /// A parameter of the query.
    pub(super) fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let invalid = || Error::invalid(format!("The value of \"{name}\" is not valid."));
        let value = http_server::query_parameter(&self.query, name).map_err(|_| invalid())?;
        value.map(|text| text.parse().map_err(|_| invalid())).transpose()
    }

    pub(super) fn required<T: FromStr>(&self, name: &str) -> Result<T> {
        self.optional(name)?.ok_or_else(|| Error::invalid(format!("The parameter \"{name}\" is missing.")))
    }
}
