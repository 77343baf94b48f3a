//! The ciphers that rustls protects its records with. They are AWS-LC's, like those of rustls's own provider, but read
//! from one buffer and write to another, so that the cipher's pass is the only one over the bytes.
//!
//! rustls keeps the record layer: it cuts and checks records, counts sequence numbers, enforces a key's limit, and decides
//! on alerts and key updates. Only the bytes go past it, through [`buffers`], so a record's header is written here too.

pub mod buffers;
mod record;

use aws_lc_rs::aead::NONCE_LEN;
use corelog_ring::net::{Cipher, SendKey};
use record::{Layout, RecordKey};
use rustls::crypto::cipher::{
    AeadKey, Iv, KeyBlockShape, MessageDecrypter, MessageEncrypter, Tls12AeadAlgorithm, Tls13AeadAlgorithm,
    UnsupportedOperationError,
};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs as stock};
use rustls::{ConnectionTrafficSecrets, SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite};
use std::sync::LazyLock;

pub use record::{HEADER_BYTES, OVERHEAD_BYTES_MAX, PLAINTEXT_BYTES_MAX};

/// rustls's provider with these ciphers.
pub fn provider() -> CryptoProvider {
    static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| suites(u64::MAX));
    CryptoProvider { cipher_suites: SUITES.clone(), ..stock::default_provider() }
}

/// The suites of rustls, where a key encrypts `records_max` records at most. They are never freed.
pub fn suites(records_max: u64) -> Vec<SupportedCipherSuite> {
    let common = |of: &CipherSuiteCommon| CipherSuiteCommon {
        confidentiality_limit: of.confidentiality_limit.min(records_max),
        ..*of
    };
    let replace = |suite: &SupportedCipherSuite| {
        let aead_alg = Aead::of_suite(suite.suite().as_str()?)?;
        Some(match *suite {
            SupportedCipherSuite::Tls13(of) => {
                let suite = Tls13CipherSuite { common: common(&of.common), aead_alg, ..*of };
                SupportedCipherSuite::Tls13(Box::leak(Box::new(suite)))
            }
            SupportedCipherSuite::Tls12(of) => {
                let suite = Tls12CipherSuite { common: common(&of.common), aead_alg, ..*of };
                SupportedCipherSuite::Tls12(Box::leak(Box::new(suite)))
            }
        })
    };
    stock::DEFAULT_CIPHER_SUITES.iter().filter_map(replace).collect()
}

struct Aead(Cipher);

impl Aead {
    fn of_suite(name: &str) -> Option<&'static Self> {
        let known: [(_, &'static Self); 3] = [
            ("_AES_128_GCM_", &Self(Cipher::Aes128Gcm)),
            ("_AES_256_GCM_", &Self(Cipher::Aes256Gcm)),
            ("_CHACHA20_POLY1305_", &Self(Cipher::ChaCha20Poly1305)),
        ];
        known.into_iter().find(|(part, _)| name.contains(part)).map(|(_, aead)| aead)
    }

    fn tls12_layout(&self) -> Layout {
        if self.0 == Cipher::ChaCha20Poly1305 { Layout::Tls12 } else { Layout::Tls12ExplicitNonce }
    }

    fn sending(&self, layout: Layout, key: &AeadKey, iv: &[u8]) -> Box<dyn MessageEncrypter> {
        buffers::note_key(|| SendKey::new(self.0, layout == Layout::Tls13, key.as_ref(), &padded(iv)));
        self.record_key(layout, key, iv)
    }

    fn record_key(&self, layout: Layout, key: &AeadKey, iv: &[u8]) -> Box<RecordKey> {
        Box::new(RecordKey::new(self.0, layout, key.as_ref(), padded(iv).into()))
    }
}

/// AES-GCM in TLS 1.2 has a salt for an IV. With zeros behind it, a record's explicit nonce is its sequence number, as
/// RFC 5288 suggests and as the kernel continues it.
fn padded(iv: &[u8]) -> [u8; NONCE_LEN] {
    std::array::from_fn(|index| iv.get(index).copied().unwrap_or(0))
}

impl Tls13AeadAlgorithm for Aead {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        self.sending(Layout::Tls13, &key, iv.as_ref())
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        self.record_key(Layout::Tls13, &key, iv.as_ref())
    }

    fn key_len(&self) -> usize {
        self.0.key_bytes()
    }

    fn extract_keys(&self, _: AeadKey, _: Iv) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

impl Tls12AeadAlgorithm for Aead {
    fn encrypter(&self, key: AeadKey, iv: &[u8], _: &[u8]) -> Box<dyn MessageEncrypter> {
        self.sending(self.tls12_layout(), &key, iv)
    }

    fn decrypter(&self, key: AeadKey, iv: &[u8]) -> Box<dyn MessageDecrypter> {
        self.record_key(self.tls12_layout(), &key, iv)
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        let fixed_iv_len = NONCE_LEN - self.tls12_layout().explicit_nonce_bytes();
        KeyBlockShape { enc_key_len: self.0.key_bytes(), fixed_iv_len, explicit_nonce_len: 0 }
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: &[u8],
        _: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}
