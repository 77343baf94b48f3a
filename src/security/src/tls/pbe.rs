//! Password-based encryption of private keys and PKCS#12 files: PBES2, and the older schemes that Java still reads
//! (RFC 7292, appendices B and C; RFC 8018, section 6.1). The ciphers and hashes come from libraries.

use super::der::{self, Element};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit, StreamCipher};
use hmac::digest::block_api::BlockSizeUser;
use hmac::{Mac, SimpleHmac};
use pkcs8::pkcs5::{self, pbes2::Kdf};
use sha1::Sha1;
use sha2::Digest;
use zeroize::Zeroizing;

/// Java's limit for PKCS#12 files. keytool uses 10,000.
const ITERATIONS_MAX: u32 = 5_000_000;
const SCRYPT_BYTES_MAX: u64 = 1 << 30;
const SCRYPT_PARALLELISM_MAX: u16 = 16;
const CBC_BLOCK_BYTES: usize = 8;

/// Why something cannot be decrypted or verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PbeError {
    /// Damaged data looks the same.
    WrongPassword,
    Malformed,
    /// With the algorithm's OID.
    Unsupported(String),
    TooCostly,
}

impl PbeError {
    /// `wrong_password` names the key that holds the password.
    pub fn message(&self, wrong_password: &str) -> String {
        match self {
            Self::WrongPassword => wrong_password.to_owned(),
            Self::Malformed => "the file is damaged or incomplete".to_owned(),
            Self::Unsupported(oid) => format!(
                "the algorithm {oid} is not supported: convert a store with keytool -importkeystore, a key with \
                 openssl pkcs8 -topk8 -v2 aes256"
            ),
            Self::TooCostly => {
                format!("deriving a key from the password takes more than {ITERATIONS_MAX} iterations or 1 GiB")
            }
        }
    }
}

type Secret = Zeroizing<Vec<u8>>;

/// What a key is derived for.
#[derive(Clone, Copy)]
enum KeyUse {
    Encryption = 1,
    InitializationVector = 2,
    Mac = 3,
}

/// The input of a key derivation.
struct Derivation<'a> {
    password: &'a [u8],
    salt: &'a [u8],
    iterations: u32,
}

/// Decrypts a PKCS#8 `EncryptedPrivateKeyInfo`.
pub fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Secret, PbeError> {
    let Some(&[algorithm, data]) = der::children(encrypted).as_deref() else { return Err(PbeError::Malformed) };
    decrypt(algorithm, data.content, password)
}

/// Decrypts an ASN.1 SEQUENCE, and returns it in DER. `algorithm` is an `AlgorithmIdentifier`.
pub fn decrypt(algorithm: Element, data: &[u8], password: &str) -> Result<Secret, PbeError> {
    const PBES2: &str = "1.2.840.113549.1.5.13";
    const MD5_DES: &str = "1.2.840.113549.1.5.3";
    let Some(&[oid, parameters]) = der::children(algorithm.encoded).as_deref() else { return Err(PbeError::Malformed) };
    let oid = der::oid(oid).ok_or(PbeError::Malformed)?;
    // RC4 has no padding that could reveal a wrong password, and padding matches by chance.
    let checked = |plain: Option<Secret>| {
        let plain = plain.filter(|plain| plain.first() == Some(&der::SEQUENCE))?;
        der::from_ber(&plain).map(Zeroizing::new)
    };
    if oid == PBES2 {
        return checked(pbes2(algorithm, data, password)?).ok_or(PbeError::WrongPassword);
    }
    let (key_bytes, cipher): (usize, Cipher) = match oid.as_str() {
        MD5_DES => (8, cbc::<des::Des>),
        "1.2.840.113549.1.12.1.1" => (16, rc4),
        "1.2.840.113549.1.12.1.2" => (5, rc4),
        "1.2.840.113549.1.12.1.3" => (24, cbc::<des::TdesEde3>),
        "1.2.840.113549.1.12.1.5" => (16, cbc::<rc2::Rc2>),
        "1.2.840.113549.1.12.1.6" => (5, cbc::<rc2::Rc2>),
        _ => return Err(PbeError::Unsupported(oid)),
    };
    let Some(&[salt, count]) = der::children(parameters.encoded).as_deref() else { return Err(PbeError::Malformed) };
    let (salt, iterations) = (salt.content, iterations(count)?);
    let plain = if oid == MD5_DES {
        let derived = iterate::<md5::Md5>(&[password.as_bytes(), salt], iterations);
        checked(derived.split_at_checked(key_bytes).and_then(|(key, iv)| cipher(key, iv, data)))
    } else {
        encodings(password).iter().find_map(|password| {
            let from = Derivation { password, salt, iterations };
            let iv = from.derive::<Sha1>(KeyUse::InitializationVector, CBC_BLOCK_BYTES);
            checked(cipher(&from.derive::<Sha1>(KeyUse::Encryption, key_bytes), &iv, data))
        })
    };
    plain.ok_or(PbeError::WrongPassword)
}

