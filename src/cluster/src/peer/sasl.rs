//! Logging in to another node, and again before the session ends (KIP-152, KIP-368).

use super::Cause;
use super::link::Link;
use bytes::Bytes;
use corelog_base::{ErrorCode, Instant};
use corelog_protocol::ApiKey;
use corelog_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use corelog_ring::{clock, runtime};
use corelog_security::outbound::Credentials;
use corelog_security::sasl_client::{LoginError, reauthentication_time};
use std::sync::Arc;
use std::time::Duration;

/// From this version on the mechanism's messages travel in SaslAuthenticate.
const HANDSHAKE_VERSION: i16 = 1;
const TURN_RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// Logs in, if the listener has SASL. Returns when to do so again.
pub(super) async fn authenticate(
    link: &mut Link,
    credentials: &Arc<Credentials>,
    host: Arc<str>,
) -> Result<Option<Instant>, Cause> {
    let Some(login) = credentials.login() else { return Ok(None) };
    handshake(link, login.mechanism()).await?;
    let (version, now) = (link.version(ApiKey::SaslAuthenticate)?, clock::now().wall);
    let (mut exchange, mut message) = off_core(credentials, move || login.start(&host, now)).await?;
    loop {
        let sent_at = clock::mono();
        let response =
            link.exchange(&SaslAuthenticateRequest { auth_bytes: Bytes::from_owner(message) }, version).await?;
        if response.error_code != 0 {
            let reason = response.error_message.as_deref().unwrap_or("the login was refused");
            return Err(Cause::Authentication(format!(
                "{}; check the listener's sasl.jaas.config",
                reason.escape_debug()
            )));
        }
        let challenge = response.auth_bytes;
        match off_core(credentials, move || Ok(exchange.step(&challenge)?.map(|next| (exchange, next)))).await? {
            Some(next) => (exchange, message) = next,
            None => return Ok(reauthentication_time(sent_at, response.session_lifetime_ms)),
        }
    }
}

async fn handshake(link: &mut Link, mechanism: &str) -> Result<(), Cause> {
    let response = link.exchange(&SaslHandshakeRequest { mechanism: mechanism.into() }, HANDSHAKE_VERSION).await?;
    Err(Cause::Authentication(match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => return Ok(()),
        Some(ErrorCode::UnsupportedSaslMechanism) => {
            let enabled: Vec<&str> = response.mechanisms.iter().map(|name| name.as_str()).collect();
            format!("{mechanism} is not in the node's sasl.enabled.mechanisms {enabled:?}")
        }
        _ => "the listener does not use SASL; check listener.security.protocol.map".into(),
    }))
}

/// SCRAM hashes for milliseconds, Kerberos and OAuth wait for servers.
async fn off_core<T: Send + 'static>(
    credentials: &Arc<Credentials>,
    step: impl FnOnce() -> Result<T, LoginError> + Send + 'static,
) -> Result<T, Cause> {
    loop {
        let Some(turn) = credentials.try_login_turn() else {
            runtime::sleep(TURN_RETRY_INTERVAL).await;
            continue;
        };
        let outcome = runtime::blocking(move || {
            let _turn = turn;
            step()
        });
        return outcome.await.map_err(|error| Cause::Authentication(error.to_string()));
    }
}
