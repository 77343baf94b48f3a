//! Stores that openssl and keytool wrote, and real clients, are in tests/scenarios/test_tls.py.

use super::principal_rules::PrincipalRules;
use super::*;
use crate::config::SecuritySettings;
use rand::{Rng, SeedableRng, rngs::StdRng};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, SigningKey};
use rustls::{ClientConnection, Connection};

type Pairs = Vec<(&'static str, String)>;

struct Identity {
    params: CertificateParams,
    key: KeyPair,
    /// Its own certificate first.
    chain: Vec<Vec<u8>>,
}

impl Identity {
    fn new(name: &str, issuer: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let own = match issuer {
            Some(issuer) => params.signed_by(&key, &Issuer::from_params(&issuer.params, &issuer.key)),
            None => params.self_signed(&key),
        };
        let mut chain = vec![own.unwrap().der().to_vec()];
        chain.extend(issuer.iter().flat_map(|issuer| issuer.chain.clone()));
        Self { params, key, chain }
    }

    fn authority(name: &str, issuer: Option<&Self>) -> Self {
        Self::new(name, issuer, |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained))
    }

    /// The same without version and extensions.
    fn into_version_1(mut self, issuer: &Self) -> Self {
        let parts = der::children(&self.chain[0]).unwrap();
        let fields: Vec<_> = der::children(parts[0].encoded).unwrap()[1..7].iter().map(|field| field.encoded).collect();
        let signed = der::encode(der::SEQUENCE, &fields);
        let signature = der::encode(0x03, &[&[0], &issuer.key.sign(&signed).unwrap()]);
        self.chain[0] = der::encode(der::SEQUENCE, &[&signed, parts[1].encoded, &signature]);
        self
    }

    fn presents(&self) -> Pairs {
        let chain = self.chain.iter().map(|one| as_pem(one)).collect();
        vec![("ssl.keystore.key", self.key.serialize_pem()), ("ssl.keystore.certificate.chain", chain)]
    }

    fn is_trusted(&self) -> Pairs {
        vec![("ssl.truststore.certificates", as_pem(&self.chain[0]))]
    }
}

fn as_pem(encoded: &[u8]) -> String {
    use base64::prelude::*;
    format!("-----BEGIN CERTIFICATE----- {} -----END CERTIFICATE-----", BASE64_STANDARD.encode(encoded))
}

fn set(key: &'static str, value: &str) -> Pairs {
    vec![(key, value.to_owned())]
}

/// The principal that the server sees.
fn handshake(server: &[Pairs], client: &[Pairs], host: &'static str) -> Result<String, String> {
    let tls = ServerTls::load(&SecuritySettings::of_properties(server.concat()))?;
    let client = client_config(&SecuritySettings::of_properties(client.concat()))?;
    let client = ClientConnection::new(client, host.try_into().unwrap()).unwrap();
    let mut sides = [Connection::from(client), tls.session().unwrap().into()];
    for from in [0, 1, 0, 1] {
        let mut sent = Vec::new();
        while sides[from].write_tls(&mut sent).unwrap() > 0 {}
        let mut sent = &sent[..];
        while !sent.is_empty() {
            sides[1 - from].read_tls(&mut sent).unwrap();
            sides[1 - from].process_new_packets().map_err(|e| e.to_string())?;
        }
    }
    let Connection::Server(session) = &sides[1] else { unreachable!() };
    assert!(!session.is_handshaking());
    tls.principal(session).map(|principal| principal.name().to_owned())
}

#[test]
fn a_client_certificate_counts_only_with_a_valid_path_to_the_trust_store() {
    let ca = Identity::authority("ca", None);
    let broker = Identity::new("localhost", Some(&ca), |_| {});
    let expired = |params: &mut CertificateParams| params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let last = |params: &mut CertificateParams| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let last_authority = Identity::new("last", Some(&ca), last);
    let deep = (0..6).fold(Identity::authority("a", Some(&ca)), |up, n| Identity::authority(&n.to_string(), Some(&up)));
    let issuers = [
        ("the root", &ca, true),
        ("an intermediate", &last_authority, true),
        ("another key with the root's name", &Identity::authority("ca", None), false),
        ("no authority", &broker, false),
        ("no authority, of version 1", &Identity::new("old", Some(&ca), |_| {}).into_version_1(&ca), false),
        ("beyond the path length", &Identity::authority("below", Some(&last_authority)), false),
        (
            "an expired intermediate",
            &Identity::new("gone", Some(&ca), |params| _ = (last(params), expired(params))),
            false,
        ),
        ("seven intermediates", &deep, false),
    ];
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let server = [broker.presents(), ca.is_trusted(), set("ssl.client.auth", "required")];
        let connect = |client: &Identity| {
            handshake(
                &server,
                &[client.presents(), ca.is_trusted(), set("ssl.enabled.protocols", protocol)],
                "localhost",
            )
        };
        for (what, issuer, is_trusted) in issuers {
            let (client, wanted) = (Identity::new("ada", Some(issuer), |_| {}), is_trusted.then_some("CN=ada"));
            assert_eq!(connect(&client).ok().as_deref(), wanted, "{protocol}, {what}");
            assert_eq!(
                connect(&client.into_version_1(issuer)).ok().as_deref(),
                wanted,
                "{protocol}, version 1, {what}"
            );
        }
        assert!(
            connect(&Identity::new("ada", Some(&ca), expired).into_version_1(&ca)).unwrap_err().contains("Expired")
        );
        assert_eq!(connect(&ca).unwrap(), "CN=ca", "it is in the trust store itself");
    }
}