/// Checks the `MacData` of a PKCS#12 file.
pub fn verify_mac(mac_data: Element, content: &[u8], password: &str) -> Result<(), PbeError> {
    let parts = der::children(mac_data.encoded).ok_or(PbeError::Malformed)?;
    let [digest_info, salt, ref count @ ..] = parts[..] else { return Err(PbeError::Malformed) };
    let Some(&[algorithm, mac]) = der::children(digest_info.encoded).as_deref() else {
        return Err(PbeError::Malformed);
    };
    let oid = der::first(algorithm.content).and_then(der::oid).ok_or(PbeError::Malformed)?;
    let has_mac = match oid.as_str() {
        "1.3.14.3.2.26" => has_mac::<Sha1>,
        "2.16.840.1.101.3.4.2.1" => has_mac::<sha2::Sha256>,
        "2.16.840.1.101.3.4.2.2" => has_mac::<sha2::Sha384>,
        "2.16.840.1.101.3.4.2.3" => has_mac::<sha2::Sha512>,
        "2.16.840.1.101.3.4.2.4" => has_mac::<sha2::Sha224>,
        "2.16.840.1.101.3.4.2.5" => has_mac::<sha2::Sha512_224>,
        "2.16.840.1.101.3.4.2.6" => has_mac::<sha2::Sha512_256>,
        _ => return Err(PbeError::Unsupported(oid)),
    };
    let (salt, iterations) = (salt.content, count.first().map_or(Ok(1), |count| iterations(*count))?);
    let matches = |password: &Secret| has_mac(&Derivation { password, salt, iterations }, content, mac.content);
    encodings(password).iter().any(matches).then_some(()).ok_or(PbeError::WrongPassword)
}

fn has_mac<D: Digest + BlockSizeUser>(from: &Derivation, content: &[u8], mac: &[u8]) -> bool {
    let key = from.derive::<D>(KeyUse::Mac, <D as Digest>::output_size());
    SimpleHmac::<D>::new_from_slice(&key).is_ok_and(|hmac| hmac.chain_update(content).verify_slice(mac).is_ok())
}

fn iterations(count: Element) -> Result<u32, PbeError> {
    let count = count.content.iter().fold(0u32, |sum, byte| sum.saturating_mul(256).saturating_add((*byte).into()));
    if count > ITERATIONS_MAX { Err(PbeError::TooCostly) } else { Ok(count) }
}

/// `None` for a wrong password.
fn pbes2(algorithm: Element, data: &[u8], password: &str) -> Result<Option<Secret>, PbeError> {
    let scheme = pkcs5::EncryptionScheme::try_from(algorithm.encoded);
    let scheme = scheme.map_err(|_| PbeError::Unsupported("PBES2 with these parameters".into()))?;
    let is_affordable = match scheme.pbes2().map(|parameters| &parameters.kdf) {
        Some(Kdf::Pbkdf2(kdf)) => kdf.iteration_count <= ITERATIONS_MAX,
        Some(Kdf::Scrypt(kdf)) => {
            let blocks = kdf.cost_parameter.saturating_mul(kdf.block_size.into());
            blocks.saturating_mul(128) <= SCRYPT_BYTES_MAX && kdf.parallelization <= SCRYPT_PARALLELISM_MAX
        }
        _ => return Err(PbeError::Malformed),
    };
    if is_affordable { Ok(scheme.decrypt(password, data).ok().map(Zeroizing::new)) } else { Err(PbeError::TooCostly) }
}

/// Takes the key, the initialization vector and the data.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Secret>;

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Secret> {
    let decryptor = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    decryptor.decrypt_padded_vec::<Pkcs7>(data).ok().map(Zeroizing::new)
}

fn rc4(key: &[u8], _iv: &[u8], data: &[u8]) -> Option<Secret> {
    let mut plain = Zeroizing::new(data.to_vec());
    rc4::Rc4::new_from_slice(key).ok()?.apply_keystream(&mut plain);
    Some(plain)
}

/// PKCS#12 takes a password as UTF-16 with a terminator. Some writers leave that out of an empty one.
fn encodings(password: &str) -> Vec<Secret> {
    let terminated = Zeroizing::new(password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect());
    [terminated].into_iter().chain(password.is_empty().then(Secret::default)).collect()
}

/// The hash of `parts`, hashed again until there were `iterations` rounds.
fn iterate<D: Digest>(parts: &[&[u8]], iterations: u32) -> Secret {
    let first = parts.iter().fold(D::new(), |hash, part| hash.chain_update(part)).finalize();
    Zeroizing::new((1..iterations).fold(first, |hash, _| D::digest(hash)).to_vec())
}

impl Derivation<'_> {
    /// RFC 7292, appendix B.2.
    fn derive<D: Digest + BlockSizeUser>(&self, key_use: KeyUse, len: usize) -> Secret {
        let block_bytes = D::block_size();
        let in_blocks = |bytes: &[u8]| -> Secret {
            Zeroizing::new(bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block_bytes)).collect())
        };
        let mut input = Zeroizing::new([&in_blocks(self.salt)[..], &in_blocks(self.password)[..]].concat());
        let mut key = Secret::default();
        while key.len() < len {
            let hash = iterate::<D>(&[&vec![key_use as u8; block_bytes], &input], self.iterations);
            key.extend_from_slice(&hash);
            // Each block is a big-endian number, which grows by the repeated hash plus one.
            let addend = in_blocks(&hash);
            for block in input.chunks_mut(block_bytes) {
                let mut carry = 1;
                for (byte, added) in block.iter_mut().zip(addend.iter()).rev() {
                    [carry, *byte] = (u16::from(*byte) + u16::from(*added) + u16::from(carry)).to_be_bytes();
                }
            }
        }
        key.truncate(len);
        key
    }
}
