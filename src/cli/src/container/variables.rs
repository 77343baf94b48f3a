//! The variables of Apache's, Confluent's and wurstmeister's images, as configuration keys. Pure.

use std::collections::BTreeMap;
use std::path::Path;

type Map = BTreeMap<String, String>;

const SECRETS_DIR: &str = "/etc/kafka/secrets";
const DATA_DIR: &str = "/var/lib/kafka/data";
/// After `KAFKA_`: read elsewhere, or set by an image for its own use.
const NOT_KEYS: [&str; 5] = ["OPTS", "CLUSTER_ID", "CREATE_TOPICS", "HOME", "VERSION"];
/// After `KAFKA_`: prefixes that only a JVM or Confluent Server understands.
const IGNORED: [&str; 8] = ["HEAP_", "JMX_", "JVM_", "GC_LOG_", "LOG4J_", "TOOLS_LOG4J_", "DEBUG", "CONFLUENT_"];

/// What the translation may ask of the machine.
pub struct Host<'a> {
    pub read: &'a dyn Fn(&Path) -> Result<Vec<u8>, String>,
    pub run: &'a dyn Fn(&str) -> Result<String, String>,
}

/// Adds the keys that `variables` set and returns warnings. Neither these nor errors contain values.
pub fn translate(variables: &Map, host: &Host<'_>, keys: &mut Map) -> Result<Vec<String>, String> {
    let variables = with_command_output(variables, host)?;
    let (mut warnings, mut ignored) = (Vec::new(), Vec::new());
    for (variable, value) in &variables {
        let Some(name) = variable.strip_prefix("KAFKA_") else { continue };
        let secret = || Path::new(SECRETS_DIR).join(value);
        let (key, value) = match name {
            "ZOOKEEPER_CONNECT" => {
                warnings.push(format!(
                    "{variable} is superfluous: corelog needs no ZooKeeper, so remove the variable and that container. \
                     Several nodes form a cluster only through KAFKA_CONTROLLER_QUORUM_VOTERS"
                ));
                continue;
            }
            "LOG4J_ROOT_LOGLEVEL" if !value.is_empty() && !variables.contains_key("KAFKA_CORELOG_LOGGING_LEVEL") => {
                ("corelog.logging.level".into(), value.clone())
            }
            "SSL_KEYSTORE_FILENAME" | "SSL_TRUSTSTORE_FILENAME" => {
                (key_of(name).replace("filename", "location"), secret().display().to_string())
            }
            "SSL_KEY_CREDENTIALS" | "SSL_KEYSTORE_CREDENTIALS" | "SSL_TRUSTSTORE_CREDENTIALS" => {
                let unreadable = || format!("{variable} must name a readable text file in {SECRETS_DIR}");
                let bytes = (host.read)(&secret()).map_err(|_| unreadable())?;
                let text = corelog_base::file_text::decode(&bytes).map_err(|_| unreadable())?;
                (key_of(name).replace("credentials", "password"), text.trim_end_matches(['\r', '\n']).to_owned())
            }
            _ if NOT_KEYS.iter().any(|other| name.starts_with(other)) || is_service_link(variable, &variables) => {
                continue;
            }
            _ if IGNORED.iter().any(|prefix| name.starts_with(prefix)) => {
                ignored.push(variable.as_str());
                continue;
            }
            _ => (key_of(name), value.clone()),
        };
        keys.insert(key, value);
    }
    if !ignored.is_empty() {
        warnings.push(format!("ignoring variables for a JVM or Confluent Server: {}", ignored.join(", ")));
    }
    Ok(warnings)
}

/// `_` is `.`, `__` is `_` and `___` is `-`.
fn key_of(name: &str) -> String {
    let words = name.split("___").map(|part| part.split("__").map(|word| word.replace('_', ".")).collect::<Vec<_>>());
    words.map(|words| words.join("_")).collect::<Vec<_>>().join("-").to_lowercase()
}

/// For a service named `kafka`, Kubernetes sets `KAFKA_PORT=tcp://...`, `KAFKA_PORT_*` and `KAFKA_SERVICE_*`.
fn is_service_link(variable: &str, variables: &Map) -> bool {
    let mut services = ["_PORT", "_SERVICE_"].into_iter().flat_map(|marker| variable.match_indices(marker));
    services.any(|(at, _)| variables.get(&format!("{}_PORT", &variable[..at])).is_some_and(|url| url.contains("://")))
}

