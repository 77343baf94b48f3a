use super::volumes::move_metadata_log;
use super::*;
use serde_json::{Value, json};

fn map(text: &str) -> Map {
    properties::parse(text.as_bytes()).unwrap()
}

#[test]
fn only_own_keys_are_added_and_the_user_overrides_them() {
    let added = defaults(&map("listeners=A://0.0.0.0:9091\ncorelog.dns.cache.ms=0"), true, true);
    assert!(added.iter().all(|(key, _)| key.starts_with("corelog.") && *key != "corelog.dns.cache.ms"));
    let metrics = ("corelog.admin.listener", ":9404".to_owned());
    assert!(added.contains(&metrics) && added.contains(&("corelog.admin.names.public", "true".to_owned())));
    assert!(defaults(&map(&format!("{METRICS_REPORTER}=true")), false, false).contains(&metrics));
    assert_eq!(defaults(&Map::new(), false, false).len(), DEFAULTS.len());
}

#[test]
fn log4j_levels_become_those_of_the_nearest_loggers() {
    let found = LogLevels::of(&map("rootLogger = warn, console\nproperty.wanted=DEBUG\n\
        logger.a.name=kafka\nlogger.a.level=${wanted}\nlogger.b.name=org.apache.kafka\nlogger.b.level=INFO\n\
        logger.c.name=kafka.request.logger\nlogger.c.level=OFF\nlogger.d.name=org.eclipse\nlogger.d.level=INFO\n\
        logger.e.name=corelog.raft\nlogger.e.level=LOUD\nappender.x.layout.type=JsonTemplateLayout"));
    let expected = [("corelog", "DEBUG"), ("corelog.request", "FATAL"), ("root", "WARN")];
    assert_eq!(found.levels, expected.map(|(logger, level)| (logger.to_owned(), level)).into());
    assert!(found.is_json && found.warning().unwrap().contains("org.eclipse=INFO, corelog.raft=LOUD."));
}

const OLD_LOG: &str = "a/log/__cluster_metadata-0";
const NEW_LOG: &str = "b/log/__cluster_metadata-0";
const ORIGINAL: &str = "a/corelog-metadata-moved";

/// Starts a node whose metadata belongs on volume `b`. Takes and returns each folder with the content of its segment.
fn after_a_start(before: &[(&str, &str)]) -> Vec<(String, String)> {
    let root = tempfile::tempdir().unwrap();
    let dirs = ["a/log", "b/log"].map(|dir| root.path().join(dir));
    dirs.iter().for_each(|dir| std::fs::create_dir_all(dir).unwrap());
    for (dir, content) in before {
        std::fs::create_dir(root.path().join(dir)).unwrap();
        std::fs::write(root.path().join(dir).join("0.log"), content).unwrap();
    }
    move_metadata_log(&dirs, &dirs[1]).unwrap();
    let folders =
        ["a", "a/log", "b", "b/log"].into_iter().flat_map(|dir| std::fs::read_dir(root.path().join(dir)).unwrap());
    let with_content = |folder: std::path::PathBuf| {
        let content = std::fs::read_to_string(folder.join("0.log")).ok()?;
        Some((folder.strip_prefix(root.path()).unwrap().display().to_string(), content))
    };
    folders.filter_map(|entry| with_content(entry.unwrap().path())).collect()
}

#[test]
fn a_move_of_the_metadata_log_is_completed_from_every_step() {
    let (copy, deleted) = ("b/corelog-metadata-copy", "a/corelog-metadata-copy");
    let steps: [&[_]; 9] = [
        &[(OLD_LOG, "whole")],
        &[(OLD_LOG, "whole"), (copy, "torn")],
        &[(ORIGINAL, "whole"), (copy, "whole")],
        &[(ORIGINAL, "whole"), (NEW_LOG, "whole")],
        &[(deleted, "torn"), (NEW_LOG, "whole")],
        &[(NEW_LOG, "whole")],
        // The new volume was damaged or lost, or the user went back to the old one.
        &[(ORIGINAL, "whole"), (copy, "wrong")],
        &[(ORIGINAL, "whole")],
        &[("b/corelog-metadata-moved", "whole"), (deleted, "whole")],
    ];
    for step in steps {
        assert_eq!(after_a_start(step), [(NEW_LOG.to_owned(), "whole".to_owned())], "{step:?}");
    }
}

