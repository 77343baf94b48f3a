//! `corelog.mqtt.*`: the MQTT listener (docs/build/MQTT.md).

use super::listeners::is_loopback;
use super::table::Table;
use super::{AdminListener, Listeners, Role, SecuritySettings, Settings};
use corelog_base::pattern::java::JavaRegex;
use corelog_base::topic::{is_internal, is_mqtt_state, validate_topic_name};
use ipnet::IpNet;
use std::net::IpAddr;
use std::time::Duration;

const PREFIX: &str = "corelog.mqtt.";
const LISTENER: &str = "corelog.mqtt.listener";
const ANONYMOUS: &str = "corelog.mqtt.allow.anonymous";
const SASL_LISTENER: &str = "corelog.mqtt.sasl.listener";
const TOPIC: &str = "corelog.mqtt.topic";
const RULES: &str = "corelog.mqtt.topic.rules";
const REGEX_LIST: &str = "corelog.mqtt.topic.regex.list";
const PUBLISH_FILTERS: &str = "corelog.mqtt.publish.filters";
const SUBSCRIBE_FILTERS: &str = "corelog.mqtt.subscribe.filters";
const PARTITION_LEVELS: &str = "corelog.mqtt.partition.levels";
const RETAINED_FILTERS: &str = "corelog.mqtt.retained.kafka.filters";
const PROXIES: &str = "corelog.mqtt.proxy.addresses";
const CLOSES: &str = "corelog.mqtt.v3.close.on.refusal";
const ORIGINS: &str = "corelog.mqtt.websocket.origins";
const CLIENT_AUTH: &str = "ssl.client.auth";

/// The most levels of an MQTT topic name or filter.
pub const LEVELS_MAX: usize = 200;
/// The level of a filter template that stands for the user's name.
pub const USER_PLACEHOLDER: &str = "{user}";
/// The level of a filter template that stands for the client id.
pub const CLIENT_ID_PLACEHOLDER: &str = "{clientid}";

/// One address to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MqttListener {
    /// Host and port.
    pub address: AdminListener,
    /// The scheme is `mqtts` or `wss`.
    pub uses_tls: bool,
    /// The scheme is `ws` or `wss`.
    pub uses_websocket: bool,
}

/// Which MQTT topics a rule takes.
#[derive(Clone, Debug)]
pub enum Selector {
    /// Those that match a topic filter.
    Filter(String),
    /// Those that match as a whole.
    Regex(JavaRegex),
}

/// The keys that map MQTT topics to Kafka topics, as they were written. Brokers store them to recognize a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MappingText {
    /// `corelog.mqtt.topic`.
    pub default_topic: String,
    /// `corelog.mqtt.topic.rules`.
    pub filter_rules: Vec<String>,
    /// `corelog.mqtt.topic.regex.list`.
    pub regex_rules: Vec<String>,
}

impl MappingText {
    /// Selectors with their Kafka topics, in order. `None` if a rule is invalid.
    pub fn rules(&self) -> Option<Vec<(Selector, String)>> {
        self.parse().ok()
    }

    fn parse(&self) -> Result<Vec<(Selector, String)>, String> {
        let filters = self.filter_rules.iter().map(|text| filter_rule(text));
        filters.chain(self.regex_rules.iter().map(|text| regex_rule(text))).collect()
    }
}

