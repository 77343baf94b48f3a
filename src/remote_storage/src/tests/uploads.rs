use super::*;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::KeyPair as _;
use base64::Engine;
use corelog_record::Compression;
use std::path::Path;
use std::time::Duration;

fn on_directory(root: &Path, words: &str) -> Result<RemoteStorage, corelog_config::ConfigError> {
    let words = format!("{URL_KEY}=file://{} {words}", root.display());
    block_on(RemoteStorage::start(StorageConfig::from_properties(&properties(&words))?))
}

/// As an editor on Windows saves them.
fn write_key_pair(dir: &Path, name: &str) {
    let pair = KeyPair::generate(KeySize::Rsa2048).unwrap();
    let private = pair.as_der().unwrap();
    for (half, der) in [("public", pair.public_key().as_ref()), ("private", private.as_ref())] {
        let body = base64::engine::general_purpose::STANDARD.encode(der);
        let text = format!("\u{feff}-----BEGIN KEY-----\r\n{body}\r\n-----END KEY-----\r\n");
        std::fs::write(dir.join(format!("{name}.{half}")), text).unwrap();
    }
}

#[test]
fn an_encrypted_segment_needs_its_key_pair_also_after_encryption_is_turned_off() {
    let (root, local) = (tempfile::tempdir().unwrap(), Local::new(0, 0, 30, 100));
    let (root, segments) = (root.path(), [local.clone()]);
    ["a", "b"].into_iter().for_each(|name| write_key_pair(root, name));
    let pair = |public: &str, private: &str| {
        let (key, dir) = (".encryption.key.pairs", root.display());
        format!(
            "{key}=k {key}.k.public.key.file={dir}/{public}.public {key}.k.private.key.file={dir}/{private}.private"
        )
    };
    assert!(on_directory(root, &pair("a", "b")).err().unwrap().to_string().contains("not two halves"));
    for compression in [false, true] {
        let on = format!(".encryption.enabled=true .encryption.key.pair.id=k .compression.enabled={compression}");
        block_on(local.copy(&on_directory(root, &format!("{} {on} .chunk.size=999", pair("a", "a"))).unwrap()))
            .unwrap();
        let storage = on_directory(root, &pair("a", "a")).unwrap();
        assert!(block_on(consume(&storage, &segments, 700)).unwrap() == local.log);
        assert_eq!(block_on(storage.read_index(local.segment(), IndexType::LeaderEpoch)).unwrap(), "epochs");
    }
    for words in [String::new(), pair("b", "b")] {
        let error = block_on(consume(&on_directory(root, &words).unwrap(), &segments, 700)).unwrap_err();
        assert!(
            error.kind == ErrorKind::Misconfigured && error.to_string().contains("encryption.key.pairs"),
            "{error}"
        );
    }
}

#[test]
fn a_directory_takes_a_segment_in_parts_and_keeps_nothing_after_its_deletion() {
    let (outer, local) = (tempfile::tempdir().unwrap(), Local::new(2, 40, 60, 100_000));
    let root = outer.path().join("store");
    std::fs::create_dir(&root).unwrap();
    let storage = on_directory(&root, ".key.prefix=p/x-").unwrap();
    block_on(storage.probe()).unwrap();
    let mut damaged = local.clone();
    *damaged.log.last_mut().unwrap() ^= 1;
    assert_eq!(block_on(damaged.copy(&storage)).unwrap_err().kind, ErrorKind::Local);
    assert_eq!(block_on(storage.list_segments("a-b", local.segment().partition)).unwrap(), []);
    block_on(local.copy(&storage)).unwrap();
    assert!(block_on(consume(&storage, std::slice::from_ref(&local), 1 << 20)).unwrap() == local.log);
    let segment = local.segment();
    let log = root.join(format!("p/x-a-b-{}/2/{:020}-{}.log", segment.partition.topic_id, 40, segment.id));
    assert!(std::fs::read(&log).unwrap() == local.log);
    assert_eq!(block_on(storage.list_topics()).unwrap(), [("a-b".to_owned(), segment.partition.topic_id)]);
    assert_eq!(block_on(storage.list_partitions("a-b", segment.partition.topic_id)).unwrap(), [2]);
    let listed = block_on(storage.list_segments("a-b", segment.partition)).unwrap();
    assert_eq!(listed, [ListedSegment { segment: segment.clone(), is_complete: true }]);
    assert_eq!(block_on(storage.read_metadata(segment.clone())).unwrap(), local.metadata);

    std::fs::rename(&root, outer.path().join("unmounted")).unwrap();
    for error in
        [block_on(storage.delete_segment(segment.clone())).unwrap_err(), block_on(storage.probe()).unwrap_err()]
    {
        assert!(error.to_string().contains(URL_KEY) && !root.exists(), "{error}");
    }
    std::fs::rename(outer.path().join("unmounted"), &root).unwrap();
    std::fs::write(format!("{}#1", log.display()), "left by a killed upload").unwrap();
    (0..2).for_each(|_| block_on(storage.delete_segment(segment.clone())).unwrap());
    assert_eq!(std::fs::read_dir(&root).unwrap().count(), 0);
}

#[test]
fn a_deletion_after_a_failed_or_cancelled_copy_leaves_nothing() {
    let (mut random, bucket, local) = (seeded(), MemoryStore::default(), Local::new(0, 0, 3, 10));
    bucket.set_faults(Faults { latency_max: Duration::from_millis(2), fail_one_in: 6, ..Faults::default() });
    block_on_test(async {
        let storage = in_memory(&bucket, "").await;
        for _ in 0..40 {
            let copy = local.copy(&storage);
            corelog_ring::runtime::sleep(Duration::from_micros(random.random_range(0..4000))).await;
            drop(copy);
            while storage.delete_segment(local.segment()).await.is_err() {}
            assert_eq!(bucket.keys(), [""; 0]);
        }
    });
}

#[test]
fn a_damaged_local_segment_or_too_much_custom_metadata_is_not_uploaded() {
    let (bucket, local) = (MemoryStore::default(), Local::new(0, 0, 3, 10));
    let mut flipped = local.clone();
    flipped.log[70] ^= 1;
    block_on_test(async {
        let storage = in_memory(&bucket, "").await;
        for damaged in [flipped, Local { log: local.log[1..].to_vec(), ..local.clone() }] {
            assert_eq!(damaged.copy(&storage).await.unwrap_err().kind, ErrorKind::Local);
        }
        let words = ".custom.metadata.fields.include=OBJECT_KEY remote.log.metadata.custom.metadata.max.bytes=20";
        let error = local.copy(&in_memory(&bucket, words).await).await.unwrap_err();
        assert!(error.to_string().contains("custom.metadata.max.bytes"), "{error}");
    });
    assert!(bucket.keys().is_empty());
}

#[test]
fn the_heuristic_does_not_compress_compressed_batches() {
    let plain = Local::new(0, 0, 1, 1000);
    let log = corelog_record::test_support::packed(&plain.log, Compression::Lz4);
    let packed = Local {
        metadata: SegmentMetadata { size_bytes: log.len() as u32, ..plain.metadata.clone() },
        log,
        ..plain.clone()
    };
    for (local, is_stored_as_it_is) in [(plain, false), (packed, true)] {
        let (bucket, words) = (MemoryStore::default(), ".compression.enabled=true .compression.heuristic.enabled=true");
        block_on_test(async { local.copy(&in_memory(&bucket, words).await).await.unwrap() });
        assert_eq!(bucket.get(&key_ending(&bucket, ".log")).unwrap() == local.log, is_stored_as_it_is);
    }
}