#[test]
fn an_original_that_differs_from_the_log_in_use_is_kept_and_never_moved() {
    for in_use in ["", "other"] {
        let found = after_a_start(&[(ORIGINAL, "whole"), (NEW_LOG, in_use)]);
        let [(kept, content), log] = &found[..] else { panic!("{found:?}") };
        assert!(kept.starts_with("a/corelog-metadata-kept-") && content == "whole", "{found:?}");
        assert_eq!(*log, (NEW_LOG.to_owned(), in_use.to_owned()));
        assert_eq!(after_a_start(&[(kept, "whole")]), found[..1]);
    }
}

fn kafka(mut spec: Value) -> Value {
    let scram = json!({"name": "tls", "port": 9093, "tls": true, "authentication": {"type": "scram-sha-512"}});
    spec.as_object_mut().unwrap().entry("listeners").or_insert(json!([scram]));
    json!({"apiVersion": "kafka.strimzi.io/v1", "kind": "Kafka", "metadata": {"name": "c"}, "spec": {"kafka": spec}})
}

fn oauth_listener(options: &str) -> Value {
    let config = json!({
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "oauthbearer.sasl.server.callback.handler.class": "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        "oauthbearer.sasl.jaas.config": format!(
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
             oauth.valid.issuer.uri=\"i\" oauth.jwks.endpoint.uri=\"${{strimzienv:URL}}\" {options};"
        ),
    });
    json!({"name": "o", "port": 9094, "tls": true, "authentication": {"type": "custom", "sasl": true, "listenerConfig": config}})
}

fn assert_problems(input: &Value, expected: &[&str]) {
    let problems = check(input.to_string().as_bytes()).unwrap().problems;
    for part in expected {
        assert_eq!(problems.iter().filter(|it| it.contains(part)).count(), 1, "{part}: {problems:#?}");
    }
    assert_eq!(problems.len(), expected.len(), "{problems:#?}");
}

#[test]
fn an_ordinary_cluster_has_no_findings() {
    let config = json!({
        "min.insync.replicas": 2,
        "num.partitions": "${strimzienv:N}",
        "principal.builder.class": "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder",
    });
    let spec = json!({"config": config, "authorization": {"type": "simple"}, "metadataVersion": "4.2-IV1"});
    for input in [kafka(spec), kafka(json!({"listeners": [oauth_listener("")]}))] {
        let findings = check(input.to_string().as_bytes()).unwrap();
        assert!(findings.problems.is_empty() && findings.notes.is_empty(), "{findings:?}");
    }
}

#[test]
fn a_listener_with_a_service_for_each_broker_is_noted_unless_it_has_both_settings() {
    let cases =
        [("internal", 15, false, 0), ("nodeport", 15, true, 1), ("nodeport", 65, false, 1), ("nodeport", 65, true, 0)];
    for (kind, delay, lists_unready, count) in cases {
        let configuration = json!({"publishNotReadyAddresses": lists_unready});
        let listener = json!({"name": "a", "port": 9094, "type": kind, "configuration": configuration});
        let input = kafka(json!({"listeners": [listener], "readinessProbe": {"initialDelaySeconds": delay}}));
        let notes = check(input.to_string().as_bytes()).unwrap().notes;
        assert_eq!(notes.iter().filter(|note| note.contains("publishNotReadyAddresses")).count(), count, "{kind}");
    }
}

#[test]
fn a_class_behind_a_reference_and_a_long_delay_are_noted() {
    for (key, value) in [("principal.builder.class", "${strimzienv:BUILDER}"), ("corelog.dns.cache.ms", "300000")] {
        let notes = check(kafka(json!({"config": {key: value}})).to_string().as_bytes()).unwrap().notes;
        assert!(matches!(&notes[..], [note] if note.contains(key)), "{notes:?}");
    }
}

