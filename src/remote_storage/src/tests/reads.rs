use super::*;
use corelog_ring::sim;
use futures_util::future::join_all;
use std::time::Duration;

fn uploaded(words: &str, segments: &[Local]) -> MemoryStore {
    let bucket = MemoryStore::default();
    block_on_test(async {
        let storage = in_memory(&bucket, words).await;
        for local in segments {
            local.copy(&storage).await.unwrap();
        }
    });
    bucket
}

/// Segments of about 1 MB.
fn partition(index: i32, count: i64) -> Vec<Local> {
    (0..count).map(|number| Local::new(index, number * 200, 100, 5000)).collect()
}

/// Runs the consumers at once in virtual time, at 50 ms a request on average.
fn measure(
    bucket: &MemoryStore,
    words: &'static str,
    consumers: Vec<Vec<Local>>,
    max_bytes: usize,
) -> (StorageStats, Duration) {
    let bucket = bucket.clone();
    bucket.set_faults(Faults { latency_max: Duration::from_millis(100), ..Faults::default() });
    sim::run(1, async move {
        let storage = in_memory(&bucket, words).await;
        let read = join_all(consumers.iter().map(|segments| consume(&storage, segments, max_bytes))).await;
        for (read, segments) in read.into_iter().zip(&consumers) {
            assert!(read.unwrap() == segments.iter().map(|local| &local.log[..]).collect::<Vec<_>>().concat());
        }
        let stats = storage.stats();
        println!("{words:?}, {} consumers, {max_bytes} a fetch: {:?}, {stats:?}", consumers.len(), sim::elapsed());
        assert!(stats.cache_bytes <= stats.cache_capacity_bytes);
        (stats, sim::elapsed())
    })
}

#[test]
fn any_read_returns_the_batches_that_a_local_read_would() {
    let (mut random, local) = (seeded(), Local::new(0, 1000, 60, 150));
    let batch_bytes = local.log.len() / 60;
    for words in [".chunk.size=100", ".chunk.size=1000 .compression.enabled=true", ""] {
        let bucket = uploaded(words, std::slice::from_ref(&local));
        block_on_test(async {
            let storage = in_memory(&bucket, ".fetch.chunk.cache.size=8000").await;
            for _ in 0..200 {
                let mut request = local.request(random.random_range(998..1123), random.random_range(0..3000));
                (request.min_one_batch, request.end_offset) =
                    (random.random(), request.offset.plus(random.random_range(1..20)));
                let first = ((request.offset.0 - 1000).max(0) as usize / 2).min(60);
                let fitting = (request.max_bytes / batch_bytes).max(request.min_one_batch.into());
                let end = (first + fitting)
                    .min(60)
                    .min(((request.end_offset.0 - 1000).max(0) as usize).div_ceil(2))
                    .max(first);
                let batches = storage.read_batches(request.clone()).await.unwrap();
                assert!(batches.records == local.log[first * batch_bytes..end * batch_bytes], "{words} {request:?}");
                assert_eq!(batches.end_of_segment, end == 60, "{request:?}");

                let (time, from) = (random.random_range(9990..11_220_i64), random.random_range(1000..1120));
                let found = storage.find_timestamp(local.segment(), TimestampMs(time), Offset(from)).await.unwrap();
                let expected = Some(((time + 9) / 10).max(from)).filter(|offset| *offset < 1120);
                assert_eq!(found.map(|it| (it.offset.0, it.leader_epoch.0)), expected.map(|offset| (offset, 3)));
            }
        });
    }
}

#[test]
fn each_byte_is_downloaded_once_for_small_fetches_and_for_ten_consumers() {
    let segments = partition(0, 8);
    let (bucket, stored) = (uploaded("", &segments), segments.iter().map(|local| local.log.len() as u64).sum::<u64>());
    for (consumers, max_bytes) in [(1, 1 << 20), (1, 1), (10, 50_000)] {
        let (stats, _) =
            measure(&bucket, ".fetch.chunk.cache.size=4000000", vec![segments.clone(); consumers], max_bytes);
        assert_eq!(stats.served_bytes, stored * consumers as u64);
        assert!(stats.downloaded_bytes < stored * 101 / 100);
    }
}

