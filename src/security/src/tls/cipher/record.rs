//! Encrypting and decrypting one record: RFC 8446, section 5.2, and for TLS 1.2 the RFCs 5288 and 7905.

use super::buffers::{self, KernelStep, Output};
use aws_lc_rs::aead::{self, Aad, LessSafeKey, NONCE_LEN, UnboundKey};
use aws_lc_rs::error::Unspecified;
use corelog_ring::net::Cipher;
use rustls::crypto::cipher::{
    InboundOpaqueMessage, InboundPlainMessage, Iv, MessageDecrypter, MessageEncrypter, Nonce, OutboundChunks,
    OutboundOpaqueMessage, OutboundPlainMessage, PrefixedPayload, make_tls12_aad, make_tls13_aad,
};
use rustls::{ContentType, Error, ProtocolVersion};
use std::borrow::Cow;

/// A record's type, version and length.
pub const HEADER_BYTES: usize = 5;
/// RFC 8446, section 5.1.
pub const PLAINTEXT_BYTES_MAX: usize = 16 << 10;
/// The most by which one of our records is longer than its plaintext.
pub const OVERHEAD_BYTES_MAX: usize = HEADER_BYTES + EXPLICIT_NONCE_BYTES + TAG_BYTES;
const EXPLICIT_NONCE_BYTES: usize = 8;
const TAG_BYTES: usize = 16;

/// What a record holds beside its data and its tag.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// The encrypted content type follows the data.
    Tls13,
    /// Nothing.
    Tls12,
    /// The end of the nonce precedes the data.
    Tls12ExplicitNonce,
}

impl Layout {
    pub fn explicit_nonce_bytes(self) -> usize {
        if self == Self::Tls12ExplicitNonce { EXPLICIT_NONCE_BYTES } else { 0 }
    }

    fn content_type_bytes(self) -> usize {
        usize::from(self == Self::Tls13)
    }

    fn overhead_bytes(self) -> usize {
        self.explicit_nonce_bytes() + self.content_type_bytes() + TAG_BYTES
    }

    /// Calls `cipher` with the additional data of a record that has `data_bytes` of data and padding.
    fn with_aad<T>(
        self,
        (content_type, version): (ContentType, ProtocolVersion),
        sequence: u64,
        data_bytes: usize,
        cipher: impl FnOnce(Aad<&[u8]>) -> T,
    ) -> T {
        match self {
            Self::Tls13 => cipher(Aad::from(&make_tls13_aad(data_bytes + self.overhead_bytes())[..])),
            _ => cipher(Aad::from(&make_tls12_aad(sequence, content_type, version, data_bytes)[..])),
        }
    }
}

/// The key of one direction.
pub struct RecordKey {
    key: LessSafeKey,
    iv: Iv,
    layout: Layout,
}

impl RecordKey {
    /// `key` has [`Cipher::key_bytes`].
    pub fn new(cipher: Cipher, layout: Layout, key: &[u8], iv: Iv) -> Self {
        let algorithm = match cipher {
            Cipher::Aes128Gcm => &aead::AES_128_GCM,
            Cipher::Aes256Gcm => &aead::AES_256_GCM,
            Cipher::ChaCha20Poly1305 => &aead::CHACHA20_POLY1305,
        };
        let key = UnboundKey::new(algorithm, key).expect("rustls derives keys of the cipher's length");
        Self { key: LessSafeKey::new(key), iv, layout }
    }

    fn nonce(&self, number: u64) -> aead::Nonce {
        aead::Nonce::assume_unique_for_key(Nonce::new(&self.iv, number).0)
    }

    /// Writes all of a record but its header to `body`, which has exactly that length.
    fn seal(&self, message: &OutboundPlainMessage<'_>, sequence: u64, body: &mut [u8]) -> Result<(), Unspecified> {
        let data = match &message.payload {
            OutboundChunks::Single(data) => Cow::Borrowed(*data),
            several => Cow::Owned(several.to_vec()),
        };
        let (explicit_nonce, rest) = body.split_at_mut(self.layout.explicit_nonce_bytes());
        let (ciphertext, trailer) = rest.split_at_mut(data.len());
        let nonce = self.nonce(sequence);
        explicit_nonce.copy_from_slice(&nonce.as_ref()[NONCE_LEN - explicit_nonce.len()..]);
        let content_type = &[u8::from(message.typ)][..self.layout.content_type_bytes()];
        self.layout.with_aad((message.typ, message.version), sequence, data.len(), |aad| {
            self.key.seal_out_of_place_scatter(nonce, aad, &data, ciphertext, content_type, trailer)
        })
    }