/// The keys of the MQTT listener.
#[derive(Clone, Debug)]
pub struct MqttConfig {
    /// Never empty.
    pub listeners: Vec<MqttListener>,
    /// The default topic, and the source of `rules`.
    pub mapping: MappingText,
    /// Topic filters, each with the levels that choose the partition of its messages. Levels count from 0.
    pub partition_levels: Vec<(String, Vec<usize>)>,
    /// The topic filters within which a Kafka producer's record can become a retained message.
    pub kafka_retained_filters: Vec<String>,
    /// Connections from these addresses begin with a PROXY header.
    pub proxies: Vec<IpNet>,
    /// Selectors with their Kafka topics, in order.
    pub rules: Vec<(Selector, String)>,
    /// `None` is `auto`: only on loopback addresses of a node without access control.
    pub allows_anonymous: Option<bool>,
    /// `corelog.mqtt.v3.close.on.refusal`. `None` is `auto`: unless the templates deny the topic.
    pub closes_on_refusal: Option<bool>,
    /// The listener whose users log in with a password.
    pub sasl_listener: Option<String>,
    /// Templates of what clients may publish to; empty for no restriction.
    pub publish_filters: Vec<String>,
    /// Templates of what clients may subscribe to; empty for no restriction.
    pub subscribe_filters: Vec<String>,
    /// Principals to which the templates do not apply.
    pub exempt_users: Vec<String>,
    /// The origins of web pages that may connect; `*` is any. With `None`, foreign pages need a password.
    pub websocket_origins: Option<Vec<String>>,
    /// The largest packet that a client may send.
    pub packet_bytes_max: usize,
    /// The time from accepting a connection to its CONNECT.
    pub connect_timeout: Duration,
    /// The Receive Maximum of CONNACK.
    pub receive_maximum: u16,
    /// Per session.
    pub subscriptions_max: usize,
    /// The longest Session Expiry Interval.
    pub session_expiry_seconds_max: u32,
    /// The memory for sessions and subscriptions; 0 where it follows the node's memory.
    pub session_bytes_max: usize,
    /// The part of that which one user may take.
    pub user_session_percent_max: u8,
    /// The memory for retained messages; 0 where it follows the node's memory.
    pub retained_bytes_max: usize,
    /// The memory for messages that wait for one subscriber.
    pub queue_bytes_max: usize,
}

impl MqttListener {
    fn parse(text: &str) -> Result<Self, String> {
        let (scheme, address) = text.split_once("://").unwrap_or(("mqtt", text));
        let transport = match &*scheme.to_ascii_lowercase() {
            "mqtt" | "tcp" => Some((false, false)),
            "mqtts" | "ssl" => Some((true, false)),
            "ws" => Some((false, true)),
            "wss" => Some((true, true)),
            _ => None,
        };
        let parsed = AdminListener::parse(address).ok().flatten().zip(transport);
        let (address, (uses_tls, uses_websocket)) = parsed.ok_or_else(|| {
            invalid(LISTENER, text, "it must be host:port, optionally after mqtt://, mqtts://, ws:// or wss://")
        })?;
        Ok(Self { address, uses_tls, uses_websocket })
    }

    /// The scheme of its URL.
    pub fn scheme(&self) -> &'static str {
        match (self.uses_websocket, self.uses_tls) {
            (false, false) => "mqtt",
            (false, true) => "mqtts",
            (true, false) => "ws",
            (true, true) => "wss",
        }
    }
}

impl MqttConfig {
    /// `None` where the listener is off. Errors are sentences that name the key.
    pub(super) fn read(settings: &Settings) -> Result<Option<Self>, String> {
        let items = |key| settings.list(key).iter().filter(|item| !item.is_empty());
        let listeners = items(LISTENER).map(|text| MqttListener::parse(text)).collect::<Result<Vec<_>, _>>()?;
        if listeners.is_empty() || Role::of(settings) == Role::Controller {
            return Ok(None);
        }
        let mapping = MappingText {
            default_topic: kafka_topic(TOPIC, settings.text(TOPIC).unwrap_or_default())?,
            filter_rules: items(RULES).cloned().collect(),
            regex_rules: items(REGEX_LIST).cloned().collect(),
        };
        let exempt_users = settings.text("corelog.mqtt.filters.exempt.users").unwrap_or_default().split(';');
        let config = Self {
            listeners,
            rules: mapping.parse()?,
            mapping,
            partition_levels: items(PARTITION_LEVELS).map(|text| level_rule(text)).collect::<Result<_, _>>()?,
            kafka_retained_filters: items(RETAINED_FILTERS).cloned().collect(),
            proxies: items(PROXIES).map(|text| subnet(text)).collect::<Result<_, _>>()?,
            closes_on_refusal: settings.text(CLOSES).and_then(|text| text.parse().ok()),
            allows_anonymous: settings.text(ANONYMOUS).and_then(|text| text.parse().ok()),
            sasl_listener: settings.text(SASL_LISTENER).map(str::to_ascii_uppercase),
            publish_filters: templates(settings, PUBLISH_FILTERS)?,
            subscribe_filters: templates(settings, SUBSCRIBE_FILTERS)?,
            exempt_users: exempt_users.map(str::trim).filter(|user| !user.is_empty()).map(String::from).collect(),
            websocket_origins: settings.is_given(ORIGINS).then(|| settings.list(ORIGINS).to_vec()),
            packet_bytes_max: settings.number("corelog.mqtt.packet.max.bytes"),
            connect_timeout: Duration::from_millis(settings.number("corelog.mqtt.connect.timeout.ms")),
            receive_maximum: settings.number("corelog.mqtt.receive.maximum"),
            subscriptions_max: settings.number("corelog.mqtt.max.subscriptions"),
            session_expiry_seconds_max: settings.number("corelog.mqtt.session.expiry.max.seconds"),
            session_bytes_max: settings.number("corelog.mqtt.sessions.max.bytes"),
            user_session_percent_max: settings.number("corelog.mqtt.sessions.max.percent.per.user"),
            retained_bytes_max: settings.number("corelog.mqtt.retained.max.bytes"),
            queue_bytes_max: settings.number("corelog.mqtt.subscriber.queue.max.bytes"),
        };
        if let Some(text) = config.kafka_retained_filters.iter().find(|text| !is_topic_filter(text)) {
            return Err(invalid(RETAINED_FILTERS, text, "it must be an MQTT topic filter"));
        }
        config.check_access(settings)?;
        Ok(Some(config))
    }