#[test]
fn every_obstacle_is_named_at_once() {
    let mut cluster = kafka(json!({
        "listeners": [oauth_listener("oauth.custom.claim.check=\"x\" oauth.enable.metrics=\"true\"")],
        "authorization": {"type": "custom", "authorizerClass": "a.KeycloakAuthorizer"},
        "quotas": {"type": "strimzi"},
        "jmxOptions": {},
        "metadataVersion": "9.9-IV0",
        "tieredStorage": {"type": "custom", "remoteStorageManager": {"className": "a.Store"}},
        "config": {
            "create.topic.policy.class.name": "a.Policy",
            "metric.reporters": "a.Reporter",
            "ssl.enabled.protocols": ["TLSv1.1"],
            "config.providers": "vault",
            "config.providers.vault.class": "a.Vault",
        },
    }));
    cluster["spec"]["cruiseControl"] = json!({});
    let template = json!({"kafkaContainer": {"env": [{"name": "OAUTH_GROUPS_CLAIM", "value": "$..g"}]}});
    let pool = json!({"kind": "KafkaNodePool", "metadata": {"labels": {"strimzi.io/cluster": "c"}}, "spec": {"template": template}});
    let expected = "oauth.custom.claim.check oauth.enable.metrics oauth.groups.claim a.KeycloakAuthorizer quotas.type \
        jmxOptions 9.9-IV0 storage.manager.class create.topic.policy a.Reporter a.Vault TLSv1.1 spec.cruiseControl";
    let list = json!({"kind": "List", "items": [cluster, pool, {"kind": "KafkaRebalance"}]});
    assert_problems(&list, &Vec::from_iter(expected.split(' ')));
}

#[test]
fn a_listeners_own_protocols_and_a_policy_by_reference_are_named() {
    let config = json!({"listener.name.c-9093.ssl.enabled.protocols": "TLSv1.1", "alter.config.policy.class.name": "${strimzienv:P}"});
    assert_problems(&kafka(json!({"config": config})), &["TLSv1.1", "alter.config.policy"]);
}

#[test]
fn only_a_replica_selector_of_ones_own_is_a_problem() {
    let with = |class| kafka(json!({"config": {"replica.selector.class": class}}));
    assert_problems(&with("a.Selector"), &["a.Selector"]);
    assert_problems(&with("org.apache.kafka.common.replica.RackAwareReplicaSelector"), &[]);
}

#[test]
fn a_listeners_store_type_and_mapping_rules_are_checked_without_its_stores() {
    let config = json!({
        "ssl.client.auth": "required",
        "ssl.truststore.location": "/mnt/only-in-the-pod",
        "ssl.truststore.type": "BCFKS",
        "ssl.principal.mapping.rules": "RULE:(/x/",
    });
    let listener =
        json!({"name": "m", "port": 9094, "tls": true, "authentication": {"type": "custom", "listenerConfig": config}});
    assert_problems(&kafka(json!({"listeners": [listener]})), &["ssl.truststore.type", "ssl.principal.mapping.rules"]);
}

#[test]
fn a_risky_setting_is_a_problem_unless_a_reference_supplies_what_it_lacks() {
    let package = "org.apache.kafka.common.security.oauthbearer";
    let own = json!({
        "ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "oauthbearer.sasl.server.callback.handler.class": format!("{package}.OAuthBearerValidatorCallbackHandler"),
        "oauthbearer.sasl.jaas.config": format!("{package}.OAuthBearerLoginModule required;"),
        "sasl.oauthbearer.jwks.endpoint.url": "${strimzienv:URL}",
    });
    let authentication = json!({"type": "custom", "sasl": true, "listenerConfig": own});
    let listeners = json!([{"name": "o", "port": 9094, "tls": true, "authentication": authentication}]);
    assert_problems(&kafka(json!({"listeners": listeners})), &["without a trust store", "expected.issuer"]);
    let config =
        json!({"ssl.truststore.location": "${strimzienv:CA}", "sasl.oauthbearer.expected.issuer": "${strimzienv:I}"});
    assert_problems(&kafka(json!({"listeners": listeners, "config": config})), &[]);

    let mqtt = |url| kafka(json!({"config": {"corelog.mqtt.listener": url}}));
    assert_problems(&mqtt(":1883"), &["passwords of the TLS listener TLS-9093"]);
    assert_problems(&mqtt("mqtts://:8883"), &[]);
}

#[test]
fn a_java_agent_is_found_in_each_variable_of_the_jvm() {
    for name in ["KAFKA_OPTS", "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"] {
        let template = json!({"kafkaContainer": {"env": [{"name": name, "value": "-javaagent:/a.jar"}]}});
        assert_problems(&kafka(json!({"template": template})), &[name]);
    }
}

#[test]
fn other_input_is_an_error_and_not_a_pass() {
    for input in
        ["", "{", "{}", r#"{"kind": "List", "items": []}"#, r#"{"kind": "Kafka"}"#, "kind: Kafka\nlisteners:\n"]
    {
        assert!(check(input.as_bytes()).is_err(), "{input}");
    }
}
