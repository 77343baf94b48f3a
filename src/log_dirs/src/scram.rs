//! `--add-scram`: a user's credential for the metadata log (`org.apache.kafka.metadata.storage.ScramParser`, RFC 5802).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use corelog_metadata::MetadataRecord;
use corelog_protocol::messages::UserScramCredentialRecord;
use corelog_security::scram::{ITERATIONS_MAX, ITERATIONS_MIN, Mechanism};

/// The first metadata.version whose log may hold such records: 3.5-IV2.
pub const METADATA_VERSION_MIN: i16 = 11;

/// What is wrong with an `--add-scram` argument. It shows no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    #[error("The add-scram mechanism {0} is not supported: SCRAM-SHA-256 and SCRAM-SHA-512 are")]
    UnknownMechanism(String),
    #[error("The add-scram settings must be written [name=alice,password=...]")]
    Syntax,
    #[error("The add-scram setting {0} is unknown or empty")]
    UnknownSetting(String),
    /// Holds the setting's name.
    #[error("The add-scram {0} is not valid base64")]
    NotBase64(String),
    #[error("The add-scram iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}, not {0}")]
    Iterations(String),
    #[error("You must supply 'name' to add-scram")]
    NoName,
    #[error("You must supply 'salt' with 'saltedpassword' to add-scram")]
    NoSalt,
    #[error("You must supply one of 'password' or 'saltedpassword' to add-scram")]
    NotOnePassword,
    #[error("The add-scram 'storedkey' and 'serverkey' need each other and 'salt', no password, and {0} bytes each")]
    Keys(usize),
}

/// Reads `SCRAM-SHA-256=[name=alice,password=secret]`, or with `iterations`, `salt` and `saltedpassword` (both
/// base64). `salt` is used where none is given. `storedkey` and `serverkey` can replace the password: see [`argument`].
pub fn credential(mechanism: &str, settings: &str, salt: Vec<u8>) -> Result<MetadataRecord, CredentialError> {
    let mechanism = Mechanism::named(mechanism).ok_or_else(|| CredentialError::UnknownMechanism(mechanism.into()))?;
    let given = Given::read(settings)?;
    let name = given.name.ok_or(CredentialError::NoName)?;
    let salt = given.salt.unwrap_or(salt);
    let iterations = given.iterations.unwrap_or(ITERATIONS_MIN);
    let key_bytes = mechanism.hash(&[]).len();
    let [stored_key, server_key] = match (given.password, given.salted_password, given.keys) {
        (Some(password), None, [None, None]) => {
            keys(mechanism, &mechanism.salted(password.as_bytes(), &salt, iterations))
        }
        (None, Some(salted), [None, None]) if given.had_salt => keys(mechanism, &salted),
        (None, Some(_), [None, None]) => return Err(CredentialError::NoSalt),
        (_, _, [None, None]) => return Err(CredentialError::NotOnePassword),
        (None, None, [Some(stored), Some(server)])
            if given.had_salt && stored.len() == key_bytes && server.len() == key_bytes =>
        {
            [stored, server]
        }
        _ => return Err(CredentialError::Keys(key_bytes)),
    };
    let record = UserScramCredentialRecord {
        name: name.into(),
        mechanism: mechanism.id(),
        salt: salt.into(),
        stored_key: stored_key.into(),
        server_key: server_key.into(),
        iterations,
    };
    Ok(record.into())
}

/// An `--add-scram` argument with only what the metadata log stores. Unlike a salted password, that is not enough to log in.
pub fn argument(mechanism: Mechanism, name: &str, password: &str, salt: &[u8]) -> String {
    let salted = mechanism.salted(password.as_bytes(), salt, ITERATIONS_MIN);
    let [stored_key, server_key] = keys(mechanism, &salted).map(|key| STANDARD.encode(key));
    format!(
        "{}=[name={name},iterations={ITERATIONS_MIN},salt={},storedkey={stored_key},serverkey={server_key}]",
        mechanism.name(),
        STANDARD.encode(salt)
    )
}

/// StoredKey and ServerKey.
fn keys(mechanism: Mechanism, salted_password: &[u8]) -> [Vec<u8>; 2] {
    [mechanism.hash(&mechanism.hmac(salted_password, b"Client Key")), mechanism.hmac(salted_password, b"Server Key")]
}

#[derive(Default)]
struct Given {
    name: Option<String>,
    password: Option<String>,
    salt: Option<Vec<u8>>,
    had_salt: bool,
    salted_password: Option<Vec<u8>>,
    keys: [Option<Vec<u8>>; 2],
    iterations: Option<i32>,
}