#[test]
fn a_server_is_known_by_its_listed_names_and_else_by_its_common_name() {
    let ca = Identity::authority("ca", None);
    let listed = Identity::new("common.example", Some(&ca), |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("listed.example".try_into().unwrap())];
    });
    let wildcard = Identity::new("*.kafka.example", Some(&ca), |_| {}).into_version_1(&ca);
    let unchecked = [ca.is_trusted(), set("ssl.endpoint.identification.algorithm", "")];
    for (server, host, is_known) in [
        (&listed, "listed.example", true),
        (&listed, "common.example", false),
        (&wildcard, "one.KAFKA.example", true),
        (&wildcard, "one.two.kafka.example", false),
        (&wildcard, "kafka.example", false),
        (&Identity::new("127.0.0.1", Some(&ca), |_| {}), "127.0.0.1", false),
    ] {
        assert_eq!(handshake(&[server.presents()], &[ca.is_trusted()], host).is_ok(), is_known, "{host}");
        assert_eq!(handshake(&[server.presents()], &unchecked, host).unwrap(), "ANONYMOUS");
    }
    assert!(handshake(&[Identity::new("stranger", None, |_| {}).presents()], &unchecked, "stranger").is_err());
}

#[test]
fn the_first_matching_rule_names_the_user() {
    const SUBJECT: &str = "CN=Ada,OU=R/D,O=Caf\u{e9}";
    for (rules, name) in [
        ("DEFAULT", Some(SUBJECT)),
        (" RULE:^CN=(.*?),OU=x$/$1/ , RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/L,DEFAULT", Some("ada@r/d")),
        (r"RULE:^CN=(?<cn>\w{1,9}),OU=R\/D.*/${cn}_$12\/$7/U", Some("ADA_ADA2/$7")),
        (r"RULE:(?=CN=Ada).*O=(.*)/$1/", Some("Caf\u{e9}")),
        // Java replaces the empty match at the end too.
        ("RULE:.*/x/", Some("xx")),
        (r"RULE:.*O=(\w+)/$1/", None),
        ("RULE:CN=Ada/part/", None),
        (r"RULE:^CN=(.*)\Q,OU=R\E.*$/$1/", Some("Ada")),
        (r"RULE:.*O=(\p{Alpha}+)/$1/", None),
        ("RULE:(?i).*O=CAF\u{c9}/x/", None),
    ] {
        assert_eq!(PrincipalRules::parse(rules).unwrap().name(SUBJECT).ok().as_deref(), name, "{rules}");
    }
    for wrong in ["default", "RULE:a/b", "RULE:a/b/LU", "RULE:(/b/", r"RULE:\Ga/b/", "RULE:(?!(a)).*/$1/", "DEFAULT/L"]
    {
        assert!(PrincipalRules::parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_certificate_expires_soon_in_its_last_month_or_its_last_quarter() {
    const DAY: i64 = 86_400;
    for (life, now, warning) in [
        (365, 334, None),
        (365, 335, Some("expires in 30 days")),
        (4, 2, None),
        (4, 3, Some("expires in 1440 minutes")),
        (4, 5, Some("has expired")),
        (4, -1, Some("is not valid yet")),
    ] {
        let (subject, alternative_names) = ("CN=a".into(), Default::default());
        let info = CertificateInfo { subject, alternative_names, not_before: 0, not_after: life * DAY };
        assert_eq!(info.validity_warning(now * DAY), warning.map(|text| format!("the certificate \"CN=a\" {text}")));
    }
}

#[test]
fn damaged_input_is_refused_or_read_without_a_panic() {
    let seed = std::env::var("SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let ca = Identity::authority("ca", None);
    let own = &ca.chain[0];
    let head = b"\0\0\0\x02\0\0\0\x01\0\0\0\x02\0\x01a12345678\0\x05X.509";
    let jks = [jks::MAGIC, head, &(own.len() as u32).to_be_bytes(), own, &[0; 20]].concat();
    assert_eq!(*stores::parse(&jks, None, None).unwrap().trusted[0], own[..]);
    let pem = (ca.key.serialize_pem() + &as_pem(own)).into_bytes();
    let samples = [own.clone(), jks, pem, br"RULE:CN=(?<a>.),\/?/$1${a}\$/L,DEFAULT".to_vec()];
    for sample in samples.iter().cycle().take(2000) {
        let mut bytes = sample.clone();
        for _ in 0..random.random_range(1..4) {
            let reach = if random.random() { 32 } else { sample.len() };
            bytes[random.random_range(0..reach)] = random.random();
        }
        bytes.truncate(random.random_range(0..4 * sample.len()));
        let _ = CertificateInfo::of(&bytes);
        let _ = stores::parse(&bytes, None, Some("secret"));
        let _ = PrincipalRules::parse(&String::from_utf8_lossy(&bytes)).map(|rules| rules.name("CN=\u{e9},"));
    }
}
