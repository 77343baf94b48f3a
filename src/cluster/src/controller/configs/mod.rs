//! AlterConfigs and IncrementalAlterConfigs (`ConfigAdminManager`, `ConfigurationControlManager`; KIP-226, 339).

pub mod any_node;
mod topic_rules;

use super::{Decision, MIN_ISR, RECORDS_PER_REQUEST_MAX, Refusal};
use corelog_base::topic::validate_topic_name;
use corelog_base::{BrokerId, ErrorCode, logging};
use corelog_config::client_metrics::{ClientMetrics, InvalidClientMetrics};
use corelog_config::dynamic::check_change;
use corelog_config::replica_defaults::{self, MIN_ISR_KEY};
use corelog_config::table::{KeyDef, Table};
use corelog_config::topic::TopicDefaults;
use corelog_config::topic_rules::{POLICY_KEY, PROTECTED_KEY};
use corelog_config::{Config, ConfigType, LiveSettings, group, topic};
use corelog_metadata::features::{ELR_VERSION, METADATA_VERSION_CORDONING};
use corelog_metadata::inactive_keys::InactiveKey;
use corelog_metadata::recovery::{HOLD_KEY, READ_ONLY_KEY};
use corelog_metadata::{ConfigMap, MetadataImage, MetadataRecord, ResourceType};
use corelog_protocol::Str;
use corelog_protocol::messages::{ClearElrRecord, ConfigRecord};
use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::HashSet;
use topic_rules::RuleCheck;

const CORDONED_DIRS: &str = "cordoned.log.dirs";
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const REPEATED: &str = "Each resource must appear at most once.";

/// What is done to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The key.
    pub key: Str,
    /// `AlterConfigOp.OpType`: 0 set, 1 delete, 2 append, 3 subtract.
    pub operation: i8,
    /// The value; needed by all but delete.
    pub value: Option<Str>,
}

/// `AlterConfigOp.OpType.SET`.
pub const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The changes of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alteration {
    /// The resource's type on the wire.
    pub resource_type: i8,
    /// The resource's name.
    pub resource_name: Str,
    /// In the order of the request.
    pub changes: Vec<KeyChange>,
    /// Keys that are not named go (the old AlterConfigs).
    pub replaces_all: bool,
}

/// What the node knows beside the image.
#[derive(Clone, Copy, Debug)]
pub struct AlterContext<'a> {
    /// The configuration at the start.
    pub config: &'a Config,
    /// This node.
    pub node: BrokerId,
}

/// Alters configurations: each resource by itself succeeds or fails, the records of all that succeed go in together.
/// One answer for each alteration, in their order.
pub fn alter_configs(
    image: &MetadataImage,
    alterations: &[Alteration],
    validate_only: bool,
    context: AlterContext<'_>,
) -> Decision<Vec<Result<(), Refusal>>> {
    let defaults = SharedDefaults::new();
    alter_each(image, alterations, validate_only, context, |alteration| alter(image, alteration, context, &defaults))
}

fn alter_each(
    image: &MetadataImage,
    alterations: &[Alteration],
    validate_only: bool,
    context: AlterContext<'_>,
    alter: impl Fn(&Alteration) -> Result<Vec<MetadataRecord>, Refusal>,
) -> Decision<Vec<Result<(), Refusal>>> {
    let (twice, mut rules) = (repeated(alterations), RuleCheck::new(image, context));
    let mut records = Vec::new();
    let mut response = Vec::with_capacity(alterations.len());
    for alteration in alterations {
        let altered = match twice.contains(&resource(alteration)) {
            true => Err(invalid_request(REPEATED)),
            false => alter(alteration).and_then(|records| rules.admit(alteration).map(|()| records)),
        };
        response.push(altered.map(|mut new| records.append(&mut new)));
    }
    let cleared: Vec<_> = records.iter().filter_map(|record| clear_elr(image, record)).collect();
    records.extend(cleared);
    records.extend(end_default_min_isr(image, &records, alterations.iter().any(|it| it.replaces_all)));
    if records.len() > RECORDS_PER_REQUEST_MAX {
        let refusal = Refusal::too_many_records();
        return Decision::unchanged(response.iter().map(|_| Err(refusal.clone())).collect());
    }
    if validate_only {
        records.clear();
    }
    Decision { records, response }
}

