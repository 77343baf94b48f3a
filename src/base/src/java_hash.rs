//! Java's `String.hashCode` and Kafka's `Utils.abs`: they place groups and transactions on partitions.
//! `Utils.murmur2` places records by their keys.

/// `String.hashCode()`: over UTF-16 code units, wrapping.
pub fn hash_code(s: &str) -> i32 {
    s.encode_utf16().fold(0i32, |h, unit| h.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// `Utils.abs(hashCode) % partitions`, where `abs(i32::MIN)` is 0. Zero partitions give 0.
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    let hash = hash_code(key);
    let abs = if hash == i32::MIN { 0 } else { hash.abs() };
    abs.checked_rem(partitions).unwrap_or(0)
}

/// Sorts ids as Kafka's coordinators list them: by the slot in a table with Fibonacci hashing. Within a slot, Kafka's order
/// depends on the table's history.
pub fn listing_order(id: &str) -> u64 {
    (i64::from(hash_code(id)) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Kafka's hash of keys: MurmurHash2 with 32 bits and its seed.
pub fn murmur2(data: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ data.len() as u32;
    let (chunks, rest) = data.as_chunks::<4>();
    for chunk in chunks {
        let mut k = u32::from_le_bytes(*chunk);
        k = k.wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        let tail = rest.iter().rev().fold(0_u32, |tail, byte| (tail << 8) | u32::from(*byte));
        hash = (hash ^ tail).wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    (hash ^ (hash >> 15)) as i32
}

/// The partition of a key among `count`.
pub fn partition_of_key(key: &[u8], count: usize) -> usize {
    (murmur2(key) & i32::MAX) as usize % count.max(1)
}

/// The order in which a `java.util.HashMap` that grew from 16 buckets gives back keys put in this order: Kafka's tools
/// print some lists so.
pub fn hash_map_order<T>(items: &mut [T], key: impl Fn(&T) -> &str) {
    let mut buckets = 16_usize;
    while items.len() * 4 > buckets * 3 {
        buckets *= 2;
    }
    let bucket = |item: &T| {
        let hash = hash_code(key(item)) as u32;
        (hash ^ (hash >> 16)) as usize & (buckets - 1)
    };
    // A stable sort: within a bucket they stay in the order they came.
    items.sort_by_key(bucket);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agrees_with_java() {
        assert_eq!(hash_code(""), 0);
        assert_eq!(hash_code("polygenelubricants"), i32::MIN);
        assert_eq!(partition_for("polygenelubricants", 50), 0);
        assert_eq!(partition_for("my-group", 50), 12);
    }

    #[test]
    fn keys_come_in_the_order_of_a_java_hash_map() {
        // As `new HashMap<>(Map.of(...)).keySet()` printed them, also after growing to 32 buckets.
        let mut few = ["retention.ms", "cleanup.policy", "segment.bytes", "max.message.bytes"];
        hash_map_order(&mut few, |key| key);
        assert_eq!(few, ["cleanup.policy", "max.message.bytes", "retention.ms", "segment.bytes"]);
        let mut many: Vec<String> = (0..20).map(|i| format!("key-{i}")).collect();
        hash_map_order(&mut many, |key| key);
        let many: Vec<&str> = many.iter().map(|key| &key["key-".len()..]).collect();
        assert_eq!(many.join(" "), "18 17 19 14 13 16 15 1 10 0 12 11 5 4 3 2 9 8 7 6");
    }
}
