//! Java's JKS key store format, read only.

use super::der;
use super::stores::{KeyEntry, Store, WRONG_KEY_PASSWORD, WRONG_STORE_PASSWORD};
use aws_lc_rs::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

pub const MAGIC: &[u8] = &[0xFE, 0xED, 0xFE, 0xED];
/// The format hashes this text between the password and the content.
const INTEGRITY_SALT: &[u8] = b"Mighty Aphrodite";
const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
const DAMAGED: &str = "the JKS file is damaged or incomplete";

/// Reads a store. As in Java, its integrity is checked only where there is a `password`. Without a `key_password` it is
/// read as a trust store, where an entry with a private key stands for its certificate.
pub(crate) fn read(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Store, String> {
    let mut reader = Reader(bytes);
    let entries = reader.entries().ok_or(DAMAGED)?;
    let content = bytes.get(..bytes.len() - reader.0.len()).ok_or(DAMAGED)?;
    // Java does not look at what follows the digest, such as a line end that a secret store has added.
    let digest = reader.take(SHA1_OUTPUT_LEN).ok_or(DAMAGED)?;
    if password.is_some_and(|password| sha1(&[&utf16(password), INTEGRITY_SALT, content]).as_ref() != digest) {
        return Err(WRONG_STORE_PASSWORD.into());
    }
    let mut store = Store::default();
    for Entry { protected_key, chain } in entries {
        store.trusted.extend(chain.first().cloned());
        if let Some((protected, password)) = protected_key.zip(key_password) {
            store.keys.push(KeyEntry { key: recover(protected, password).ok_or(WRONG_KEY_PASSWORD)?, chain });
        }
    }
    Ok(store)
}

struct Entry<'a> {
    protected_key: Option<&'a [u8]>,
    chain: Vec<CertificateDer<'static>>,
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        self.take(MAGIC.len())?;
        let version = self.int().filter(|version| matches!(version, 1 | 2))?;
        (0..self.int()?).map(|_| self.entry(version)).collect()
    }

    fn entry(&mut self, version: u32) -> Option<Entry<'a>> {
        let (kind, _alias, _created) = (self.int()?, self.text()?, self.take(size_of::<i64>())?);
        let (protected_key, certificates) = match kind {
            KEY_ENTRY => (Some(self.bytes()?), self.int()?),
            CERTIFICATE_ENTRY => (None, 1),
            _ => return None,
        };
        let certificate = |_| {
            if version > 1 {
                let _certificate_type = self.text()?;
            }
            Some(CertificateDer::from(self.bytes()?.to_vec()))
        };
        Some(Entry { protected_key, chain: (0..certificates).map(certificate).collect::<Option<_>>()? })
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    fn int(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(len.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.int()?;
        self.take(len as usize)
    }
}

/// A protected key is a salt, the key XORed with a chain of hashes, and a hash of the key.
fn recover(protected: &[u8], password: &str) -> Option<PrivateKeyDer<'static>> {
    let (salt, rest) = der::children(protected)?.get(1)?.content.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (encrypted, check) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let (password, mut key, mut pad) = (utf16(password), encrypted.to_vec(), Zeroizing::new(*salt));
    for block in key.chunks_mut(SHA1_OUTPUT_LEN) {
        let next = sha1(&[&password, &*pad]);
        pad.copy_from_slice(next.as_ref());
        block.iter_mut().zip(pad.iter()).for_each(|(byte, pad)| *byte ^= pad);
    }
    (sha1(&[&password, &key]).as_ref() == check).then(|| PrivateKeyDer::Pkcs8(key.into()))
}

fn utf16(password: &str) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(password.encode_utf16().flat_map(u16::to_be_bytes).collect())
}

fn sha1(parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish()
}