/// Under another `min.insync.replicas` the high watermark may pass the eligible leader replicas.
fn clear_elr(image: &MetadataImage, record: &MetadataRecord) -> Option<MetadataRecord> {
    let MetadataRecord::Config(record) = record else { return None };
    let kind = ResourceType::of(record.resource_type).filter(|_| *record.name == *MIN_ISR)?;
    let is_changed = image.config_value(kind, &record.resource_name, MIN_ISR) != record.value.as_deref();
    let topic_name = if kind == ResourceType::Topic { record.resource_name.clone() } else { Str::new() };
    (is_changed && image.feature(ELR_VERSION) > 0).then(|| ClearElrRecord { topic_name }.into())
}

/// A minimum ISR that an operator sets for brokers is no default, whatever its value. Only a request that replaces all keys
/// may repeat the stored value, because it has to.
fn end_default_min_isr(
    image: &MetadataImage,
    records: &[MetadataRecord],
    replaces_all: bool,
) -> Option<MetadataRecord> {
    let resource_type = ResourceType::Broker.id();
    let is_repeated = |it: &ConfigRecord| {
        replaces_all && it.value.as_deref() == image.config_value(ResourceType::Broker, &it.resource_name, MIN_ISR)
    };
    let is_chosen = |it: &ConfigRecord| it.resource_type == resource_type && *it.name == *MIN_ISR && !is_repeated(it);
    image.config_value(ResourceType::Broker, "", MIN_ISR_KEY)?;
    let end = ConfigRecord { resource_type, resource_name: Str::new(), name: MIN_ISR_KEY.into(), value: None };
    records.iter().any(|record| matches!(record, MetadataRecord::Config(it) if is_chosen(it))).then(|| end.into())
}

/// The checks that a member makes itself: the form of each alteration, and all that concerns brokers.
pub fn check_before_forwarding(
    image: &MetadataImage,
    alterations: &[Alteration],
    context: AlterContext<'_>,
) -> Vec<Result<(), Refusal>> {
    let twice = repeated(alterations);
    let check = |alteration: &Alteration| match ResourceType::of(alteration.resource_type) {
        _ if twice.contains(&resource(alteration)) => Err(invalid_request(REPEATED)),
        Some(ResourceType::Topic | ResourceType::Group | ResourceType::ClientMetrics) => check_form(alteration),
        Some(ResourceType::Broker | ResourceType::BrokerLogger) | None => {
            alter(image, alteration, context, &SharedDefaults::new()).map(drop)
        }
    };
    let mut rules = RuleCheck::new(image, context).without_policy();
    alterations.iter().map(|alteration| check(alteration).and_then(|()| rules.admit(alteration))).collect()
}

fn repeated(alterations: &[Alteration]) -> HashSet<(i8, &str)> {
    let mut seen = HashSet::new();
    alterations.iter().map(resource).filter(|resource| !seen.insert(*resource)).collect()
}

fn resource(alteration: &Alteration) -> (i8, &str) {
    (alteration.resource_type, &alteration.resource_name)
}

/// The topics of a request share the broker's defaults, which take long to derive.
type SharedDefaults<'a> = OnceCell<Cow<'a, TopicDefaults>>;