    /// Decrypts `text`, and says how much plaintext is now at its start.
    ///
    /// Application data goes to the connection's buffer, except for its last byte. rustls treats that byte as it would the
    /// whole record, and only if it delivers the byte does the connection take the others.
    fn open(
        &self,
        nonce: impl Fn() -> aead::Nonce,
        aad: &[u8],
        content_type: ContentType,
        text: &mut [u8],
        tag: &[u8],
    ) -> Result<usize, Unspecified> {
        let (len, data_bytes) = (text.len(), text.len() - self.layout.content_type_bytes());
        let may_be_data = content_type == ContentType::ApplicationData && data_bytes <= PLAINTEXT_BYTES_MAX;
        let diverted = buffers::destination(len, if may_be_data { data_bytes } else { 0 }, |room| {
            self.key.open_separate_gather(nonce(), Aad::from(aad), text, tag, room)?;
            // Padding ends in a zero, so a padded record goes to rustls as a whole, like an alert or a handshake message.
            let is_data = room[data_bytes..].iter().all(|inner_type| *inner_type == u8::from(content_type));
            let diverted = if is_data { data_bytes - 1 } else { 0 };
            text[..len - diverted].copy_from_slice(&room[diverted..]);
            Ok(diverted)
        });
        match diverted {
            Some(diverted) => diverted.map(|diverted| len - diverted),
            None => self.key.open_in_place_separate_tag(nonce(), Aad::from(aad), tag, text).map(|_| len),
        }
    }
}

impl MessageEncrypter for RecordKey {
    fn encrypt(&mut self, message: OutboundPlainMessage<'_>, sequence: u64) -> Result<OutboundOpaqueMessage, Error> {
        static ZEROS: [u8; PLAINTEXT_BYTES_MAX + OVERHEAD_BYTES_MAX] = [0; PLAINTEXT_BYTES_MAX + OVERHEAD_BYTES_MAX];
        let len = message.payload.len() + self.layout.overhead_bytes();
        let (outer_type, version) = match self.layout {
            Layout::Tls13 => (ContentType::ApplicationData, ProtocolVersion::TLSv1_2),
            _ => (message.typ, message.version),
        };
        let for_rustls = buffers::output(|output| {
            match output {
                Output::Records(records) => {
                    let (header, body) = records.room(HEADER_BYTES + len).split_at_mut(HEADER_BYTES);
                    let ([major, minor], [high, low]) = (version.to_array(), (len as u16).to_be_bytes());
                    header.copy_from_slice(&[outer_type.into(), major, minor, high, low]);
                    self.seal(&message, sequence, body)?;
                    records.advance(HEADER_BYTES + len);
                }
                Output::Kernel(_) if message.typ == ContentType::ApplicationData => {}
                Output::Kernel(steps) => steps.push(KernelStep::Send(message.typ, message.payload.to_vec())),
                Output::Rustls | Output::Handshake(_) => {
                    if let Output::Handshake(Some(key)) = output {
                        key.set_sequence(sequence + 1);
                    }
                    let mut body = PrefixedPayload::from(ZEROS.get(..len).ok_or(Unspecified)?);
                    return self.seal(&message, sequence, body.as_mut()).map(|()| body);
                }
            }
            Ok(PrefixedPayload::with_capacity(0))
        });
        Ok(OutboundOpaqueMessage::new(outer_type, version, for_rustls.map_err(|_| Error::EncryptError)?))
    }

    fn encrypted_payload_len(&self, payload_len: usize) -> usize {
        buffers::output(|output| match output {
            Output::Rustls | Output::Handshake(_) => payload_len + self.layout.overhead_bytes(),
            Output::Records(_) | Output::Kernel(_) => 0,
        })
    }
}

impl MessageDecrypter for RecordKey {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let (layout, header) = (self.layout, (message.typ, message.version));
        let data_bytes = message.payload.len().checked_sub(layout.overhead_bytes()).ok_or(Error::DecryptError)?;
        let start = layout.explicit_nonce_bytes();
        let (explicit_nonce, rest) = message.payload.split_at_mut(start);
        let (text, tag) = rest.split_at_mut(data_bytes + layout.content_type_bytes());
        let number = explicit_nonce.first_chunk().map_or(sequence, |bytes| u64::from_be_bytes(*bytes));
        let opened = layout.with_aad(header, sequence, data_bytes, |aad| {
            self.open(|| self.nonce(number), aad.as_ref(), header.0, text, tag)
        });
        let len = opened.map_err(|_| Error::DecryptError)?;
        match layout {
            Layout::Tls13 => {
                message.payload.truncate(len);
                message.into_tls13_unpadded_message()
            }
            _ if len > PLAINTEXT_BYTES_MAX => Err(Error::PeerSentOversizedRecord),
            _ => Ok(message.into_plain_message_range(start..start + len)),
        }
    }
}
