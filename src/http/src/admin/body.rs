//! A response's body that may be compressed.

use crate::http_server::{self, Response};
use bytes::Bytes;
use http::header::{CONTENT_ENCODING, VARY};
use http::{HeaderValue, StatusCode};

pub struct Body {
    pub bytes: Bytes,
    /// The bytes are compressed with gzip.
    pub gzip: bool,
}

impl Body {
    pub fn into_response(self, status: StatusCode, content_type: &'static str) -> Response {
        let mut response = http_server::response(status, content_type, self.bytes);
        if self.gzip {
            response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            response.headers_mut().insert(VARY, HeaderValue::from_static("Accept-Encoding"));
        }
        response
    }
}

impl From<String> for Body {
    fn from(text: String) -> Self {
        Self { bytes: text.into(), gzip: false }
    }
}