#[test]
fn reading_ahead_hides_the_latency_also_across_segments() {
    let segments = partition(0, 24);
    let bucket = uploaded("", &segments);
    let (_, with) = measure(&bucket, "", vec![segments.clone()], 1 << 19);
    let (_, without) = measure(&bucket, ".fetch.chunk.cache.prefetch.max.size=0", vec![segments], 1 << 19);
    assert!(with * 3 < without, "{with:?} {without:?} of virtual time");
}

#[test]
fn more_partitions_than_the_cache_holds_do_not_evict_each_other() {
    let partitions: Vec<_> = (0..40).map(|index| vec![Local::new(index, 0, 200, 1000)]).collect();
    let bucket = uploaded(".chunk.size=1024", &partitions.concat());
    let (stats, _) = measure(&bucket, ".fetch.chunk.cache.size=1500000", partitions, 25_000);
    assert!(stats.downloaded_bytes < stats.served_bytes * 13 / 10);
}

#[test]
fn a_single_read_downloads_one_block_and_a_flood_of_reads_is_refused() {
    let segments = partition(0, 3);
    let bucket = uploaded("", &segments);
    bucket.set_faults(Faults { latency_max: Duration::from_secs(1), ..Faults::default() });
    sim::run(1, async move {
        let storage = in_memory(&bucket, ".fetch.chunk.cache.size=4000000").await;
        let request = ReadRequest { following: vec![segments[1].segment()], ..segments[0].request(0, 1) };
        let reads = join_all((0..1030).map(|_| storage.read_batches(request.clone()))).await;
        assert_eq!(reads.iter().filter(|read| read.as_ref().is_err_and(|it| it.kind == ErrorKind::Busy)).count(), 6);
        corelog_ring::runtime::sleep(Duration::from_secs(5)).await;
        assert_eq!((storage.stats().get_requests, storage.stats().pending_reads), (2, 0));

        bucket.set_faults(Faults { latency_max: Duration::from_secs(1 << 30), ..Faults::default() });
        let error = storage.read_batches(segments[2].request(400, 1)).await.unwrap_err();
        assert!(error.to_string().contains("no answer within 600s"), "{error}");
        let error = storage.delete_segment(segments[2].segment()).await.unwrap_err();
        assert!(error.to_string().contains("no answer within 60s"), "{error}");
        assert!(storage.probe().await.unwrap_err().to_string().contains("no answer within 20s"));
    });
}

#[test]
fn a_store_that_fails_and_flips_bits_never_gives_wrong_records() {
    let (mut random, local) = (seeded(), Local::new(0, 0, 100, 10));
    let (bucket, batch_bytes) = (uploaded(".chunk.size=256", std::slice::from_ref(&local)), local.log.len() / 100);
    bucket.set_faults(Faults { fail_one_in: 5, corrupt_one_in: 2, ..Faults::default() });
    sim::run(random.random(), async move {
        let (storage, mut served) = (in_memory(&bucket, ".fetch.chunk.cache.size=3000").await, 0);
        for first in (0..500).map(|_| random.random_range(0..100)) {
            if let Ok(batches) = storage.read_batches(local.request(2 * first as i64, 500)).await {
                assert!(!batches.records.is_empty() && local.log[first * batch_bytes..].starts_with(&batches.records));
                served += 1;
            }
        }
        assert!((50..500).contains(&served), "{served}");
    });
}

