use crate::{Config, STANDARD_AUTHORIZER};

/// Properties are separated by spaces. `$` stands for the standard authorizer.
fn config(properties: &str) -> Result<Config, String> {
    let properties = properties.replace('$', STANDARD_AUTHORIZER);
    let pairs: Vec<_> = properties.split_whitespace().filter_map(|pair| pair.split_once('=')).collect();
    Config::from_overrides(&pairs).map_err(|error| error.to_string())
}

const OPEN: &str = "listeners=PLAINTEXT://a:1";
const SECURED: &str = "listeners=EXTERNAL://a:1,SASL_SSL://a:2,INTERNAL://a:3 inter.broker.listener.name=INTERNAL \
    listener.security.protocol.map=EXTERNAL:SSL,SASL_SSL:SASL_SSL,INTERNAL:PLAINTEXT";

#[test]
fn a_key_whose_protection_would_be_lost_refuses_the_start_and_says_what_to_write() {
    const EXTERNAL: &str = "rename it to listener.name.external.ssl.client.auth";
    for (node, property, advice) in [
        (OPEN, "authorizer.class=$", "rename it to authorizer.class.name"),
        (OPEN, "authoriser.class.name=com.example.Acls", "rename it to authorizer.class.name"),
        (OPEN, "KAFKA_CFG_AUTHORIZER_CLASS_NAME=$", "rename it to authorizer.class.name"),
        (OPEN, "listener.name.plaintext.authorizer.class.name=$", "rename it to authorizer.class.name"),
        ("", "listener=SASL_SSL://:9093", "rename it to listeners"),
        (OPEN, "listeners.security.protocol.map=PLAINTEXT:SSL", "rename it to listener.security.protocol.map"),
        (OPEN, "create.topics.policy.class.name=com.example.P", "rename it to create.topic.policy.class.name"),
        (OPEN, "corelog.admin.tokn=s", "rename it to corelog.admin.token"),
        (OPEN, "security.inter.broker.protocol=SASL_SSL", "every listener is PLAINTEXT"),
        (OPEN, "listener.name.plaintext.ssl.client.auth=required", "PLAINTEXT:SSL"),
        (OPEN, "listener.name.plaintext.security.protocol=SASL_SSL", "PLAINTEXT:SASL_SSL"),
        (OPEN, "redpanda.enable_sasl=true", "SASL_SSL"),
        (OPEN, "kafka_enable_authorization=true", "authorizer.class.name"),
        (OPEN, "ssl.enabled=TRUE", "SSL"),
        (OPEN, "log.encryption.enable=true", "does not encrypt"),
        (SECURED, "enable.fips=true", "FIPS"),
        (SECURED, "ssl.crl.location=/crl.pem", "revoked"),
        (SECURED, "ssl.client.authentication=required", "rename it to ssl.client.auth"),
        (SECURED, "ssl.clientauth=required", "rename it to ssl.client.auth"),
        (SECURED, "ssl.trustore.location=/ca.pem", "rename it to ssl.truststore.location"),
        (SECURED, "ssl.enabled.protocol=TLSv1.3", "rename it to ssl.enabled.protocols"),
        (SECURED, "sasl.oauthbearer.expected.audiences=kafka", "rename it to sasl.oauthbearer.expected.audience"),
        (SECURED, "listener.name.EXTERNAL.ssl.client.auth=required", EXTERNAL),
        (SECURED, "listener.name.extrnal.ssl.client.auth=required", EXTERNAL),
        (SECURED, "listener.name.external.ssl.client.auht=required", EXTERNAL),
        (SECURED, "listener.name.external.plain.ssl.client.auth=required", EXTERNAL),
        (SECURED, "listener.name.sasl.ssl.ssl.client.auth=required", "listener.name.sasl_ssl.ssl.client.auth"),
        (
            SECURED,
            "listener.name.sasl_ssl.OAUTHBEARER.sasl.oauthbearer.expected.issuer=i",
            "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.expected.issuer",
        ),
    ] {
        let error = config(&format!("{node} {property}")).err().unwrap_or_else(|| panic!("{property} is accepted"));
        let key = property.split('=').next().unwrap();
        assert!(error.starts_with(key) && error.contains(advice), "{property}: {error}");
    }
}

