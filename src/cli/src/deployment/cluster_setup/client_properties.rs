//! A user's properties for Java's clients and for librdkafka. Pure.

use super::cluster::Cluster;
use super::properties_text::PropertiesText;
use corelog_security::jaas::SCRAM_MODULE;
use corelog_security::scram::Mechanism;
use std::path::PathBuf;

/// The first user, who is a super user.
pub const ADMIN: &str = "admin";
pub const MECHANISM: Mechanism = Mechanism::Sha512;
pub const JAAS_KEY: &str = "sasl.jaas.config";
pub const LIBRDKAFKA_PASSWORD_KEY: &str = "sasl.password";
const NAME_BYTES_MAX: usize = 64;

/// The certificates that clients trust.
pub struct ClientTrust {
    pub pem: String,
    /// The absolute path of a file with the same text.
    pub file: PathBuf,
}

/// A name and a password that need no escaping in any file or command.
pub struct User<'a> {
    pub name: &'a str,
    pub password: &'a str,
}

pub fn check_user_name(name: &str) -> Result<(), String> {
    if [ADMIN, "ANONYMOUS"].contains(&name) {
        return Err(format!("The user name {name} is taken"));
    }
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c));
    if is_valid {
        return Ok(());
    }
    Err(format!(
        "Invalid user name {name:?}: it begins with a letter or digit, and has up to {NAME_BYTES_MAX} letters, digits \
         and ._-@"
    ))
}

/// The trusted certificates are inline, so the file works wherever it is copied. Without any, the system's count.
pub fn java(cluster: &Cluster, user: &User, trust: Option<&ClientTrust>) -> String {
    let mut text = PropertiesText::default();
    text.comment("For Java's clients, and for --command-config of corelog's and Kafka's tools.");
    text.set("bootstrap.servers", cluster.bootstrap_servers());
    if cluster.is_secured() {
        text.set("security.protocol", "SASL_SSL");
        text.set("sasl.mechanism", MECHANISM.name());
        text.set(JAAS_KEY, jaas(user));
    }
    if let Some(trust) = trust {
        text.set("ssl.truststore.type", "PEM");
        text.set("ssl.truststore.certificates", &trust.pem);
    }
    text.to_string()
}

pub fn jaas(User { name, password }: &User) -> String {
    format!("{SCRAM_MODULE} required username=\"{name}\" password=\"{password}\";")
}

/// kcat's files have no escapes.
pub fn librdkafka(cluster: &Cluster, User { name, password }: &User, trust: Option<&ClientTrust>) -> String {
    let mut text = format!("# For kcat -F, and for librdkafka.\nbootstrap.servers={}\n", cluster.bootstrap_servers());
    if cluster.is_secured() {
        let mechanism = MECHANISM.name();
        text += &format!(
            "security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\nsasl.username={name}\nsasl.password={password}\n"
        );
        // librdkafka checks no host name by default before 2.0.
        text += "ssl.endpoint.identification.algorithm=https\n";
    }
    text + &trust.map(|trust| format!("ssl.ca.location={}\n", trust.file.display())).unwrap_or_default()
}

/// For `kafka-configs --add-config-file`, which keeps the password off the command line.
pub fn credential(user: &User) -> String {
    format!("{}=password={}\n", MECHANISM.name(), user.password)
}