fn alter<'a>(
    image: &MetadataImage,
    alteration: &Alteration,
    context: AlterContext<'a>,
    defaults: &SharedDefaults<'a>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    check_form(alteration)?;
    let kind = ResourceType::of(alteration.resource_type);
    // Kafka has words for it where a broker's settings change, and looks first whether a logger is this node's.
    let told_elsewhere = [ResourceType::Broker, ResourceType::BrokerLogger];
    if unknown_operation(alteration).is_some() && kind.is_some_and(|kind| !told_elsewhere.contains(&kind)) {
        return Err(ErrorCode::UnknownServerError.into());
    }
    match kind {
        Some(ResourceType::Topic) => alter_topic(image, alteration, context, defaults),
        Some(ResourceType::Broker) => alter_broker(image, alteration, context),
        Some(ResourceType::BrokerLogger) if !alteration.replaces_all => check_loggers(alteration, context.node),
        Some(ResourceType::ClientMetrics) => alter_client_metrics(image, alteration),
        Some(ResourceType::Group) => alter_group(image, alteration, context),
        _ => Err(invalid_request(format!("Unknown resource type {}", alteration.resource_type))),
    }
}

fn invalid_request(text: impl ToString) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, text)
}

fn invalid_config(text: impl ToString) -> Refusal {
    Refusal::new(ErrorCode::InvalidConfig, text)
}

/// What holds for the changes of any resource.
fn check_form(alteration: &Alteration) -> Result<(), Refusal> {
    let mut seen = HashSet::new();
    if !alteration.changes.iter().all(|change| seen.insert(&*change.key)) {
        return Err(invalid_request("Error due to duplicate config keys"));
    }
    let nulls = alteration.changes.iter().filter(|change| change.operation != DELETE && change.value.is_none());
    let nulls: Vec<_> = nulls.map(|change| &*change.key).collect();
    if !nulls.is_empty() {
        return Err(invalid_request(format!("Null value not supported for : {}", nulls.join(", "))));
    }
    Ok(())
}

/// An operation that there is not.
fn unknown_operation(alteration: &Alteration) -> Option<i8> {
    alteration.changes.iter().map(|change| change.operation).find(|operation| !(SET..=SUBTRACT).contains(operation))
}

/// A record's text has an end (`Message`): lists grow with each request.
fn check_lengths(new: &ConfigMap) -> Result<(), Refusal> {
    const TEXT_MAX: usize = i16::MAX as usize;
    match new.iter().find(|(_, value)| value.len() > TEXT_MAX) {
        Some((key, _)) => Err(invalid_config(format!("The value of {key} is longer than {TEXT_MAX} bytes"))),
        None => Ok(()),
    }
}

/// Levels of loggers are not kept: they change at once, when all of the resource's changes are right.
fn check_loggers(alteration: &Alteration, node: BrokerId) -> Result<Vec<MetadataRecord>, Refusal> {
    let name = &*alteration.resource_name;
    match name.parse::<i32>() {
        Ok(id) if id == node.0 => {}
        Ok(id) => return Err(invalid_request(format!("Unexpected node id. Expected {node}, but received {id}"))),
        Err(_) => return Err(invalid_request(format!("Node id must be an integer, but it is: {name}"))),
    }
    for change in &alteration.changes {
        let logger = &change.key;
        let not_allowed = |what: &str| {
            Err(invalid_request(format!("{what} operation is not allowed for the BROKER_LOGGER resource")))
        };
        match change.operation {
            unknown if !(SET..=SUBTRACT).contains(&unknown) => return Err(ErrorCode::UnknownServerError.into()),
            APPEND => return not_allowed("APPEND"),
            SUBTRACT => return not_allowed("SUBTRACT"),
            _ if !logging::exists(logger) => return Err(invalid_config(format!("Logger {logger} does not exist!"))),
            DELETE if **logger == *logging::ROOT => {
                return Err(invalid_request("Removing the log level of the root logger is not allowed"));
            }
            DELETE => {}
            _ => {
                let level = change.value.as_deref().unwrap_or_default();
                if !logging::LEVELS.contains(&level) {
                    return Err(invalid_config(format!(
                        "Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid \
                         log levels are {}",
                        logging::LEVELS.join(", ")
                    )));
                }
            }
        }
    }
    Ok(Vec::new())
}