#[test]
fn a_flipped_bit_stops_a_consumer_there_with_and_without_our_checksums() {
    let local = Local::new(0, 0, 100, 500);
    let batch_bytes = local.log.len() / 100;
    // A batch's own checksum does not cover its leader epoch, at byte 15.
    for (has_checksums, within_batch) in [(true, 15), (false, 100)] {
        let bucket = uploaded(".chunk.size=1024", std::slice::from_ref(&local));
        let (log, manifest) = (key_ending(&bucket, ".log"), key_ending(&bucket, "manifest"));
        if !has_checksums {
            let text = String::from_utf8(bucket.get(&manifest).unwrap().into()).unwrap();
            bucket.insert(&manifest, text.replace("corelogChecksums", "other").into());
        }
        let mut flipped = local.log.clone();
        flipped[50 * batch_bytes + within_batch] ^= 1;
        bucket.insert(&log, flipped.into());
        block_on_test(async {
            let storage = in_memory(&bucket, "").await;
            let before = storage.read_batches(local.request(0, 1 << 20)).await.unwrap();
            assert!((98..=100).contains(&before.next_offset.0) && !before.end_of_segment);
            let error = storage.read_batches(local.request(before.next_offset.0, 1 << 20)).await.unwrap_err();
            assert!(error.kind == ErrorKind::Corrupt && error.to_string().contains(&log), "{error}");
            assert_eq!(storage.stats().last_error.map(|(_, error)| error), Some(error));
            if !has_checksums {
                let after = storage.read_batches(local.request(102, 1 << 20)).await.unwrap();
                assert!(after.records == local.log[51 * batch_bytes..], "a consumer can seek past the batch");
                storage.read_batches(local.request(100, 1 << 20)).await.unwrap_err();
            }
            bucket.insert(&log, local.log.clone().into());
            assert!(consume(&storage, std::slice::from_ref(&local), 5000).await.unwrap() == local.log);
        });
    }
}

#[test]
fn a_lowered_offset_in_a_segment_of_the_plugin_is_an_error_and_skips_no_batch() {
    let local = Local::new(0, 1000, 10, 10);
    for damaged in [0, 5] {
        let bucket = uploaded("", std::slice::from_ref(&local));
        let (log, manifest) = (key_ending(&bucket, ".log"), key_ending(&bucket, "manifest"));
        let text = String::from_utf8(bucket.get(&manifest).unwrap().into()).unwrap();
        bucket.insert(&manifest, text.replace("corelogChecksums", "other").into());
        let mut flipped = local.log.clone();
        flipped[damaged * local.log.len() / 10 + 6] ^= 1;
        bucket.insert(&log, flipped.into());
        let read =
            block_on_test(async { consume(&in_memory(&bucket, "").await, std::slice::from_ref(&local), 1).await });
        assert_eq!(read.map(|records| records.len()).map_err(|error| error.kind), Err(ErrorKind::Corrupt));
    }
}

#[test]
fn single_looks_at_a_topic_take_no_read_ahead_from_a_consumer() {
    let (segments, other) = (partition(0, 4), Local::new(1, 0, 300, 1));
    let bucket = uploaded("", &[&segments[..], std::slice::from_ref(&other)].concat());
    sim::run(1, async move {
        let storage = in_memory(&bucket, ".fetch.chunk.cache.size=16000000").await;
        for batch in (0..300).rev() {
            storage.read_batches(other.request(2 * batch, 1)).await.unwrap();
        }
        let following: Vec<_> = segments[1..].iter().map(Local::segment).collect();
        let mut request = ReadRequest { following, ..segments[0].request(0, 400_000) };
        for _ in 0..2 {
            request.offset = storage.read_batches(request.clone()).await.unwrap().next_offset;
        }
        corelog_ring::runtime::sleep(Duration::from_secs(1)).await;
        assert!(storage.stats().downloaded_bytes > 1_900_000, "{:?}", storage.stats());
    });
}

#[test]
fn a_torn_batch_is_told_from_a_wrong_length() {
    let log = Local::new(0, 10, 2, 50).log;
    let is_torn = |len: usize, first: i64| {
        let mut rest = log[..len].to_vec();
        rest[9] ^= 1;
        crate::format::batch::is_torn(&mut rest, Offset(first)..=Offset(20))
    };
    assert!((10..log.len() / 2).all(|len| is_torn(len, 10) && !is_torn(len, 11)));
    assert!(!is_torn(log.len() / 2, 10) && !is_torn(log.len(), 10));
}
