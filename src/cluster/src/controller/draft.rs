//! A decision in several steps, each of which sees the effect of the earlier ones.

use super::AvoidedLeaders;
use super::{Decision, LocalNode};
use corelog_base::Offset;
use corelog_metadata::{MetadataImage, MetadataRecord, ResourceType};
use corelog_protocol::messages::ConfigRecord;

/// Records that are not appended yet, and the image they lead to.
pub struct Draft {
    pub node: LocalNode,
    pub avoided_leaders: AvoidedLeaders,
    image: MetadataImage,
    records: Vec<MetadataRecord>,
}

impl Draft {
    pub fn new(image: &MetadataImage, node: LocalNode) -> Self {
        Self { node, avoided_leaders: AvoidedLeaders::default(), image: image.clone(), records: Vec::new() }
    }

    /// Elections prefer other replicas than these.
    pub fn avoiding(self, replicas: &AvoidedLeaders) -> Self {
        Self { avoided_leaders: replicas.clone(), ..self }
    }

    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    pub fn record_count(&self) -> usize {
        self.records.len()
    }

    /// The offset that the next record will have in the log.
    pub fn next_offset(&self) -> Offset {
        self.image.offset().plus(self.records.len() as i64 + 1)
    }

    /// Leaves out a record that cannot be applied: in the log it would stop every node.
    pub fn push(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        match self.image.apply(&record) {
            Ok(()) => self.records.push(record),
            Err(error) => tracing::error!("the controller dropped an invalid record: {error}"),
        }
    }

    /// `None` deletes the key. A value that is already set needs no record.
    pub fn set_config(&mut self, kind: ResourceType, name: &str, key: &str, value: Option<&str>) {
        if self.image.config_value(kind, name, key) != value {
            self.push(ConfigRecord {
                resource_type: kind.id(),
                resource_name: name.into(),
                name: key.into(),
                value: value.map(Into::into),
            });
        }
    }

    pub fn extend(&mut self, records: Vec<MetadataRecord>) {
        records.into_iter().for_each(|record| self.push(record));
    }

    pub fn finish<R>(self, response: R) -> Decision<R> {
        Decision { records: self.records, response }
    }
}