    /// `corelog.mqtt.ssl.*` over the broker's `ssl.*`; `None` where no MQTT listener uses TLS.
    pub fn tls(&self, settings: &Settings) -> Option<SecuritySettings> {
        let applies = |name: &str| is_tls_key(name) || name.starts_with("ssl.");
        let tls = || SecuritySettings::of_listener(settings, "").with_prefix(PREFIX.into()).only(applies);
        self.listeners.iter().any(|listener| listener.uses_tls).then(tls)
    }

    /// Refuses settings that would leave the listener more open than they look.
    fn check_access(&self, settings: &Settings) -> Result<(), String> {
        if let Some(name) = settings.unknown.keys().find(|name| name.starts_with(PREFIX) && !is_tls_key(name)) {
            return Err(format!("{name} is not a key of the MQTT listener"));
        }
        if let Some(name) = settings.unknown.keys().find(|name| is_tls_key(name) && self.tls(settings).is_none()) {
            return Err(format!("{name} is set, but no address in {LISTENER} begins with mqtts:// or wss://"));
        }
        // Invalid listeners are reported where they are read.
        let Ok(listeners) = Listeners::read(settings) else { return Ok(()) };
        let uses_sasl = |name: &&String| listeners.protocol_of(name).is_some_and(|protocol| protocol.uses_sasl());
        match self.sasl_listener.as_ref().filter(|name| !uses_sasl(name)) {
            Some(name) => Err(format!("{SASL_LISTENER}={name} does not name a SASL listener of this broker")),
            None => Ok(()),
        }
    }

    /// The first listener that other machines can reach.
    pub fn remote_listener(&self) -> Option<&MqttListener> {
        self.listeners.iter().find(|listener| !is_loopback(&listener.address.host))
    }

    /// Whether the TLS listeners ask clients for certificates.
    pub fn asks_for_certificates(&self, settings: &Settings) -> bool {
        self.tls(settings).is_some_and(|tls| tls.text(CLIENT_AUTH).is_some_and(|it| !it.eq_ignore_ascii_case("none")))
    }
}

/// True for `corelog.mqtt.` and one of Kafka's `ssl.*` keys.
pub(super) fn is_tls_key(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|key| key.starts_with("ssl.") && Table::broker().get(key).is_some())
}

/// Whether `text` is an MQTT topic filter of at most [`LEVELS_MAX`] levels.
pub fn is_topic_filter(text: &str) -> bool {
    let count = text.split('/').count();
    let is_valid = |(index, level): (usize, &str)| match level {
        "+" => true,
        "#" => index + 1 == count,
        _ => !level.contains(['+', '#', '\0']),
    };
    !text.is_empty() && count <= LEVELS_MAX && text.split('/').enumerate().all(is_valid)
}

fn invalid(key: &str, value: &str, reason: impl std::fmt::Display) -> String {
    format!("Invalid value {value} for configuration {key}: {reason}")
}

fn kafka_topic(key: &str, name: &str) -> Result<String, String> {
    validate_topic_name(name).map_err(|error| invalid(key, name, error))?;
    if is_internal(name) || is_mqtt_state(name) {
        return Err(invalid(key, name, "it is an internal topic"));
    }
    Ok(name.into())
}

fn filter_rule(text: &str) -> Result<(Selector, String), String> {
    let parts = text.rsplit_once("->").map(|(filter, topic)| (filter.trim(), topic.trim()));
    let (filter, topic) = parts
        .filter(|(filter, _)| is_topic_filter(filter))
        .ok_or_else(|| invalid(RULES, text, "a rule is an MQTT topic filter, -> and a Kafka topic"))?;
    Ok((Selector::Filter(filter.into()), kafka_topic(RULES, topic)?))
}