#[test]
fn a_key_that_takes_no_protection_away_is_accepted() {
    for (node, properties) in [
        (OPEN, "authorizer.class=$ authorizer.class.name=$"),
        (OPEN, "authorizer.class= ssl.enabled=false enable.fips=false"),
        (OPEN, "ssl.client.authentication=required ssl.crl.location=/crl.pem"),
        (OPEN, "listener=SSL://:1 super.user=User:a num.partition=3"),
        ("", "listener=PLAINTEXT://:1 listeners.security.protocol.map=SSL:SSL,A:PLAINTEXT"),
        (OPEN, "zookeeper.set.acl=true zookeeper.ssl.client.enable=true zookeeper.sasl.enabled=true"),
        (OPEN, "confluent.metrics.reporter.security.protocol=SSL confluent.support.metrics.enable=true"),
        (OPEN, "confluent.security.event.logger.enable=true ldap.java.naming.provider.url=ldap://a"),
        (OPEN, "security.protocol=SASL_SSL sasl.mechanism=PLAIN"),
        (OPEN, "listener.name.plaintext.plain.sasl.jaas.config=x listener.name.other.ssl.client.auth=required"),
        (OPEN, "corelog.takeover.unguarded.loopback=true listeners=PLAINTEXT://localhost:1 authorizer.class=$"),
        (SECURED, "ssl.enabled=true enable.sasl=true ssl.client.authentication=none ssl.enabled.protocol=TLSv1.2"),
        (SECURED, "ssl.client.auth=required listener.name.EXTERNAL.ssl.client.auth=required"),
        (SECURED, "ssl.truststore.filename=a ssl.truststore.credentials=b ssl.keystore.credentials=c"),
        (SECURED, "listener.name.sasl.ssl.plain.sasl.jaas.config=x"),
    ] {
        assert_eq!(config(&format!("{node} {properties}")).err(), None, "{properties}");
    }
}

#[test]
fn a_key_store_that_only_a_service_uses_is_no_warning() {
    for service in ["corelog.mqtt.listener=mqtts://a:2", "corelog.admin.ssl.enable=true"] {
        let warnings = config(&format!("{OPEN} ssl.keystore.location=/a {service}")).unwrap().warnings;
        assert!(warnings.is_empty(), "{service}: {warnings:?}");
    }
}

#[test]
fn a_key_that_kafka_ignores_too_is_a_warning() {
    for (node, property, warning) in [
        (OPEN, "ssl.client.auth=required", "ssl.client.auth has no effect: no listener is SSL"),
        (OPEN, "ssl.keystore.location=/a", "ssl.keystore.location has no effect"),
        (OPEN, "sasl.enabled.mechanisms=PLAIN", "sasl.enabled.mechanisms has no effect: no listener is SASL"),
        (
            "listeners=SASL_SSL://a:1 inter.broker.listener.name=SASL_SSL",
            "ssl.client.auth=required",
            "set listener.name.sasl_ssl.ssl.client.auth",
        ),
        (SECURED, "listener.name.ssl.ssl.client.auth=required", ": listener.name.ssl.ssl.client.auth"),
        (SECURED, "listener.name.internal.plain.sasl.jaas.config=x", ": listener.name.internal.plain"),
        (SECURED, "listener.name.sasl_ssl.scram.sasl.jaas.config=x", ": listener.name.sasl_ssl.scram."),
    ] {
        let warnings = config(&format!("{node} {property}")).unwrap().warnings;
        assert!(warnings.len() == 1 && warnings[0].contains(warning), "{property}: {warnings:?}");
    }
}

#[test]
fn keys_that_some_listener_of_the_node_reads_are_no_warning() {
    for properties in [
        "listeners=SASL_SSL://a:1,CONTROLLER://a:2 inter.broker.listener.name=SASL_SSL corelog.standalone=false \
         listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT sasl.enabled.mechanisms=PLAIN \
         listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=x listener.name.sasl_ssl.ssl.client.auth=required",
        "process.roles=broker node.id=2 controller.quorum.voters=1@a:2 listeners=PLAINTEXT://a:1 \
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL sasl.enabled.mechanisms=PLAIN \
         listener.name.controller.plain.sasl.jaas.config=x ssl.keystore.location=/a",
        "ssl.client.auth=none",
    ] {
        assert_eq!(config(properties).unwrap().warnings, [""; 0], "{properties}");
    }
}
