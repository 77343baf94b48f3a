//! Carries a mechanism's messages in SaslHandshake and SaslAuthenticate (KIP-152, KIP-368).

use super::connection::Connection;
use super::error::ClientError;
use bytes::Bytes;
use corelog_base::{ErrorCode, Instant};
use corelog_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse};
use corelog_ring::clock;
use corelog_security::sasl_client::{Login, reauthentication_time};

/// Logs in. Returns when to do so again, if the broker limits the session.
pub(super) fn authenticate(
    connection: &mut Connection,
    login: &Login,
    until: Instant,
) -> Result<Option<Instant>, ClientError> {
    handshake(connection, login.mechanism(), until)?;
    let now = clock::now();
    // A tool that has been running outlasts an outage of the KDC or the token endpoint.
    let unavailable = if login.has_had_credentials() { ClientError::Network } else { ClientError::Sasl };
    let (mut exchange, mut message) =
        login.start(&connection.endpoint().host, now.wall).map_err(|error| unavailable(error.to_string()))?;
    // Waiting for them does not count against the broker.
    let until = until.plus(clock::mono().since(now.mono));
    loop {
        let sent_at = clock::mono();
        let answer = connection.ask(&SaslAuthenticateRequest { auth_bytes: Bytes::from_owner(message) }, until)?;
        ClientError::check(answer.error_code, answer.error_message.as_deref())
            .map_err(|error| if error.is_retriable() { error } else { ClientError::Sasl(error.to_string()) })?;
        match exchange.step(&answer.auth_bytes).map_err(|error| ClientError::Sasl(error.to_string()))? {
            Some(next) => message = next,
            None => return Ok(reauthentication_time(sent_at, answer.session_lifetime_ms)),
        }
    }
}

fn handshake(connection: &mut Connection, mechanism: &str, until: Instant) -> Result<(), ClientError> {
    let answer = connection.ask(&SaslHandshakeRequest { mechanism: mechanism.into() }, until)?;
    match ErrorCode::from_code(answer.error_code) {
        Some(ErrorCode::UnsupportedSaslMechanism) => Err(ClientError::Sasl(format!(
            "Client SASL mechanism '{mechanism}' not enabled in the server, enabled mechanisms are [{}]",
            mechanisms(&answer)
        ))),
        Some(ErrorCode::IllegalSaslState) => Err(ClientError::Sasl(format!(
            "{} is not a SASL listener: check the port and security.protocol",
            connection.endpoint()
        ))),
        _ => ClientError::check(answer.error_code, None),
    }
}

/// The mechanisms that a listener offers, for a message.
pub(super) fn mechanisms(answer: &SaslHandshakeResponse) -> String {
    answer.mechanisms.iter().map(|name| &**name).collect::<Vec<&str>>().join(", ")
}
