//! The schemas that a client's batch names, collected while its records are checked. The server asks the registry.

use crate::error::AppendError;
use corelog_record::schema_id::SchemaId;

const SCHEMAS_PER_BATCH_MAX: usize = 1000;

/// A schema that keys or values of a batch name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaUse {
    /// Otherwise it is of values.
    pub is_key: bool,
    /// Never [`SchemaId::Null`].
    pub id: SchemaId,
    /// The first such record of the batch.
    pub index: i32,
}

/// Goes along with a walk over a batch's records.
pub(crate) struct SchemaUses {
    /// For keys and for values.
    wanted: [bool; 2],
    previous: [SchemaId; 2],
    index: i32,
    /// Sorted by `is_key` and `id`.
    found: Vec<SchemaUse>,
}

impl SchemaUses {
    pub(crate) fn new(wanted: [bool; 2]) -> Self {
        Self { wanted, previous: [SchemaId::Null; 2], index: 0, found: Vec::new() }
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted != [false; 2]
    }

    /// The next record. Most have the schemas of the one before.
    #[inline]
    pub(crate) fn see(&mut self, [key, value]: [SchemaId; 2]) {
        if self.wanted[0] && key != self.previous[0] {
            self.add(0, key);
        }
        if self.wanted[1] && value != self.previous[1] {
            self.add(1, value);
        }
        self.index += 1;
    }

    #[cold]
    fn add(&mut self, part: usize, id: SchemaId) {
        self.previous[part] = id;
        let is_key = part == 0;
        if id != SchemaId::Null
            && self.found.len() <= SCHEMAS_PER_BATCH_MAX
            && let Err(at) = self.found.binary_search_by_key(&(is_key, id), |it| (it.is_key, it.id))
        {
            self.found.insert(at, SchemaUse { is_key, id, index: self.index });
        }
    }

    pub(crate) fn finish(self) -> Result<Vec<SchemaUse>, AppendError> {
        if self.found.len() > SCHEMAS_PER_BATCH_MAX {
            let why = format!("The records of one batch may have at most {SCHEMAS_PER_BATCH_MAX} different schemas");
            return Err(AppendError::InvalidRecords(why));
        }
        Ok(self.found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use SchemaId::{Id, Missing, Null};

    #[test]
    fn each_schema_is_listed_once_with_its_first_record_and_their_number_is_bounded() {
        let mut uses = SchemaUses::new([false, true]);
        [Id(2), Null, Id(1), Id(2), Missing].into_iter().for_each(|value| uses.see([Missing, value]));
        let found: Vec<_> = uses.finish().unwrap().iter().map(|it| (it.is_key, it.id, it.index)).collect();
        assert_eq!(found, [(false, Missing, 4), (false, Id(1), 2), (false, Id(2), 0)]);

        let mut uses = SchemaUses::new([true, false]);
        (0..5000).for_each(|id| uses.see([Id(id), Null]));
        assert_eq!(uses.found.len(), SCHEMAS_PER_BATCH_MAX + 1);
        assert!(uses.finish().is_err());
    }
}
