//! PEM as Kafka takes it: in a properties file its lines are joined by spaces, or by nothing.

use super::der::{self, EXPLICIT_0, OCTET_STRING, OID, SEQUENCE};
use super::stores::WRONG_KEY_PASSWORD;
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

pub const BEGIN: &str = "-----BEGIN";

/// All certificates, in their order; at least one.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = sections(text)?.into_iter().filter(|(label, _)| label.ends_with("CERTIFICATE"));
    let found: Vec<CertificateDer> = found.map(|(_, body)| decode(body).map(Into::into)).collect::<Result<_, _>>()?;
    if found.is_empty() { Err("there is no -----BEGIN CERTIFICATE----- in it".into()) } else { Ok(found) }
}

/// The one private key.
pub fn private_key(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, String> {
    let found: Vec<_> = sections(text)?.into_iter().filter(|(label, _)| label.ends_with("PRIVATE KEY")).collect();
    let [(label, body)] = found[..] else {
        return Err(format!("there must be one -----BEGIN PRIVATE KEY----- in it, and there are {}", found.len()));
    };
    if body.contains("Proc-Type:") {
        return Err("the key is in OpenSSL's traditional encrypted format: convert it with openssl pkcs8 -topk8".into());
    }
    let bytes = decode(body)?;
    Ok(match label {
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(bytes.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(bytes.into()),
        "ENCRYPTED PRIVATE KEY" => {
            let password = password.ok_or("the private key is encrypted, and ssl.key.password is not set")?;
            PrivateKeyDer::Pkcs8(decrypt(&bytes, password)?.into())
        }
        _ => PrivateKeyDer::Pkcs8(bytes.into()),
    })
}

/// Label and body of each section. Text between sections is ignored.
fn sections(text: &str) -> Result<Vec<(&str, &str)>, String> {
    let sections = text.split(BEGIN).skip(1).map(|section| {
        let (label, rest) = section.split_once("-----")?;
        Some((label.trim(), rest.split_once("-----END")?.0))
    });
    let unfinished = "a PEM section has no -----END line (in a properties file, end each line of it with a backslash)";
    sections.collect::<Option<_>>().ok_or_else(|| unfinished.into())
}

fn decode(body: &str) -> Result<Vec<u8>, String> {
    let mut joined = Zeroizing::new(body.to_owned());
    joined.retain(|c| !c.is_whitespace());
    BASE64_STANDARD.decode(joined.as_bytes()).map_err(|_| "a PEM section is not valid base64".into())
}

fn decrypt(encrypted: &[u8], password: &str) -> Result<Vec<u8>, String> {
    if let Ok(info) = pkcs8::EncryptedPrivateKeyInfoRef::try_from(encrypted)
        && info.encryption_algorithm.pbes2().is_some()
    {
        return info.decrypt(password).map(|key| key.as_bytes().to_vec()).map_err(|_| WRONG_KEY_PASSWORD.into());
    }
    // Keys made for Java often use a scheme of PKCS#12 (`-v1 PBE-SHA1-3DES`), which only the PKCS#12 library knows.
    match p12_keystore::Pkcs12Archive::from_pkcs12(&as_pkcs12(encrypted), password) {
        Ok(archive) if !archive.keys.is_empty() => Ok(archive.keys[0].key.as_der().to_vec()),
        Err(p12_keystore::error::Error::UnsupportedEncryptionScheme) => {
            Err("the key's encryption is not supported: convert it with openssl pkcs8 -topk8 -v2 aes256".into())
        }
        _ => Err(WRONG_KEY_PASSWORD.into()),
    }
}

/// A PKCS#12 file that holds nothing but this encrypted key (RFC 7292).
fn as_pkcs12(encrypted: &[u8]) -> Vec<u8> {
    const VERSION_3: &[u8] = &[0x02, 1, 3];
    const DATA: &[u8] = &[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 7, 1];
    const SHROUDED_KEY_BAG: &[u8] = &[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 12, 10, 1, 2];
    let typed = |oid: &[u8], value: &[u8]| {
        der::encode(SEQUENCE, &[&der::encode(OID, &[oid]), &der::encode(EXPLICIT_0, &[value])])
    };
    let list_of = |item: &[u8]| typed(DATA, &der::encode(OCTET_STRING, &[&der::encode(SEQUENCE, &[item])]));
    der::encode(SEQUENCE, &[VERSION_3, &list_of(&list_of(&typed(SHROUDED_KEY_BAG, encrypted)))])
}
