//! The vectors were written by Apache Kafka 4.3.1 with version 1.0.0 of Aiven's plugin.

use super::*;
use crate::config::CustomField::*;
use crate::format::batch::BatchChecker;
use crate::format::chunk_index::{ChunkIndex, StoredSizes};
use crate::format::manifest::Manifest;
use crate::format::names::SegmentKey;

fn vector(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/../../tests/vectors/remote_segment/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn manifests_are_written_in_the_bytes_of_the_plugin() {
    for name in ["plain.rsm-manifest", "compressed.rsm-manifest"] {
        let bytes = vector(name);
        assert_eq!(String::from_utf8(Manifest::decode(&bytes).unwrap().encode().unwrap()), String::from_utf8(bytes));
    }
}

#[test]
fn a_compressed_segment_of_the_plugin_is_found_by_its_custom_metadata() {
    let metadata = Manifest::decode(&vector("compressed.rsm-manifest")).unwrap().metadata.unwrap();
    let name = "compressed-3IbMRRDBTEWEBDWKB3GkUw/0/00000000000000000000-qQ0sa27KT6q5J1kXaI9CkA";
    let custom = SegmentKey::new("sample/", &metadata.segment)
        .unwrap()
        .custom_metadata(&[RemoteSize, ObjectPrefix, ObjectKey], 1935);
    assert_eq!(
        custom.as_deref(),
        Some(&[b"\x03\x00\x02\x9e\x1e\x01\x08\x08sample/\x02\x50\x50", name.as_bytes()].concat()[..])
    );
    let bucket = MemoryStore::default();
    for suffix in ["log", "indexes", "rsm-manifest"] {
        bucket.insert(&format!("sample/{name}.{suffix}"), vector(&format!("compressed.{suffix}")).into());
    }
    let mut local = Local { metadata, ..Local::new(0, 0, 1, 1) };
    local.metadata.segment.custom_metadata = custom;
    block_on_test(async {
        let storage = in_memory(&bucket, ".key.prefix=changed/").await;
        assert_eq!(
            crc32c::crc32c(&consume(&storage, std::slice::from_ref(&local), 1000).await.unwrap()),
            3_920_487_900
        );
        let found = storage.find_timestamp(local.segment(), TimestampMs(1_700_000_050_500), Offset(0)).await.unwrap();
        assert_eq!(found.map(|found| found.offset), Some(Offset(50)));
        storage.delete_segment(local.segment()).await.unwrap();
    });
    assert!(bucket.keys().is_empty());
}

#[test]
fn chunk_sizes_of_every_width_survive() {
    let mut random = seeded();
    for (count, spread) in [(0, 1), (1, 1), (2, 1), (9, 1 << 8), (9, 1 << 16), (9, 1 << 24), (9, 1 << 26)] {
        let ends = (0..count).scan(0, |end, _| {
            *end += random.random_range(1..=spread);
            Some(*end)
        });
        let stored = StoredSizes::Variable { ends: ends.collect() };
        let chunks = ChunkIndex { chunk_bytes: 1 << 26, segment_bytes: count << 26, stored };
        let manifest =
            Manifest { chunks, indexes: [None; 5], is_compressed: true, key: None, metadata: None, checksums: None };
        assert_eq!(Manifest::decode(&manifest.encode().unwrap()), Ok(manifest));
    }
}

#[test]
fn a_changed_manifest_gives_the_right_records_or_an_error() {
    let (mut random, bucket, local) = (seeded(), MemoryStore::default(), Local::new(0, 0, 20, 100));
    for words in [".chunk.size=500", ".chunk.size=500 .compression.enabled=true"] {
        block_on_test(async {
            local.copy(&in_memory(&bucket, words).await).await.unwrap();
            let key = key_ending(&bucket, "manifest");
            let original = bucket.get(&key).unwrap();
            for _ in 0..300 {
                let (mut changed, at) = (original.to_vec(), random.random_range(0..original.len()));
                match random.random_range(0..3) {
                    0 => changed.truncate(at),
                    1 => changed[at] ^= 1 << random.random_range(0..8),
                    _ => changed.insert(at, random.random_range(b'0'..=b'9')),
                }
                bucket.insert(&key, changed.into());
                if let Ok(batches) = in_memory(&bucket, "").await.read_batches(local.request(21, 1 << 20)).await {
                    assert!(local.log[local.log.len() / 2..].starts_with(&batches.records));
                }
            }
        });
    }
}

#[test]
fn batches_are_checked_wherever_the_pieces_end() {
    let (mut random, log) = (seeded(), Local::new(0, 0, 5, 20).log);
    let check = |log: &[u8], piece_bytes| {
        let mut checker = BatchChecker::new(log.len());
        log.chunks(piece_bytes).try_for_each(|piece| checker.check(piece)).and_then(|()| checker.finish())
    };
    for piece_bytes in 1..=log.len() {
        assert_eq!(check(&log, piece_bytes), Ok(()));
        assert!(check(&log[..log.len() - random.random_range(1..log.len() / 5)], piece_bytes).is_err());
        let mut flipped = log.clone();
        flipped[random.random_range(0..5) * log.len() / 5 + random.random_range(17..log.len() / 5)] ^= 4;
        assert!(check(&flipped, piece_bytes).is_err());
        let mut raised = log.clone();
        raised[random.random_range(0..4) * log.len() / 5 + 5] ^= 1;
        assert!(check(&raised, piece_bytes).is_err(), "a wrong base offset");
    }
}
