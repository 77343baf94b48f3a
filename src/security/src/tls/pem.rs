//! PEM as Kafka takes it: in a properties file its lines are joined by spaces, or by nothing.

use super::stores::WRONG_KEY_PASSWORD;
use super::{der, pbe};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

pub const BEGIN: &str = "-----BEGIN";

/// All certificates, in their order; at least one.
pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = sections(text)?.into_iter().filter(|(label, _)| label.ends_with("CERTIFICATE"));
    let found: Vec<CertificateDer> =
        found.map(|(_, body)| decode(body).map(without_trailer)).collect::<Result<_, _>>()?;
    if found.is_empty() { Err("there is no -----BEGIN CERTIFICATE----- in it".into()) } else { Ok(found) }
}

/// OpenSSL appends its trust settings to a `TRUSTED CERTIFICATE`. Java ignores them.
fn without_trailer(mut bytes: Vec<u8>) -> CertificateDer<'static> {
    bytes.truncate(der::first(&bytes).map_or(bytes.len(), |certificate| certificate.encoded.len()));
    bytes.into()
}

/// The one private key.
pub(crate) fn private_key(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, String> {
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
            let key = pbe::decrypt_key(&bytes, password).map_err(|error| error.message(WRONG_KEY_PASSWORD))?;
            PrivateKeyDer::Pkcs8(key.to_vec().into())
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
