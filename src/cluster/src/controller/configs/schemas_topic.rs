//! Keeps retention away from the schema registry's topic, and from those of the MQTT listener.

use super::{Alteration, changed, invalid_config, no_list};
use crate::controller::Refusal;
use corelog_base::topic::is_mqtt_state;
use corelog_config::table::Table;
use corelog_config::topic::{self, TopicDefaults};
use corelog_metadata::{ConfigMap, MetadataImage, ResourceType};

/// The topic that holds the schema registry's state.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Refuses a change that would let retention delete their state. Other faults of `alteration` are the controller's to
/// find.
pub fn check_schemas_topic(
    image: &MetadataImage,
    alteration: &Alteration,
    defaults: &TopicDefaults,
) -> Result<(), Refusal> {
    let name = &*alteration.resource_name;
    let state = match name {
        _ if alteration.resource_type != ResourceType::Topic.id() => return Ok(()),
        SCHEMAS_TOPIC => "the schema registry's schemas",
        _ if is_mqtt_state(name) => "MQTT sessions or retained messages",
        _ => return Ok(()),
    };
    let deletes = |overrides: &ConfigMap| topic::resolve(overrides, defaults).cleanup_delete;
    let old = image.config(ResourceType::Topic, name);
    if deletes(&old) || !changed(&old, alteration, Table::topic(), no_list).is_ok_and(|new| deletes(&new)) {
        return Ok(());
    }
    Err(invalid_config(format!("The topic {name} must keep cleanup.policy=compact: retention would delete {state}.")))
}