/// Gives loggers the levels that [`alter_configs`] found right.
pub fn apply_log_levels(alteration: &Alteration) {
    if ResourceType::of(alteration.resource_type) == Some(ResourceType::BrokerLogger) {
        logging::set(alteration.changes.iter().map(|change| {
            let level = change.value.as_deref().filter(|_| change.operation == SET);
            (&*change.key, level)
        }));
    }
}

fn alter_client_metrics(image: &MetadataImage, alteration: &Alteration) -> Result<Vec<MetadataRecord>, Refusal> {
    let name = &*alteration.resource_name;
    let old = image.config(ResourceType::ClientMetrics, name);
    // Kafka knows their types when it reads them, and not when it changes them.
    if let Some(change) = alteration.changes.iter().find(|change| [APPEND, SUBTRACT].contains(&change.operation)) {
        let operation = if change.operation == APPEND { "APPEND" } else { "SUBTRACT" };
        let text = format!("Can't {operation} to key {} because its type is not LIST.", change.key);
        return Err(invalid_config(text));
    }
    let new = changed(&old, alteration, Table::client_metrics(), |_, _| String::new()).map_err(invalid_config)?;
    check_lengths(&new)?;
    if name.is_empty() {
        return Err(invalid_request("Subscription name can't be empty"));
    }
    match ClientMetrics::read(&without_inherited(&new, &old, Table::client_metrics())) {
        Ok(_) => Ok(records(alteration, &old, &new)),
        Err(InvalidClientMetrics::Request(why)) => Err(invalid_request(why)),
        Err(InvalidClientMetrics::Config(why)) => Err(invalid_config(why)),
    }
}

fn alter_topic<'a>(
    image: &MetadataImage,
    alteration: &Alteration,
    context: AlterContext<'a>,
    defaults: &SharedDefaults<'a>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let name = &*alteration.resource_name;
    let old = image.config(ResourceType::Topic, name);
    let new = changed(&old, alteration, Table::topic(), no_list).map_err(invalid_config)?;
    check_lengths(&new)?;
    if name.is_empty() {
        return Err(invalid_request("Default topic resources are not allowed."));
    }
    validate_topic_name(name).map_err(|why| Refusal::new(ErrorCode::InvalidTopicException, why))?;
    let defaults = defaults.get_or_init(|| {
        let (own, all) = image.broker_configs(context.node);
        corelog_config::dynamic::topic_defaults(context.config, &own, &all)
    });
    let checked = without_inherited(&new, &old, Table::topic());
    let overrides: Vec<_> = checked.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let before: Vec<_> = old.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    topic::validate_change(&before, &overrides, defaults).map_err(invalid_config)?;
    if image.topic_by_name(name).is_none() {
        let text = format!("The topic '{name}' does not exist.");
        return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, text));
    }
    Ok(records(alteration, &old, &new))
}

/// A group need not exist to have settings.
fn alter_group(
    image: &MetadataImage,
    alteration: &Alteration,
    context: AlterContext<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let name = &*alteration.resource_name;
    let old = image.config(ResourceType::Group, name);
    let new = changed(&old, alteration, Table::group(), no_list).map_err(invalid_config)?;
    check_lengths(&new)?;
    if name.is_empty() {
        return Err(invalid_request("Default group resources are not allowed."));
    }
    group::validate(&without_inherited(&new, &old, Table::group()), &context.config.settings)
        .map_err(invalid_config)?;
    // Without the feature, the records that were meant for that topic would be archived.
    let added = new.get(DEAD_LETTER_TOPIC).filter(|topic| old.get(DEAD_LETTER_TOPIC) != Some(topic));
    if let Some(inactive) = added.and_then(|it| InactiveKey::of(DEAD_LETTER_TOPIC, it, |name| image.feature(name))) {
        return Err(invalid_config(inactive));
    }
    Ok(records(alteration, &old, &new))
}

