//! Which partition a record goes to (`BuiltInPartitioner`, KIP-794).

pub use corelog_base::java_hash::{murmur2, partition_of_key as of_key};

use std::collections::BTreeMap;
use std::sync::Arc;

/// Records without keys stay with one partition of their topic until a batch's worth has gone there.
#[derive(Debug)]
pub struct Sticky {
    batch_size: usize,
    /// The state of a small generator of random numbers.
    random: u64,
    topics: BTreeMap<Arc<str>, (usize, usize)>,
}

impl Sticky {
    /// `seed` is random.
    pub fn new(batch_size: usize, seed: u64) -> Self {
        Self { batch_size, random: seed | 1, topics: BTreeMap::new() }
    }

    fn next_random(&mut self) -> u64 {
        // xorshift64
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }

    /// The partition for `bytes` more of `topic`: one that has a leader, if any has. `None` for a topic without partitions.
    pub fn next(&mut self, topic: &Arc<str>, bytes: usize, leaders: &[Option<i32>]) -> Option<usize> {
        let is_led = |partition: &usize| leaders.get(*partition).is_some_and(Option::is_some);
        if let Some((partition, sent)) = self.topics.get_mut(topic)
            && *sent < self.batch_size
            && is_led(partition)
        {
            *sent += bytes;
            return Some(*partition);
        }
        let led = Vec::from_iter((0..leaders.len()).filter(is_led));
        let available = if led.is_empty() { (0..leaders.len()).collect() } else { led };
        let partition = *available.get((self.next_random() % available.len().max(1) as u64) as usize)?;
        self.topics.insert(topic.clone(), (partition, bytes));
        Some(partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_javas_clients_hash_them() {
        // Computed by Utils.murmur2.
        let table: [(&[u8], i32); 6] = [
            (b"21", -973_932_308),
            (b"foobar", -790_332_482),
            (b"a-little-bit-long-string", -985_981_536),
            (b"a-little-bit-longer-string", -1_486_304_829),
            (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            (b"abc", 479_470_107),
        ];
        for (key, hash) in table {
            assert_eq!(murmur2(key), hash);
        }
    }

    #[test]
    fn records_without_keys_change_the_partition_after_a_batch() {
        let (mut sticky, topic) = (Sticky::new(100, 42), Arc::from("t"));
        let first = sticky.next(&topic, 60, &[Some(1); 3]).unwrap();
        assert_eq!(sticky.next(&topic, 60, &[Some(1); 3]), Some(first), "a batch is not full yet");
        let seen: std::collections::HashSet<_> =
            (0..50).map(|_| sticky.next(&topic, 100, &[Some(1); 3]).unwrap()).collect();
        assert_eq!(seen.len(), 3);
        assert_eq!(
            sticky.next(&topic, 1, &[None, None, None, Some(1)]),
            Some(3),
            "a partition without a leader is left"
        );
        assert_eq!(sticky.next(&topic, 1, &[]), None);
    }
}
