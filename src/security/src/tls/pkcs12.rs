//! PKCS#12 stores (RFC 7292), read only and as tolerantly as Java reads them: in BER, and with bytes after the end.

use super::der::{self, Element};
use super::path::Certificate;
use super::pbe::{self, PbeError};
use super::stores::{KeyEntry, Store, WRONG_KEY_PASSWORD, WRONG_STORE_PASSWORD};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::oid_registry::{OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, OID_X509_EXT_SUBJECT_KEY_IDENTIFIER};
use x509_parser::prelude::ParsedExtension;
use zeroize::Zeroizing;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// keytool marks trusted certificates with this attribute, and Java trusts no others.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

const NEEDS_PASSWORD: &str = "the store needs a password, and none is set";
/// A longer chain is cut off; no peer would accept it.
const CHAIN_CERTIFICATES_MAX: usize = 16;

/// Reads a store. Without a `key_password` it is read as a trust store, where an entry with a private key stands for its
/// certificate. As in Java, a trust store without a `password` yields what is not encrypted, and its MAC is not checked.
pub(crate) fn read(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Store, String> {
    let text = password.unwrap_or_default();
    let bags = match Bags::read(bytes, Some(text)) {
        Err(PbeError::WrongPassword) if password.is_none() && key_password.is_none() => Bags::read(bytes, None)
            .and_then(|bags| match bags.certificates.is_empty() {
                true => Err(PbeError::WrongPassword),
                false => Ok(bags),
            }),
        bags => bags,
    };
    let wrong_password = if password.is_some() { WRONG_STORE_PASSWORD } else { NEEDS_PASSWORD };
    let mut bags = bags.map_err(|error| format!("PKCS12: {}", error.message(wrong_password)))?;
    // A handshake uses the first key that fits, so the order must not depend on the tool that wrote the file.
    bags.keys.sort_by(|a, b| a.alias.cmp(&b.alias));

    let owned = |encoded: &[u8]| CertificateDer::from(encoded.to_vec());
    let trusted = bags.certificates.iter().filter(|bag| bag.is_trusted).map(|bag| owned(&bag.value));
    let mut store = Store { keys: Vec::new(), trusted: trusted.collect() };
    let issuers: Vec<_> = bags.certificates.iter().filter_map(|bag| Certificate::parse(&bag.value)).collect();
    for key in &bags.keys {
        let Some(own) = bags.certificate_of(key) else { continue };
        store.trusted.push(owned(&own.value));
        if let Some(key_password) = key_password {
            let chain = chain(&own.value, &issuers).into_iter().map(owned).collect();
            let key = key.private_key(key_password, text).map_err(|error| error.message(WRONG_KEY_PASSWORD))?;
            store.keys.push(KeyEntry { key, chain });
        }
    }
    Ok(store)
}

/// A key or a certificate with its attributes.
#[derive(Default)]
struct Bag {
    value: Zeroizing<Vec<u8>>,
    is_encrypted: bool,
    is_trusted: bool,
    alias: Option<Vec<u8>>,
    key_id: Option<Vec<u8>>,
}

impl Bag {
    /// keytool encrypts keys with the store's password, whatever `-keypass` says.
    fn private_key(&self, key_password: &str, store_password: &str) -> Result<PrivateKeyDer<'static>, PbeError> {
        let plain = match self.is_encrypted.then(|| pbe::decrypt_key(&self.value, store_password)) {
            None => self.value.clone(),
            Some(Err(PbeError::WrongPassword)) => pbe::decrypt_key(&self.value, key_password)?,
            Some(decrypted) => decrypted?,
        };
        Ok(PrivateKeyDer::Pkcs8(plain.to_vec().into()))
    }
}

#[derive(Default)]
struct Bags {
    keys: Vec<Bag>,
    certificates: Vec<Bag>,
}

impl Bags {
    fn read(bytes: &[u8], password: Option<&str>) -> Result<Self, PbeError> {
        const VERSION_3: &[u8] = &[0x02, 1, 3];
        let file = Zeroizing::new(der::from_ber(bytes).ok_or(PbeError::Malformed)?);
        let parts = der::children(&file).ok_or(PbeError::Malformed)?;
        let [Element { encoded: VERSION_3, .. }, content, ref mac @ ..] = parts[..] else {
            return Err(PbeError::Malformed);
        };
        let content = match typed(content).ok_or(PbeError::Malformed)? {
            (oid, content) if oid == DATA => content.content,
            (oid, _) => return Err(PbeError::Unsupported(oid)),
        };
        if let Some((mac, password)) = mac.first().zip(password) {
            pbe::verify_mac(*mac, content, password)?;
        }
        let safes = Zeroizing::new(der::from_ber(content).ok_or(PbeError::Malformed)?);
        let mut bags = Self::default();
        for safe in der::children(&safes).ok_or(PbeError::Malformed)? {
            let (oid, safe) = typed(safe).ok_or(PbeError::Malformed)?;
            let plain = match (oid.as_str(), password) {
                (DATA, _) => Zeroizing::new(der::from_ber(safe.content).ok_or(PbeError::Malformed)?),
                (ENCRYPTED_DATA, None) => continue,
                (ENCRYPTED_DATA, Some(password)) => match encrypted_content(safe).ok_or(PbeError::Malformed)? {
                    (_, data) if data.is_empty() => continue,
                    (algorithm, data) => pbe::decrypt(algorithm, &data, password)?,
                },
                _ => return Err(PbeError::Unsupported(oid)),
            };
            let added = der::children(&plain).and_then(|all| all.into_iter().try_for_each(|bag| bags.add(bag)));
            added.ok_or(PbeError::Malformed)?;
        }
        Ok(bags)
    }

