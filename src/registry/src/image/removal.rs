//! The records that remove something for good, also after compaction.

use super::Image;
use crate::records::{COMMON_SPELLINGS, HighestIds, Key, Record, schema_key};

impl Image {
    /// A tombstone for each spelling of `key`. The value of one that is left out would return after compaction.
    pub(crate) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let ours = key.encode();
        let mut keys: Vec<_> = self.spellings.get(&ours[..]).into_iter().flatten().map(|it| it.to_vec()).collect();
        if let Key::Schema(subject, number) = key
            && let Some(version) = self.subject(subject).and_then(|subject| subject.version(*number))
        {
            let seen = (1..COMMON_SPELLINGS).filter(|spelling| version.spellings & (1 << spelling) != 0);
            keys.extend(seen.map(|spelling| schema_key(subject, *number, spelling)));
        }
        keys.push(ours);
        keys.into_iter().map(|key| Record { key, value: None }).collect()
    }

    /// The record that keeps the highest ids, if one of them could be forgotten. `removes_schemas` is about the records
    /// that follow it.
    pub(crate) fn highest_ids_record(&self, removes_schemas: bool) -> Option<Record> {
        let mut unrecorded = self.contexts().filter(|(_, context)| context.highest_id > context.recorded_id);
        let is_needed = unrecorded.any(|(name, it)| removes_schemas || self.schema(name, it.highest_id).is_none());
        let highest_ids = self.contexts().map(|(name, context)| (name.to_owned(), context.highest_id));
        is_needed.then(|| Key::Noop.with(&HighestIds { version: 1, highest_ids: highest_ids.collect() }))
    }
}
