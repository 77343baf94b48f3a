//! A secured listener on the servers that the bench starts, the same on corelog and on Apache Kafka.

use crate::poll::wait_until;
use crate::socket::{self, Socket};
use corelog::protocol::ApiKey;
use corelog::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use corelog::protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use corelog::protocol::messages::create_acls_request::AclCreation;
use corelog::protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse, CreateAclsRequest, CreateAclsResponse,
};
use corelog::security::scram::Mechanism;
use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const SCRAM: &str = "SCRAM-SHA-512";
const ACLS_PER_REQUEST: usize = 5000;

/// How the load connects.
#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Security {
    /// Without encryption or login.
    #[default]
    Plaintext,
    /// TLS 1.3 with AES-256-GCM and an RSA key of 2048 bits.
    Tls,
    /// The same with SASL PLAIN, 100,000 ACLs, and quotas that are counted and never reached.
    Full,
    /// TLS with SASL SCRAM-SHA-512 and 1,000 ACLs.
    Scram,
}

impl Security {
    /// Whether clients log in, and need ACLs.
    pub fn has_login(self) -> bool {
        matches!(self, Self::Full | Self::Scram)
    }

    /// Makes a certificate in `dir` and returns the properties of servers whose listener SECURED is at `secured`.
    /// Connections there use the matching client properties from now on. Brokers log in to each other as `broker`.
    pub fn listen(self, dir: &Path, secured: &[SocketAddr]) -> io::Result<Vec<(Cow<'static, str>, String)>> {
        let pem = std::path::absolute(dir.join("server.pem"))?.display().to_string();
        let request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1";
        let made = Command::new("openssl").args(request.split(' ')).args(["-keyout", &pem, "-out", &pem]).output();
        let made = made.map_err(|e| io::Error::other(format!("openssl cannot be run: {e}")))?;
        if !made.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&made.stderr).into_owned()));
        }
        let protocol = if self.has_login() { "SASL_SSL" } else { "SSL" };
        let (mechanism, module) = if self == Self::Scram { (SCRAM, SCRAM_MODULE) } else { ("PLAIN", PLAIN_MODULE) };
        let users = if self == Self::Scram { "" } else { r#" user_bench="bench" user_broker="broker""# };
        let [client_jaas, broker_jaas] =
            ["bench", "broker"].map(|user| format!(r#"{module} required username="{user}" password="{user}"{users};"#));
        let client = [
            ("security.protocol", protocol),
            ("ssl.truststore.location", &pem),
            ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384"),
            ("sasl.mechanism", mechanism),
            ("sasl.jaas.config", &client_jaas),
        ];
        let client = client.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        secured.iter().try_for_each(|address| socket::secure(Some(*address), &client))?;
        let map = format!("CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURED:{protocol}");
        let jaas_key = format!("listener.name.secured.{}.sasl.jaas.config", mechanism.to_lowercase());
        let mut server = vec![
            ("listener.security.protocol.map", &*map),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &pem),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &pem),
        ];
        if self.has_login() {
            server.extend([
                ("sasl.enabled.mechanisms", mechanism),
                ("sasl.mechanism.inter.broker.protocol", mechanism),
                (&jaas_key, &broker_jaas),
                ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                ("super.users", "User:ANONYMOUS;User:broker"),
            ]);
        }
        Ok(server.into_iter().map(|(key, value)| (key.to_owned().into(), value.to_owned())).collect())
    }

    /// Goes through a plaintext listener, and returns when the listeners at `secured` accept the login.
    pub fn create_users_and_acls(self, plain: SocketAddr, secured: &[SocketAddr]) -> io::Result<()> {
        create_acls_and_quotas(plain, self)?;
        if self == Self::Scram {
            create_scram_users(plain)?;
        }
        wait_until("the login works", || Ok(secured.iter().all(|address| Socket::connect(*address).is_ok())))
    }
}

fn create_scram_users(plain: SocketAddr) -> io::Result<()> {
    const ITERATIONS: i32 = 4096;
    let upsertion = |user: &str| ScramCredentialUpsertion {
        name: user.into(),
        mechanism: Mechanism::Sha512.id(),
        iterations: ITERATIONS,
        salt: b"salt".to_vec().into(),
        salted_password: Mechanism::Sha512.salted(user.as_bytes(), b"salt", ITERATIONS).into(),
    };
    let request = AlterUserScramCredentialsRequest {
        upsertions: ["bench", "broker"].map(upsertion).into(),
        deletions: Vec::new(),
    };
    let reply: AlterUserScramCredentialsResponse =
        Socket::connect(plain)?.ask(ApiKey::AlterUserScramCredentials, 0, &request)?;
    match reply.results.iter().find(|result| result.error_code != 0) {
        Some(refused) => {
            Err(io::Error::other(format!("creating a SCRAM user failed with error {}", refused.error_code)))
        }
        None => Ok(()),
    }
}

fn create_acls_and_quotas(plain: SocketAddr, security: Security) -> io::Result<()> {
    const TOPIC: i8 = 2;
    const GROUP: i8 = 3;
    const TRANSACTIONAL_ID: i8 = 5;
    const LITERAL: i8 = 3;
    const PREFIXED: i8 = 4;
    const ALL_OPERATIONS: i8 = 2;
    const ALLOW: i8 = 3;
    let allow = |user: &str, resource_type, resource_pattern_type, name: &str| AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type,
        principal: format!("User:{user}").as_str().into(),
        host: "*".into(),
        operation: ALL_OPERATIONS,
        permission_type: ALLOW,
    };
    let own = [(TOPIC, PREFIXED, "bench-"), (GROUP, LITERAL, "*"), (TRANSACTIONAL_ID, LITERAL, "*")];
    let mut acls = Vec::from(own.map(|(kind, pattern, name)| allow("bench", kind, pattern, name)));
    let other =
        |n: usize| allow(&format!("user-{}", n % 1000), TOPIC, [LITERAL, PREFIXED][n % 2], &format!("team-{n}"));
    // A lookup has to pass over these.
    acls.extend((0..if security == Security::Full { 100_000 } else { 1000 }).map(other));
    let (mut socket, mut errors) = (Socket::connect(plain)?, Vec::new());
    let op = |key: &str| OpData { key: key.into(), value: 1e11, remove: false };
    let entry = EntryData {
        entity: vec![EntityData { entity_type: "user".into(), entity_name: Some("bench".into()) }],
        ops: ["producer_byte_rate", "consumer_byte_rate", "request_percentage"].map(op).into(),
    };
    let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: security != Security::Full };
    let reply: AlterClientQuotasResponse = socket.ask(ApiKey::AlterClientQuotas, 0, &request)?;
    errors.extend(reply.entries.iter().map(|entry| entry.error_code));
    for some in acls.chunks(ACLS_PER_REQUEST) {
        let reply: CreateAclsResponse =
            socket.ask(ApiKey::CreateAcls, 1, &CreateAclsRequest { creations: some.into() })?;
        errors.extend(reply.results.iter().map(|result| result.error_code));
    }
    match errors.into_iter().find(|code| *code != 0) {
        Some(code) => Err(io::Error::other(format!("creating ACLs and quotas failed with error {code}"))),
        None => Ok(()),
    }
}