/// Leaves out the unknown keys that another release of Kafka has stored, so that they block no other change.
fn without_inherited(new: &ConfigMap, old: &ConfigMap, table: &Table) -> ConfigMap {
    let mut checked = new.clone();
    checked.retain(|key, value| table.get(key).is_some() || old.get(key) != Some(value));
    checked
}

/// The words for an operation on lists where there is none.
fn no_list(change: &KeyChange, _: Option<&KeyDef>) -> String {
    let operation = if change.operation == APPEND { "APPEND" } else { "SUBTRACT" };
    format!("Can't {operation} to key {} because its type is not LIST.", change.key)
}

fn check_operations(alteration: &Alteration) -> Result<(), Refusal> {
    let unknown = unknown_operation(alteration);
    unknown.map_or(Ok(()), |unknown| Err(invalid_request(format!("Unknown operations type {unknown}"))))
}

fn check_cordoning_supported(image: &MetadataImage, alteration: &Alteration) -> Result<(), Refusal> {
    let cordons = alteration.changes.iter().any(|change| &*change.key == CORDONED_DIRS);
    if cordons && image.metadata_version() < METADATA_VERSION_CORDONING {
        return Err(invalid_config(
            "The cordoned.log.dirs configuration value cannot be set because it requires metadata.version >= 4.3-IV0",
        ));
    }
    Ok(())
}

fn alter_broker(
    image: &MetadataImage,
    alteration: &Alteration,
    context: AlterContext<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let (name, node) = (&*alteration.resource_name, context.node);
    if !name.is_empty() {
        let id: i32 =
            name.parse().map_err(|_| invalid_request(format!("Node id must be an integer, but it is: {name}")))?;
        if id != node.0 {
            return Err(invalid_request(format!("Unexpected broker id, expected {node}, but received {name}")));
        }
    }
    check_operations(alteration)?;
    let for_all = name.is_empty();
    let (own, all) = image.broker_configs(node);
    let live = LiveSettings::new(context.config, &own, &all);
    let not_a_list = |change: &KeyChange, key: Option<&KeyDef>| match key {
        None => format!("Unknown config name: {}", change.key),
        Some(_) => {
            let operation = if change.operation == APPEND { "append" } else { "subtract" };
            format!("Config value {operation} is not allowed for config key: {}", change.key)
        }
    };
    // What the log holds and the broker does not heed stands in no change's way.
    let new = changed(live.set_for(for_all), alteration, Table::broker(), not_a_list).map_err(invalid_config)?;
    check_lengths(&new)?;
    check_change(context.config, &live, &new, for_all).map_err(invalid_request)?;
    check_cordoning_supported(image, alteration)?;
    let old = if for_all { &all } else { &own };
    check_min_isr(image, alteration, old, &new, for_all)?;
    let unheeded = old.iter().filter(|(key, _)| !alteration.replaces_all && !live.set_for(for_all).contains_key(*key));
    let named = |key: &str| alteration.changes.iter().any(|change| &*change.key == key);
    let kept = unheeded.filter(|(key, _)| !named(key)).map(|(key, value)| (key.clone(), value.clone()));
    let new = new.into_iter().chain(kept.collect::<Vec<_>>()).collect();
    Ok(records(alteration, old, &new))
}

/// With eligible leader replicas all brokers must go by one number (`ConfigurationControlManager`).
fn check_min_isr(
    image: &MetadataImage,
    alteration: &Alteration,
    old: &ConfigMap,
    new: &ConfigMap,
    for_all: bool,
) -> Result<(), Refusal> {
    if image.feature(ELR_VERSION) == 0 {
        return Ok(());
    }
    if !for_all && alteration.changes.iter().any(|change| &*change.key == MIN_ISR) {
        return Err(invalid_config(format!("Broker-level {MIN_ISR} cannot be altered while ELR is enabled.")));
    }
    if for_all && old.contains_key(MIN_ISR) && !new.contains_key(MIN_ISR) {
        return Err(invalid_config(format!("Cluster-level {MIN_ISR} cannot be removed while ELR is enabled.")));
    }
    Ok(())
}

