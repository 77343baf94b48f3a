//! The GS2 header and the names that SCRAM and OAUTHBEARER share (RFC 5801).

use super::Failure;

/// Splits `n,[a=<authorization id>],<rest>`. As in Kafka, channel binding is not offered. No id is an empty one.
pub(super) fn split_header(message: &[u8]) -> Option<(String, &str)> {
    let (id, rest) = std::str::from_utf8(message).ok()?.strip_prefix("n,")?.split_once(',')?;
    Some((if id.is_empty() { String::new() } else { decode_name(id.strip_prefix("a=")?)? }, rest))
}

/// Undoes `=2C` and `=3D`.
pub(super) fn decode_name(encoded: &str) -> Option<String> {
    let mut parts = encoded.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (escape, rest) = part.split_at_checked(2)?;
        name.push(match escape {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    (!name.is_empty() && !name.contains('\0')).then_some(name)
}

/// Nobody may act as another user.
pub(super) fn check_authorization_id(id: &str, user: &str) -> Result<(), Failure> {
    const MESSAGE: &str = "Authentication failed: Client requested an authorization id that is different from username";
    if id.is_empty() || id == user { Ok(()) } else { Err(Failure::with_message(MESSAGE).of_user(user)) }
}
