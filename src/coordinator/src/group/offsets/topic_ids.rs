//! Offsets that were stored without a topic id. In a cluster a topic can be deleted and created again while no coordinator
//! runs, and only the id shows that afterwards.

use crate::group::Groups;
use crate::group::offsets::committed::{Key, OffsetAndMetadata};

impl Groups {
    /// The replacement for such an offset after loading, with the id that its topic has now.
    pub(in crate::group) fn with_topic_id(
        &self,
        key: &Key,
        committed: &OffsetAndMetadata,
    ) -> Option<OffsetAndMetadata> {
        // A record with an expiry time has no field for the id. A newer record would override an open transaction's.
        if !self.config.is_member
            || !committed.topic_id.is_zero()
            || committed.expires_at.is_some()
            || self.offsets.is_unstable(&key.group, &key.topic, key.partition)
        {
            return None;
        }
        Some(OffsetAndMetadata { topic_id: self.image.topic_by_name(&key.topic)?.id, ..committed.clone() })
    }
}
