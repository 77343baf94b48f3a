//! A blocking HTTP client for OAuth providers and the tools. Its TLS is configured by Kafka's `ssl.*` keys.

use super::tls::{ClientTlsError, TlsError};
use corelog_config::SecuritySettings;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, TcpConnector, Transport, TransportAdapter,
};
use ureq::{Agent, Error};

/// A client for `url`; `timeout` bounds a whole request. It follows no redirect to another scheme and uses no proxy.
pub fn agent(url: &str, tls: &SecuritySettings, timeout: Duration) -> Result<Agent, ClientTlsError> {
    agent_with_pool(url, tls, timeout, 0)
}

/// Like [`agent`], but it keeps up to `idle_max` connections for later requests.
pub fn agent_with_pool(
    url: &str,
    tls: &SecuritySettings,
    timeout: Duration,
    idle_max: usize,
) -> Result<Agent, ClientTlsError> {
    let is_https = url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"));
    let tls = is_https.then(|| super::tls::client_config(tls)).transpose()?;
    let config = Agent::config_builder()
        .timeout_global(Some(timeout))
        .https_only(is_https)
        .proxy(None)
        .max_idle_connections(idle_max)
        .user_agent(concat!("corelog/", env!("CARGO_PKG_VERSION")))
        .build();
    Ok(Agent::with_parts(
        config,
        ().chain(TcpConnector::default()).chain(TlsConnector(tls)),
        DefaultResolver::default(),
    ))
}

/// ureq's own connector cannot be given a finished `ClientConfig`.
#[derive(Debug)]
struct TlsConnector(Option<Arc<ClientConfig>>);

impl<In: Transport> Connector<In> for TlsConnector {
    type Out = Either<In, TlsTransport>;

    fn connect(&self, details: &ConnectionDetails, socket: Option<In>) -> Result<Option<Self::Out>, Error> {
        let Some(socket) = socket else { return Ok(None) };
        if !details.needs_tls() {
            return Ok(Some(Either::A(socket)));
        }
        let config = self.0.clone().ok_or(Error::Tls("redirected to https: configure the https URL"))?;
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|_| Error::Tls("invalid host name"))?;
        let socket = TransportAdapter::new(socket.boxed(), details.current_time.clone());
        Ok(Some(Either::B(TlsTransport {
            stream: StreamOwned::new(ClientConnection::new(config, name)?, socket),
            buffers: LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size()),
        })))
    }
}

struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TlsTransport")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount]).map_err(TlsError::explain)?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let received = self.stream.read(self.buffers.input_append_buf()).map_err(TlsError::explain)?;
        self.buffers.input_appended(received);
        Ok(received > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