    /// Passes over bags of other types, such as secret keys.
    fn add(&mut self, encoded: Element) -> Option<()> {
        let (oid, value) = typed(encoded)?;
        let (list, value) = match oid.as_str() {
            KEY_BAG | ENCRYPTED_KEY_BAG => (&mut self.keys, value.encoded),
            CERTIFICATE_BAG => (&mut self.certificates, typed(value)?.1.content),
            _ => return Some(()),
        };
        let mut bag = Bag { value: value.to_vec().into(), is_encrypted: oid == ENCRYPTED_KEY_BAG, ..Bag::default() };
        let attributes =
            der::children(encoded.encoded)?.get(2).map_or(Some(Vec::new()), |set| der::children(set.encoded));
        for attribute in attributes? {
            let [oid, values] = der::children(attribute.encoded)?[..] else { return None };
            let value = der::first(values.content).map(|value| value.content.to_vec());
            match der::oid(oid)?.as_str() {
                FRIENDLY_NAME => bag.alias = value,
                LOCAL_KEY_ID => bag.key_id = value,
                TRUSTED_KEY_USAGE => bag.is_trusted = true,
                _ => {}
            }
        }
        list.push(bag);
        Some(())
    }

    /// By key id and alias, else by one of them. A lone key without an id belongs to the first certificate.
    fn certificate_of(&self, key: &Bag) -> Option<&Bag> {
        let has_id = |bag: &&Bag| key.key_id.is_some() && bag.key_id == key.key_id;
        let has_alias = |bag: &&Bag| key.alias.is_some() && bag.alias == key.alias;
        let all = || self.certificates.iter();
        let found = all().filter(has_id).find(has_alias).or_else(|| all().find(has_id));
        let found = found.or_else(|| all().find(has_alias));
        found.or_else(|| all().next().filter(|_| self.keys.len() == 1 && key.key_id.is_none()))
    }
}

/// The OID and the value of a `SEQUENCE { OID, [0] EXPLICIT value, ... }`.
fn typed(element: Element<'_>) -> Option<(String, Element<'_>)> {
    let [oid, value, ..] = der::children(element.encoded)?[..] else { return None };
    Some((der::oid(oid)?, der::first(value.content)?))
}

/// The algorithm and the bytes of an `EncryptedData`. In BER the bytes may come in pieces.
fn encrypted_content(safe: Element<'_>) -> Option<(Element<'_>, Vec<u8>)> {
    match der::children(der::children(safe.encoded)?.get(1)?.encoded)?[..] {
        [_, algorithm] => Some((algorithm, Vec::new())),
        [_, algorithm, pieces] if pieces.tag() == der::EXPLICIT_0 => {
            Some((algorithm, der::children(pieces.encoded)?.iter().flat_map(|piece| piece.content).copied().collect()))
        }
        [_, algorithm, data] => Some((algorithm, data.content.to_vec())),
        _ => None,
    }
}

/// `own` and the certificates above it. Of several with the issuer's name, the one with the right key identifier is taken.
fn chain<'a>(own: &'a [u8], issuers: &'a [Certificate<'a>]) -> Vec<&'a [u8]> {
    let mut chain = vec![own];
    while let Some(last) = chain.last().and_then(|last| Certificate::parse(last))
        && !last.is_self_issued()
        && chain.len() < CHAIN_CERTIFICATES_MAX
    {
        let wanted = match last.parsed_extension(&OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER) {
            Some(ParsedExtension::AuthorityKeyIdentifier(authority)) => authority.key_identifier.as_ref(),
            _ => None,
        };
        let has_other_key = |issuer: &&Certificate| match issuer.parsed_extension(&OID_X509_EXT_SUBJECT_KEY_IDENTIFIER)
        {
            Some(ParsedExtension::SubjectKeyIdentifier(id)) => wanted.is_some_and(|wanted| wanted != id),
            _ => false,
        };
        let named = issuers.iter().filter(|one| one.subject == last.issuer && !chain.contains(&one.x509.as_raw()));
        let Some(issuer) = named.min_by_key(has_other_key) else { break };
        chain.push(issuer.x509.as_raw());
    }
    chain
}