impl Given {
    fn read(settings: &str) -> Result<Self, CredentialError> {
        let inner =
            settings.trim().strip_prefix('[').and_then(|s| s.strip_suffix(']')).ok_or(CredentialError::Syntax)?;
        let mut given = Self::default();
        for pair in inner.split(',') {
            let (key, value) = pair.split_once('=').ok_or(CredentialError::Syntax)?;
            let value = value.trim();
            let value = value.strip_prefix('"').and_then(|v| v.strip_suffix('"')).unwrap_or(value);
            let bytes = || STANDARD.decode(value).map_err(|_| CredentialError::NotBase64(key.trim().into()));
            match key.trim() {
                "name" if !value.is_empty() => given.name = Some(value.to_owned()),
                "password" if !value.is_empty() => given.password = Some(value.to_owned()),
                "salt" => {
                    given.salt = Some(bytes()?);
                    given.had_salt = true;
                }
                "saltedpassword" => given.salted_password = Some(bytes()?),
                "storedkey" => given.keys[0] = Some(bytes()?),
                "serverkey" => given.keys[1] = Some(bytes()?),
                "iterations" => {
                    let n = value.parse().ok().filter(|n| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(n));
                    given.iterations = Some(n.ok_or_else(|| CredentialError::Iterations(value.into()))?);
                }
                other => return Err(CredentialError::UnknownSetting(other.into())),
            }
        }
        Ok(given)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(mechanism: &str, settings: &str) -> UserScramCredentialRecord {
        match credential(mechanism, settings, b"given salt".to_vec()) {
            Ok(MetadataRecord::UserScramCredential(record)) => record,
            other => panic!("{other:?}"),
        }
    }

    /// The example of RFC 7677.
    #[test]
    fn keys_are_those_of_the_rfc() {
        let read =
            record("SCRAM-SHA-256", "[name=user,password=pencil,salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\",iterations=4096]");
        assert_eq!(STANDARD.encode(&read.stored_key), "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
        assert_eq!(STANDARD.encode(&read.server_key), "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=");
        assert_eq!((&*read.name, read.mechanism, read.iterations), ("user", 1, 4096));
    }

    #[test]
    fn a_salted_password_gives_the_same_keys_as_its_password() {
        let salted = STANDARD.encode(Mechanism::Sha512.salted(b"pencil", b"given salt", 4096));
        let salt = STANDARD.encode(b"given salt");
        let by_salted = record("SCRAM-SHA-512", &format!("[name=u,salt=\"{salt}\",saltedpassword=\"{salted}\"]"));
        assert_eq!(by_salted, record("SCRAM-SHA-512", "[name=u,password=pencil]"));
        assert_eq!(by_salted.stored_key.len(), 64);
    }

    #[test]
    fn stored_keys_give_the_same_record_as_their_password() {
        let line = argument(Mechanism::Sha512, "u", "pencil", b"given salt");
        let (mechanism, settings) = line.split_once('=').unwrap();
        assert_eq!(record(mechanism, settings), record("SCRAM-SHA-512", "[name=u,password=pencil]"));
        assert_eq!(credential("SCRAM-SHA-256", settings, vec![1]).unwrap_err(), CredentialError::Keys(32));
    }

    #[test]
    fn wrong_settings_are_told_without_the_secret() {
        for (mechanism, settings, why) in [
            ("SCRAM-MD5", "[name=a,password=secret]", "not supported"),
            ("SCRAM-SHA-256", "name=a,password=secret", "written"),
            ("SCRAM-SHA-256", "[password=secret]", "'name'"),
            ("SCRAM-SHA-256", "[name=a]", "'password'"),
            ("SCRAM-SHA-256", "[name=a,password=secret,saltedpassword=AAAA]", "one of"),
            ("SCRAM-SHA-256", "[name=a,saltedpassword=AAAA]", "'salt'"),
            ("SCRAM-SHA-256", "[name=a,password=secret,iterations=1]", "from 4096 to 16384"),
            ("SCRAM-SHA-256", "[name=a,password=secret,salt=%]", "base64"),
            ("SCRAM-SHA-256", "[name=a,password=secret,storedkey=AAAA]", "need each other"),
            ("SCRAM-SHA-256", "[name=a,password=secret,colour=red]", "colour"),
        ] {
            let told = credential(mechanism, settings, vec![1]).unwrap_err().to_string();
            assert!(told.contains(why) && !told.contains("secret"), "{settings}: {told}");
        }
    }
}
