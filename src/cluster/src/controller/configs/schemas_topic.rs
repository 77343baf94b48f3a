//! Keeps retention away from the schema registry's topic.

use super::{Alteration, changed, invalid_config, no_list};
use crate::controller::Refusal;
use corelog_config::table::Table;
use corelog_config::topic::{self, TopicDefaults};
use corelog_metadata::{ConfigMap, MetadataImage, ResourceType};

/// The topic that holds the schema registry's state.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Refuses a change that would let retention delete schemas. Other faults of `alteration` are the controller's to find.
pub fn check_schemas_topic(
    image: &MetadataImage,
    alteration: &Alteration,
    defaults: &TopicDefaults,
) -> Result<(), Refusal> {
    if alteration.resource_type != ResourceType::Topic.id() || &*alteration.resource_name != SCHEMAS_TOPIC {
        return Ok(());
    }
    let deletes = |overrides: &ConfigMap| topic::resolve(overrides, defaults).cleanup_delete;
    let old = image.config(ResourceType::Topic, SCHEMAS_TOPIC);
    if deletes(&old) || !changed(&old, alteration, Table::topic(), no_list).is_ok_and(|new| deletes(&new)) {
        return Ok(());
    }
    Err(invalid_config(format!(
        "The topic {SCHEMAS_TOPIC} must keep cleanup.policy=compact: retention would delete the schema registry's schemas."
    )))
}