fn regex_rule(text: &str) -> Result<(Selector, String), String> {
    let (topic, pattern) =
        text.split_once(':').ok_or_else(|| invalid(REGEX_LIST, text, "a rule is a Kafka topic, : and a pattern"))?;
    let regex = JavaRegex::new(pattern).map_err(|error| invalid(REGEX_LIST, text, error))?;
    Ok((Selector::Regex(regex), kafka_topic(REGEX_LIST, topic.trim())?))
}

fn level_rule(text: &str) -> Result<(String, Vec<usize>), String> {
    let level = |number: &str| number.parse::<usize>().ok()?.checked_sub(1).filter(|level| *level < LEVELS_MAX);
    let rule = text.rsplit_once("->").and_then(|(filter, levels)| {
        Some((filter.trim().to_owned(), levels.split_whitespace().map(level).collect::<Option<Vec<_>>>()?))
    });
    rule.filter(|(filter, levels)| is_topic_filter(filter) && !levels.is_empty())
        .ok_or_else(|| invalid(PARTITION_LEVELS, text, "a rule is an MQTT topic filter, -> and level numbers from 1"))
}

fn subnet(text: &str) -> Result<IpNet, String> {
    let parsed = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    parsed.map_err(|_| invalid(PROXIES, text, "it must be an IP address, or a subnet such as 10.0.0.0/8"))
}

fn templates(settings: &Settings, key: &str) -> Result<Vec<String>, String> {
    let is_level =
        |level: &str| [USER_PLACEHOLDER, CLIENT_ID_PLACEHOLDER].contains(&level) || !level.contains(['{', '}']);
    let templates = settings.list(key);
    if templates.is_empty() && settings.is_given(key) {
        return Err(format!("{key} is empty, which would allow every topic: give it a value, or remove it"));
    }
    match templates.iter().find(|text| !is_topic_filter(text) || !text.split('/').all(is_level)) {
        Some(text) => {
            Err(invalid(key, text, "it must be an MQTT topic filter; {user} and {clientid} are whole levels"))
        }
        None => Ok(templates.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    fn refusal(key: &str, value: &str) -> String {
        let overrides = [("corelog.mqtt.listener", "localhost:1883"), (key, value)];
        Config::from_overrides(&overrides).err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn the_listener_is_off_by_default_and_takes_four_schemes() {
        assert!(Config::from_overrides(&[]).unwrap().mqtt.is_none());
        let config =
            Config::from_overrides(&[("corelog.mqtt.listener", ":1, MQTTS://a:2,ws://[::1]:3,wss://:4")]).unwrap();
        let listeners = config.mqtt.unwrap().listeners.clone();
        let urls: Vec<_> = listeners.iter().map(|it| format!("{}://{}", it.scheme(), it.address)).collect();
        assert_eq!(urls, ["mqtt://:1", "mqtts://a:2", "ws://[::1]:3", "wss://:4"]);
    }

    #[test]
    fn a_wrong_value_is_refused_with_its_key() {
        for (key, value) in [
            ("corelog.mqtt.listener", "1883"),
            ("corelog.mqtt.listener", "http://a:1"),
            ("corelog.mqtt.topic", "a/b"),
            ("corelog.mqtt.topic", "__mqtt_sessions"),
            ("corelog.mqtt.topic.rules", "a/#"),
            ("corelog.mqtt.topic.rules", "a/#/b -> t"),
            ("corelog.mqtt.topic.regex.list", "t:("),
            ("corelog.mqtt.publish.filters", ""),
            ("corelog.mqtt.retained.kafka.filters", "a#"),
            ("corelog.mqtt.partition.levels", "a/# -> 0"),
            ("corelog.mqtt.partition.levels", "a/# ->"),
            ("corelog.mqtt.proxy.addresses", "balancer"),
            ("corelog.mqtt.publish.filters", "d/{username}/#"),
            ("corelog.mqtt.subscribe.filter", "d/{user}/#"),
            ("corelog.mqtt.sasl.listener", "PLAINTEXT"),
            ("corelog.mqtt.ssl.client.auth", "required"),
        ] {
            assert!(refusal(key, value).contains(key), "{key}={value}");
        }
        assert_eq!(refusal("corelog.mqtt.topic.rules", "a/+/c -> t, # -> u"), "");
    }
}
