//! A secured listener on the servers that the bench starts, the same on corelog and on Apache Kafka.

use crate::socket::{self, Socket};
use corelog::protocol::ApiKey;
use corelog::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use corelog::protocol::messages::create_acls_request::AclCreation;
use corelog::protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, CreateAclsRequest, CreateAclsResponse,
};
use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
/// ACLs of other users and topics that a lookup has to pass over.
const OTHER_ACLS: usize = 100_000;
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
}

impl Security {
    /// Makes a certificate in `dir` and returns the properties of a server whose listener SECURED is at `secured`.
    /// Connections there use the matching client properties from now on.
    pub fn listen(self, dir: &Path, secured: SocketAddr) -> io::Result<Vec<(Cow<'static, str>, String)>> {
        let pem = std::path::absolute(dir.join("server.pem"))?.display().to_string();
        let request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1";
        let made = Command::new("openssl").args(request.split(' ')).args(["-keyout", &pem, "-out", &pem]).output();
        let made = made.map_err(|e| io::Error::other(format!("openssl cannot be run: {e}")))?;
        if !made.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&made.stderr).into_owned()));
        }
        let protocol = if self == Self::Full { "SASL_SSL" } else { "SSL" };
        let jaas = format!(r#"{PLAIN_MODULE} required username="bench" password="bench" user_bench="bench";"#);
        let client = [
            ("security.protocol", protocol),
            ("ssl.truststore.location", &pem),
            ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &jaas),
        ];
        socket::secure(Some(secured), &client.map(|(key, value)| (key.to_owned(), value.to_owned())).into())?;
        let map = format!("CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURED:{protocol}");
        let mut server = vec![
            ("listener.security.protocol.map", &*map),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &pem),
        ];
        if self == Self::Full {
            server.extend([
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("listener.name.secured.plain.sasl.jaas.config", &jaas),
                ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                ("super.users", "User:ANONYMOUS"),
            ]);
        }
        Ok(server.into_iter().map(|(key, value)| (key.into(), value.to_owned())).collect())
    }
}

/// Creates the ACLs and quotas of [`Security::Full`] over the server's plaintext listener.
pub fn create_acls_and_quotas(plain: SocketAddr) -> io::Result<()> {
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
    acls.extend((0..OTHER_ACLS).map(other));
    let (mut socket, mut errors) = (Socket::connect(plain)?, Vec::new());
    let op = |key: &str| OpData { key: key.into(), value: 1e11, remove: false };
    let entry = EntryData {
        entity: vec![EntityData { entity_type: "user".into(), entity_name: Some("bench".into()) }],
        ops: ["producer_byte_rate", "consumer_byte_rate", "request_percentage"].map(op).into(),
    };
    let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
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