/// `old` after the changes. `not_a_list` words the refusal to append to, or subtract from, what is no list.
fn changed(
    old: &ConfigMap,
    alteration: &Alteration,
    table: &Table,
    not_a_list: impl Fn(&KeyChange, Option<&KeyDef>) -> String,
) -> Result<ConfigMap, String> {
    let mut new = if alteration.replaces_all { ConfigMap::new() } else { old.clone() };
    // A tool that does not know these keys must not end a recovery's hold, let a copy write to the store, or lift a rule.
    new.extend(
        [HOLD_KEY, READ_ONLY_KEY, POLICY_KEY, PROTECTED_KEY]
            .into_iter()
            .filter_map(|key| Some((key.to_owned(), old.get(key)?.clone()))),
    );
    new.extend(old.iter().filter(|(key, _)| replica_defaults::is_key(key)).map(|(key, it)| (key.clone(), it.clone())));
    for change in &alteration.changes {
        let (key, value) = (&*change.key, change.value.as_deref().unwrap_or_default());
        match change.operation {
            SET => drop(new.insert(key.to_owned(), value.to_owned())),
            DELETE => drop(new.remove(key)),
            operation => {
                let definition = table.get(key);
                let list = definition.filter(|definition| definition.kind == ConfigType::List);
                let Some(list) = list else { return Err(not_a_list(change, definition)) };
                let before = old.get(key).map(String::as_str).or(list.default).unwrap_or_default();
                let mut parts: Vec<&str> = before.split(',').filter(|part| !part.is_empty()).collect();
                for part in value.split(',') {
                    match operation {
                        APPEND if !parts.contains(&part) => parts.push(part),
                        APPEND => {}
                        _ => parts.retain(|present| *present != part),
                    }
                }
                new.insert(key.to_owned(), parts.join(","));
            }
        }
    }
    if old.contains_key(READ_ONLY_KEY) && !new.contains_key(READ_ONLY_KEY) {
        return Err(format!(
            "{READ_ONLY_KEY} keeps this copy from changing the original's object store. Only corelog storage take-ownership removes it."
        ));
    }
    Ok(new)
}

/// What turns `old` into `new`.
fn records(alteration: &Alteration, old: &ConfigMap, new: &ConfigMap) -> Vec<MetadataRecord> {
    let changed = affected_keys(alteration, old, new).filter(|key| old.get(*key) != new.get(*key));
    changed.map(|key| record(alteration, key, new)).collect()
}

/// The keys in the order of the request, then those that it removes by leaving them out.
fn affected_keys<'a>(
    alteration: &'a Alteration,
    old: &'a ConfigMap,
    new: &'a ConfigMap,
) -> impl Iterator<Item = &'a str> {
    let left_out = old.keys().filter(|key| alteration.replaces_all && !new.contains_key(*key));
    alteration.changes.iter().map(|change| &*change.key).chain(left_out.map(String::as_str))
}

fn record(alteration: &Alteration, key: &str, new: &ConfigMap) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: alteration.resource_type,
        resource_name: alteration.resource_name.clone(),
        name: key.into(),
        value: new.get(key).map(|value| value.as_str().into()),
    })
}

impl Alteration {
    /// A topic's overrides after this change. `None` for another resource, and for a change that the controller will refuse.
    pub fn topic_overrides(&self, image: &MetadataImage) -> Option<ConfigMap> {
        let old = (self.resource_type == ResourceType::Topic.id())
            .then(|| image.config(ResourceType::Topic, &self.resource_name))?;
        changed(&old, self, Table::topic(), no_list).ok()
    }
}

#[cfg(test)]
mod tests;
