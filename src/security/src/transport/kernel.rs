//! A session whose sending direction the kernel encrypts.
//!
//! rustls stays in charge: it decrypts, and decides on alerts and key updates, which reach the socket as [`KernelStep`]s.
//! It does not see the records that the kernel makes, so their number is watched here.

use super::session::{KEY_EXHAUSTED, Message, Session};
use crate::tls::cipher::buffers::KernelStep;
use corelog_ring::net::{Cipher, KernelTls, SendKey, Stream};
use rustls::{ContentType, ProtocolVersion, SupportedCipherSuite};
use std::io;

/// What has to be known about the kernel's key.
#[derive(Clone, Copy)]
pub struct KernelKey {
    cipher: Cipher,
    can_be_updated: bool,
    /// Sent since the kernel was last asked for its sequence number.
    uncounted_bytes: u64,
}

impl KernelKey {
    /// Gives `key` to the kernel. `None` where it does not take it; the socket then works as before.
    pub fn install(kernel: KernelTls, stream: &Stream, key: &SendKey) -> Option<Self> {
        let cipher = Some(key.cipher()).filter(|cipher| kernel.has(*cipher))?;
        stream.start_kernel_tls(key).inspect_err(|e| tracing::debug!("the kernel refused a TLS key: {e}")).ok()?;
        Some(Self { cipher, can_be_updated: kernel.updates_keys(), uncounted_bytes: 0 })
    }

    /// What the socket has to do before it sends `bytes` more.
    ///
    /// # Errors
    /// The session needs a new key and cannot have one.
    pub fn steps_before(
        &mut self,
        bytes: usize,
        session: &mut Session,
        stream: &Stream,
    ) -> io::Result<Vec<KernelStep>> {
        if self.is_near_limit(bytes, session, stream)? {
            if session.state().protocol_version() != Some(ProtocolVersion::TLSv1_3) {
                return Err(io::Error::other(KEY_EXHAUSTED));
            }
            session.write(Message::KeyUpdate)?;
        }
        let steps = session.take_kernel_steps();
        if !self.can_be_updated && steps.iter().any(|step| matches!(step, KernelStep::UpdateKey(_))) {
            return Err(io::Error::other("it needs a new TLS key, which kernel TLS takes only from Linux 6.14"));
        }
        Ok(steps)
    }

    /// A record has at least one byte, so the kernel is asked whenever an eighth of the limit was sent in bytes. The key
    /// ends at three quarters of its limit, which leaves an eighth for the largest response.
    fn is_near_limit(&mut self, bytes: usize, session: &Session, stream: &Stream) -> io::Result<bool> {
        let records_max = match session.state().negotiated_cipher_suite() {
            Some(SupportedCipherSuite::Tls13(suite)) => suite.common.confidentiality_limit,
            Some(SupportedCipherSuite::Tls12(suite)) => suite.common.confidentiality_limit,
            None => 0,
        };
        self.uncounted_bytes += bytes as u64;
        if self.uncounted_bytes < records_max / 8 {
            return Ok(false);
        }
        self.uncounted_bytes = bytes as u64;
        Ok(stream.records_sent(self.cipher)? >= records_max / 4 * 3)
    }
}

/// Performs `steps` in their order.
pub async fn perform(steps: Vec<KernelStep>, stream: &Stream) -> io::Result<()> {
    for step in steps {
        match step {
            KernelStep::UpdateKey(key) => stream.update_send_key(&key)?,
            KernelStep::Send(content_type, payload) => {
                let mut unsent = &payload[..];
                while !unsent.is_empty() {
                    match stream.send_control_record(content_type.into(), unsent)? {
                        0 => stream.writable().await?,
                        sent => unsent = &unsent[sent..],
                    }
                }
            }
        }
    }
    Ok(())
}

/// Sends the alerts among `steps`, if the socket takes them at once. A KeyUpdate before them is left out with its key.
pub fn send_alerts(steps: Vec<KernelStep>, stream: &Stream) {
    for step in steps {
        if let KernelStep::Send(ContentType::Alert, alert) = step {
            // The connection ends either way.
            let _ = stream.send_control_record(ContentType::Alert.into(), &alert);
        }
    }
}