/// Applies wurstmeister's `*_COMMAND` variables.
fn with_command_output(given: &Map, host: &Host<'_>) -> Result<Map, String> {
    let mut variables = given.clone();
    let has_listeners = given.contains_key("KAFKA_LISTENERS") || given.contains_key("KAFKA_ADVERTISED_LISTENERS");
    for (name, default_of) in [
        ("BROKER_ID_COMMAND", Some("KAFKA_BROKER_ID")),
        ("RACK_COMMAND", Some("KAFKA_BROKER_RACK")),
        ("HOSTNAME_COMMAND", (!has_listeners).then_some("KAFKA_ADVERTISED_HOST_NAME")),
        ("PORT_COMMAND", None),
    ] {
        let Some(command) = given.get(name).filter(|command| !command.is_empty()) else { continue };
        let output = (host.run)(command).map_err(|why| format!("{name}: {why}"))?;
        variables.values_mut().for_each(|value| *value = value.replace(&format!("_{{{name}}}"), &output));
        if let Some(variable) = default_of {
            variables.entry(variable.into()).or_insert(output);
        }
    }
    Ok(variables)
}

/// Adds what the images assume: the volume, and listeners on all addresses.
pub fn add_defaults(keys: &mut Map) {
    if !keys.contains_key("log.dir") {
        keys.entry("log.dirs".into()).or_insert(DATA_DIR.into());
    }
    if ["listeners", "port", "host.name"].iter().any(|key| keys.contains_key(*key)) {
        return;
    }
    if ["advertised.host.name", "advertised.port"].iter().any(|key| keys.contains_key(*key)) {
        keys.insert("listeners".into(), "PLAINTEXT://:9092".into());
        return;
    }
    let advertised = keys.entry("advertised.listeners".into()).or_insert("PLAINTEXT://localhost:9092".into());
    let without_host = |listener: &str| match (listener.split_once("://"), listener.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{name}://:{port}"),
        _ => listener.to_owned(),
    };
    let listeners = advertised.split(',').map(without_host).collect::<Vec<_>>().join(",");
    keys.insert("listeners".into(), listeners);
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    fn keys(line: &str) -> String {
        let variables = line.split(' ').filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.into(), v.into()));
        let host = Host { read: &|_| Ok("\u{feff}secret\r\n".into()), run: &|command| Ok(command.to_uppercase()) };
        let mut keys = Map::new();
        translate(&variables.collect(), &host, &mut keys).unwrap();
        keys.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn variables_become_keys() {
        for (variables, expected) in [
            ("KAFKA_A_B__C___D=x PATH=/bin KAFKA_OPTS=-Dx KAFKA_HEAP_OPTS=1 KAFKA_ZOOKEEPER_CONNECT=z", "a.b_c-d=x"),
            ("KAFKA_PORT=tcp://a:1 KAFKA_PORT_1_TCP_ADDR=a KAFKA_SERVICE_HOST=a", ""),
            ("KAFKA_PORT=1 KAFKA_SASL_KERBEROS_SERVICE_NAME=k", "port=1 sasl.kerberos.service.name=k"),
            ("KAFKA_SSL_KEYSTORE_FILENAME=a.jks", "ssl.keystore.location=/etc/kafka/secrets/a.jks"),
            ("KAFKA_SSL_KEY_CREDENTIALS=file", "ssl.key.password=secret"),
            ("HOSTNAME_COMMAND=h RACK_COMMAND=r", "advertised.host.name=H broker.rack=R"),
            ("HOSTNAME_COMMAND=h KAFKA_LISTENERS=A://_{HOSTNAME_COMMAND}:1", "listeners=A://H:1"),
        ] {
            assert_eq!(keys(variables), expected, "{variables}");
        }
    }

    #[test]
    fn any_key_can_be_written_as_a_variable() {
        let seed = rand::random();
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..1000 {
            let pieces = [("a", "A"), (".b", "_B"), ("_9", "__9"), ("-é", "___É"), (".port", "_PORT")];
            let (key, name): (String, String) = (0..6).map(|_| *pieces.choose(&mut random).unwrap()).unzip();
            assert_eq!(keys(&format!("KAFKA_X{name}=v")), format!("x{key}=v"), "seed {seed}");
        }
    }
}
