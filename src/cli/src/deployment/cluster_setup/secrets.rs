//! Keeps secrets out of the files that may be committed to git. Pure.

use super::directory::SECRETS;
use super::properties_text::PropertiesText;

const PROVIDERS_KEY: &str = "config.providers";
const PROVIDER: &str = "setup";
const PROVIDER_CLASS: &str = "org.apache.kafka.common.config.provider.FileConfigProvider";
/// Endings, because a key may have a listener's prefix or belong to a plugin.
const SECRET_ENDINGS: [&str; 8] = [
    ".password",
    ".passphrase",
    ".secret",
    ".token",
    ".key",
    ".jaas.config",
    ".credentials.json",
    ".connection.string",
];

/// It names what git may take, so that a file of a later release or of the operator stays out.
pub const GITIGNORE: &str = "\
# Only these files hold no secret. Back up the others elsewhere.
*
!/.gitignore
!/ca.pem
!/install.sh
!/setup.properties
!/steps*.txt
!/node-*/
!/node-*/ca.pem
!/node-*/node-client.properties
!/node-*/server.properties
";

/// A value with a reference to a config provider has its secret elsewhere. It must stay, because references do not nest.
pub fn is_secret(key: &str, value: &str) -> bool {
    let has_login = value.contains("://") && value.contains('@');
    (has_login || SECRET_ENDINGS.iter().any(|ending| key.ends_with(ending))) && !value.contains("${")
}

/// Whether a reference to a config provider can name a file in `dir`.
pub fn can_refer_to(dir: &str) -> bool {
    !dir.contains([':', '}'])
}

/// Replaces the values of `keys` with references to a file in `dir`. Returns that file, unless it would be empty.
pub fn move_out<'a>(text: &mut PropertiesText, keys: impl Iterator<Item = &'a str>, dir: &str) -> Option<String> {
    let entries = Vec::from_iter(keys.filter_map(|key| Some((key, text.get(key)?.to_owned()))));
    if entries.is_empty() {
        return None;
    }
    let mut secrets = PropertiesText::default();
    secrets.comment("The secrets to which server.properties refers.");
    for (key, value) in entries {
        secrets.set(key, value);
        text.set(key, format!("${{{PROVIDER}:{dir}/{SECRETS}:{key}}}"));
    }
    let providers = text.get(PROVIDERS_KEY).map_or(PROVIDER.to_owned(), |others| format!("{others},{PROVIDER}"));
    text.comment("Secrets are in a file of their own.");
    text.set(PROVIDERS_KEY, providers);
    text.set(&format!("{PROVIDERS_KEY}.{PROVIDER}.class"), PROVIDER_CLASS);
    Some(secrets.to_string())
}
