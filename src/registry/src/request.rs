//! A schema as a request carries it.

use crate::annotations::{self, are_equal, value_bytes};
use crate::budget::Budget;
use crate::coercion::unquoted;
use crate::error::{Error, Result, code};
use crate::image::Version;
use crate::stored::{Reference, StoredSchema};
use corelog_schema::Format;
use corelog_schema::limits::REFERENCES_MAX;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The body of a request to register, look up or check a schema.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaRequest {
    pub(crate) schema: Option<String>,
    schema_type: Option<String>,
    pub(crate) references: Option<Vec<Reference>>,
    pub(crate) metadata: Option<Value>,
    pub(crate) rule_set: Option<Value>,
    #[serde(default, deserialize_with = "unquoted")]
    pub(crate) id: Option<i32>,
    #[serde(default, deserialize_with = "unquoted")]
    pub(crate) version: Option<i32>,
    /// An import keeps it. Confluent's API has it only in responses.
    pub(crate) guid: Option<String>,
    schema_tags_to_add: Option<Vec<Value>>,
    schema_tags_to_remove: Option<Vec<Value>>,
    #[serde(default, deserialize_with = "unquoted")]
    propagate_schema_tags: Option<bool>,
    /// The parameter `format` of a registration.
    pub response_format: Option<String>,
}

impl SchemaRequest {
    /// Refuses to edit tags. Rules that mask or encrypt fields go by them, so none may be dropped silently.
    pub(crate) fn check_tags(&self, latest: Option<&Version>) -> Result<()> {
        let has_any = |tags: &Option<Vec<Value>>| tags.as_ref().is_some_and(|tags| !tags.is_empty());
        let member = if has_any(&self.schema_tags_to_add) {
            "schemaTagsToAdd"
        } else if has_any(&self.schema_tags_to_remove) {
            "schemaTagsToRemove"
        } else if self.propagate_schema_tags == Some(true) && latest.is_some_and(|it| it.schema.may_have_tags()) {
            "propagateSchemaTags"
        } else {
            return Ok(());
        };
        Err(Error::unsupported(member, "Write the tags into the schema, or into metadata.tags"))
    }

    /// Refuses what is too large to wait in a queue.
    pub fn check_size(&self) -> Result<()> {
        if self.references.as_ref().is_some_and(|references| references.len() > REFERENCES_MAX) {
            return Err(Error::new(code::TOO_LARGE, format!("A schema may have at most {REFERENCES_MAX} references.")));
        }
        self.metadata.iter().chain(&self.rule_set).try_for_each(annotations::check_size)
    }

    pub(crate) fn format(&self) -> Result<Format> {
        let name = self.schema_type.as_deref().filter(|name| !name.is_empty()).unwrap_or("AVRO");
        Format::from_name(name).ok_or_else(|| Error::invalid_schema("schemaType must be AVRO, JSON or PROTOBUF"))
    }

    /// The newest of `versions` that it repeats to the letter, which needs no parsing.
    pub(crate) fn find_repeated<'v>(&self, budget: &Budget, versions: &[&'v Version]) -> Option<&'v Version> {
        let own_steps = self.metadata.iter().chain(&self.rule_set).map(value_bytes).sum::<usize>() / 8;
        let with_text = versions.iter().rev().copied().filter(|it| self.schema.as_deref() == Some(it.schema.text()));
        budget.limit(with_text).find(|version| {
            budget.spend(own_steps + version.schema.extras().steps());
            self.has_extras_of(&version.schema)
        })
    }

    fn has_extras_of(&self, stored: &StoredSchema) -> bool {
        self.format() == Ok(stored.format)
            && self.references.as_deref().unwrap_or_default() == stored.references()
            && are_equal(self.metadata.as_ref(), stored.metadata())
            && are_equal(self.rule_set.as_ref(), stored.rule_set())
    }
}
