//! What hyper leaves to its user: the rules for `Host`, query parameters, content codings, and simple responses (pure).

use super::Response;
use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CONNECTION, CONTENT_TYPE, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request, StatusCode, Version};
use percent_encoding::percent_decode_str;

/// RFC 9112, 3.2: there is one valid `Host`, and the authority of an absolute target replaces it.
pub(super) fn check_target<B>(request: &mut Request<B>) -> Result<(), StatusCode> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let has_valid_host = match (hosts.next(), hosts.next()) {
        (None, _) => request.version() == Version::HTTP_10,
        (Some(host), None) => host.is_empty() || is_host(host.as_bytes()),
        (Some(_), Some(_)) => false,
    };
    let target = request.uri();
    let is_http = matches!(target.scheme_str(), None | Some("http" | "https"));
    if !has_valid_host || !is_http || !target.path().starts_with('/') {
        return Err(StatusCode::BAD_REQUEST);
    }
    if let Some(authority) = target.authority() {
        let host = HeaderValue::from_str(authority.as_str()).ok().filter(|host| is_host(host.as_bytes()));
        request.headers_mut().insert(HOST, host.ok_or(StatusCode::BAD_REQUEST)?);
    }
    Ok(())
}

/// A name or address with an optional port, and without a user.
fn is_host(text: &[u8]) -> bool {
    Authority::try_from(text).is_ok_and(|authority| match authority.as_str().strip_prefix(authority.host()) {
        Some("") => true,
        Some(rest) => rest.strip_prefix(':').is_some_and(|port| port.bytes().all(|byte| byte.is_ascii_digit())),
        None => false,
    })
}

/// The name or address in `Host`, in lower case, without port and brackets. Empty if there is none.
pub fn host_name(headers: &HeaderMap) -> String {
    let authority = headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    authority.map(|authority| authority.host().trim_matches(['[', ']']).to_ascii_lowercase()).unwrap_or_default()
}

/// The first value of `name` in a form-encoded query.
///
/// # Errors
/// 400 for an incomplete escape, and for a value that is not UTF-8.
pub fn query_parameter(query: &str, name: &str) -> Result<Option<String>, StatusCode> {
    let Some(value) = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')) else {
        return Ok(None);
    };
    let value = value.replace('+', " ");
    let decoded = percent_decode_str(&value).decode_utf8().map_err(|_| StatusCode::BAD_REQUEST)?;
    // The library passes an incomplete escape through. Each complete one is two bytes shorter when decoded.
    let are_escapes_complete = decoded.len() + 2 * value.matches('%').count() == value.len();
    if are_escapes_complete { Ok(Some(decoded.into_owned())) } else { Err(StatusCode::BAD_REQUEST) }
}

/// Whether `Accept-Encoding` names gzip with a weight above 0. `*` alone does not count.
pub fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| {
        let mut parts = coding.split(';').map(str::trim);
        let is_gzip = parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip"));
        let weight = parts.find_map(|part| part.strip_prefix("q=").or(part.strip_prefix("Q=")));
        is_gzip && weight.is_none_or(|weight| weight.parse::<f32>().is_ok_and(|weight| weight > 0.0))
    })
}

/// A response with one header. `content_type` must be printable ASCII.
pub fn response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// A response whose body is its status, such as `404 Not Found`.
pub fn status_response(status: StatusCode) -> Response {
    response(status, "text/plain; charset=utf-8", format!("{status}\n"))
}

/// Makes `response` the last one of its connection.
pub fn closing(mut response: Response) -> Response {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    #[test]
    fn gzip_is_accepted_by_name_and_weight() {
        let accepts = |value| accepts_gzip(&HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static(value))]));
        for value in ["gzip", "GZIP", "deflate, gzip;q=0.5, br", "gzip ; q=1.0"] {
            assert!(accepts(value), "{value}");
        }
        for value in ["gzip;q=0", "gzip;q=0.000", "gzip;q=x", "identity", "x-gzip2", "*", ""] {
            assert!(!accepts(value), "{value}");
        }
    }

    #[test]
    fn any_text_survives_a_query_and_a_cut_escape_is_refused() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..1000 {
            let text: String = (0..random.random_range(1..8)).map(|_| random.random::<char>()).collect();
            let encoded: String = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let mut query = format!("names=x&name={encoded}");
            assert_eq!(query_parameter(&query, "name"), Ok(Some(text)), "seed {seed}");
            query.pop();
            assert!(query_parameter(&query, "name").is_err(), "seed {seed}");
        }
        assert_eq!(query_parameter("a=1+%2B%25", "a"), Ok(Some("1 +%".into())));
        assert_eq!(query_parameter("a=1", "b"), Ok(None));
    }

    #[test]
    fn a_host_is_a_name_or_address_with_a_port() {
        for (host, name) in [("A.example:80", "a.example"), ("[::1]:9644", "::1"), ("a_b", "a_b"), ("a:", "a")] {
            assert!(is_host(host.as_bytes()), "{host}");
            assert_eq!(host_name(&HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))])), name);
        }
        for host in ["a b", "a/b", "user@localhost", "a:1@a", "a:b", "a:1:2", "[::1", "é"] {
            assert!(!is_host(host.as_bytes()), "{host}");
        }
    }
}
