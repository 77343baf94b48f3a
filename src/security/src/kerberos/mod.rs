//! SASL GSSAPI (RFC 4752) on the system's MIT Kerberos, for brokers and for clients (docs/secure/KERBEROS.md).

mod acceptor;
mod initiator;
mod rules;

pub(crate) use acceptor::load;
pub(crate) use initiator::{Initiator, InitiatorExchange};

use super::jaas::{JavaOptions, LoginModule};
use corelog_config::SecuritySettings;
use corelog_ring::{fs, gssapi};
use std::path::Path;
use zeroize::Zeroizing;

const CONFIG_PROPERTY: &str = "java.security.krb5.conf";
const FILE_BYTES_MAX: u64 = 16 << 20;
const SERVICE_NAME: &str = "sasl.kerberos.service.name";
/// The offer and the choice of "no security layer", the only one Kafka uses: its bit, and a buffer size of zero.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Applies `-Djava.security.krb5.conf`. Call it before the process starts a thread.
pub fn select_config_file() {
    if let Some(path) = JavaOptions::from_environment().get(CONFIG_PROPERTY) {
        gssapi::set_config_file(path);
    }
}

/// Loads the library and its configuration, and returns the default realm.
fn default_realm(java: &JavaOptions) -> Result<Option<String>, String> {
    if let Some(path) = java.get(CONFIG_PROPERTY) {
        if gssapi::config_file() != path {
            return Err(format!("-D{CONFIG_PROPERTY} cannot be applied in this process: set KRB5_CONFIG={path}"));
        }
        // The library ignores a missing file, and everything in a section whose header follows a byte order mark.
        let bytes = fs::read_regular(Path::new(path), FILE_BYTES_MAX)
            .map_err(|e| format!("{path} ({CONFIG_PROPERTY}) cannot be read: {e}"))?;
        if bytes.starts_with("\u{feff}".as_bytes()) || bytes.contains(&0) {
            return Err(format!("{path} ({CONFIG_PROPERTY}) must be saved as UTF-8 without a byte order mark"));
        }
    }
    let configured = gssapi::default_realm().map_err(|error| error.to_string())?;
    match java.get("java.security.krb5.realm") {
        Some(realm) if configured.as_deref() != Some(realm) => {
            Err(format!("-Djava.security.krb5.realm is not supported: set default_realm = {realm} in krb5.conf"))
        }
        _ => Ok(configured),
    }
}

/// The option `keyTab`, as the library names a file.
fn keytab(module: &LoginModule) -> Result<Option<String>, String> {
    let Some(name) = module.option("keyTab") else { return Ok(None) };
    let path = ["FILE:", "file:"].iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name);
    // The library's own messages for these cases do not name the file.
    match fs::read_regular(Path::new(path), FILE_BYTES_MAX).map(Zeroizing::new) {
        Ok(bytes) if bytes.starts_with(&[5]) => Ok(Some(format!("FILE:{path}"))),
        Ok(_) => Err(format!("The keyTab {path} is not a keytab file")),
        Err(error) => Err(format!("The keyTab {path} cannot be read: {error}")),
    }
}

fn service_name<'a>(settings: &'a SecuritySettings, module: &'a LoginModule) -> Result<Option<&'a str>, String> {
    match (module.option("serviceName"), settings.text(SERVICE_NAME)) {
        (Some(option), Some(key)) if option != key => {
            Err(settings.invalid(SERVICE_NAME, format!("it conflicts with serviceName={option} of the JAAS entry")))
        }
        (option, key) => Ok(option.or(key)),
    }
}

/// What follows the offer or choice in `message`, provided that it includes "no security layer".
fn after_security_layer(message: &[u8]) -> Result<&[u8], String> {
    match message {
        [layers, _, _, _, rest @ ..] if layers & NO_SECURITY_LAYER[0] != 0 => Ok(rest),
        _ => Err("the peer requires a SASL security layer; use SASL_SSL for encryption".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_must_accept_working_without_a_security_layer() {
        assert_eq!(after_security_layer(b"\x07\x01\0\0ada").unwrap(), b"ada");
        for refused in [&b""[..], b"\x01\0\0", b"\x06\0\0\0"] {
            assert!(after_security_layer(refused).is_err());
        }
    }
}
