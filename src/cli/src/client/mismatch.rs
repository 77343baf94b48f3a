//! Recognizing a wrong `security.protocol`. A broker answers it by closing the connection, as it does when it restarts.
//! One more connection, which carries no credentials and no data, tells the two apart.

use super::{ClientError, Connection, Endpoint, Options};
use corelog_base::{ErrorCode, Instant};
use corelog_protocol::messages::SaslHandshakeRequest;
use corelog_ring::clock;

fn probe_deadline(until: Instant) -> Instant {
    until.min(clock::mono().plus_ms(2000))
}

/// After a broken TLS handshake: the error, if the listener answers in plain text.
pub(super) fn listener_without_tls(endpoint: &Endpoint, options: &Options, until: Instant) -> Option<ClientError> {
    let plain = Options { tls: None, sasl: None, ..options.clone() };
    Connection::open(endpoint, &plain, probe_deadline(until), false).ok()?;
    Some(ClientError::Tls(format!("{endpoint} is not a TLS listener: check the port and security.protocol")))
}

/// After a first request without a login was not answered: the error, if the listener offers SASL mechanisms.
pub(super) fn listener_with_sasl(endpoint: &Endpoint, options: &Options, until: Instant) -> Option<ClientError> {
    let until = probe_deadline(until);
    let mut connection = Connection::open(endpoint, options, until, false).ok()?;
    let answer = connection.ask(&SaslHandshakeRequest::default(), until).ok()?;
    (answer.error_code == ErrorCode::UnsupportedSaslMechanism.code()).then(|| {
        let protocol = if options.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        ClientError::Sasl(format!(
            "{endpoint} requires a login: set security.protocol={protocol}, sasl.mechanism ({}) and sasl.jaas.config \
             in --command-config",
            super::sasl::mechanisms(&answer)
        ))
    })
}
