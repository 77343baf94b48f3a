mod conditions;
mod model;

use super::decoder::may_generate;
use super::scan::{Match, Merge, Step};
use super::text::{Case, Needle};
use super::*;
use bytes::Bytes;
use corelog_base::state_budget::Budget;
use corelog_base::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use corelog_cluster::peer::leader::Fetched;
use corelog_record::control::EndTxnMarker;
use corelog_record::{BatchBuilder, BatchView};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

fn seeded() -> StdRng {
    let seed = corelog_base::test_support::seed();
    StdRng::seed_from_u64(seed)
}

fn text_filter(text: Option<&str>) -> Filter {
    Filter::new(Query { text: text.map(String::from), ..Query::default() }).unwrap()
}

fn header(batch: &Bytes) -> &BatchHeader {
    BatchView::parse(batch).unwrap().header()
}

/// As a broker answers: the first batch whole, and the last one cut off.
fn fetch(log: &[Bytes], (offset, bytes_max): (i64, i32)) -> Vec<u8> {
    let rest = &log[log.partition_point(|batch| header(batch).next_offset().0 <= offset)..];
    let mut fetched = rest.concat();
    fetched.truncate(rest.first().map_or(0, Bytes::len).max(bytes_max as usize));
    fetched
}

/// All matches, and the bytes that were fetched for them.
fn search(logs: &[Vec<Bytes>], filter: &Filter) -> (Vec<Match>, usize) {
    let end = |log: &Vec<Bytes>| log.last().map_or(0, |batch| header(batch).next_offset().0);
    let mut merge = Merge::new(&Vec::from_iter((0..).zip(logs.iter().map(|log| 0..end(log)))));
    let (mut matches, mut bytes) = (Vec::new(), 0);
    while let Some(step) = merge.step() {
        match step {
            Step::Found(found) => matches.push(found),
            Step::Read(mut scan) => {
                let fetched = fetch(&logs[scan.partition as usize], scan.next_fetch());
                bytes += fetched.len();
                assert_eq!(scan.add(&fetched.into(), filter, &Schemas::None, &Budget::default(), &|| true), None);
                merge.put(scan);
            }
        }
    }
    (matches, bytes)
}

#[test]
fn every_match_is_found_once_and_newest_first_whatever_the_batches_and_gaps() {
    let mut random = seeded();
    for _ in 0..20 {
        let mut logs = vec![Vec::<Bytes>::new(); random.random_range(1..5)];
        let (mut all, mut timestamp, share) = (Vec::new(), 0, [0.002, 0.3, 1.0][random.random_range(0..3)]);
        for _ in 0..random.random_range(0..80) {
            let partition = random.random_range(0..logs.len());
            let gap = if random.random_bool(0.1) { random.random_range(1..1 << 40) } else { 0 };
            let base = logs[partition].last().map_or(0, |batch| header(batch).next_offset().0) + gap;
            let mut batch = BatchBuilder::new(Offset(base));
            for offset in base..base + [1, 7, 130][random.random_range(0..3)] {
                timestamp += 1;
                let is_match = random.random_bool(share);
                let value = if is_match { "needle" } else { "hay" }.repeat(random.random_range(1..40));
                batch.append(TimestampMs(timestamp), None, Some(value.as_bytes()), &[]);
                all.push((Match { timestamp, partition: partition as i32, offset }, is_match));
            }
            logs[partition].push(batch.build());
        }
        for text in [None, Some("needle")] {
            let expected = all.iter().rev().filter(|(_, is_match)| *is_match || text.is_none()).map(|it| it.0);
            assert_eq!(search(&logs, &text_filter(text)).0, Vec::from_iter(expected));
        }
    }
}

#[test]
fn reading_backwards_fetches_little_twice() {
    let batch = |number: i64| {
        let mut batch = BatchBuilder::new(Offset(number * 16));
        (0..16).for_each(|_| batch.append(TimestampMs(number), None, Some(&[b'x'; 1000]), &[]));
        batch.build()
    };
    let log = Vec::from_iter((0..1000).map(batch));
    let size: usize = log.iter().map(Bytes::len).sum();
    let (matches, bytes) = search(&[log], &text_filter(Some("needle")));
    assert!(matches.is_empty() && (size..size + size / 10).contains(&bytes), "{bytes} for {size}");
}

#[test]
fn damaged_batches_end_no_search_and_never_make_it_loop() {
    let mut random = seeded();
    let mut batch = BatchBuilder::new(Offset(0));
    (0..10).for_each(|_| batch.append(TimestampMs(1), Some(b"\0\x01k"), Some(b"\0\0needle"), &[("h", None)]));
    let (batch, schemas) = (batch.build(), Schemas::of_internal_topic("__consumer_offsets").unwrap());
    for _ in 0..2000 {
        let mut damaged = batch.to_vec();
        damaged[random.random_range(0..batch.len())] = random.random();
        let mut merge = Merge::new(&[(0, 0..10)]);
        for _ in 0..100 {
            if let Some(Step::Read(mut scan)) = merge.step() {
                scan.next_fetch();
                scan.add(&damaged.clone().into(), &text_filter(Some("needle")), &schemas, &Budget::default(), &|| true);
                merge.put(scan);
            }
        }
        assert!(merge.is_done(), "{damaged:?}");
    }
}

#[test]
fn keys_headers_and_text_match_in_their_usual_spellings() {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(TimestampMs(1), Some(&7_i64.to_be_bytes()), Some(br#""J\u00fcrgen""#), &[("trace", Some(b"abc"))]);
    batch.append(TimestampMs(2), Some(b"7"), Some("Jürgen".as_bytes()), &[("trace", None)]);
    batch.append(TimestampMs(3), Some(b"77"), None, &[]);
    let logs = [vec![batch.build()]];
    let some = |text: &str| Some(text.to_owned());
    for (query, expected) in [
        (Query { key: some("7"), ..Query::default() }, &[1, 0][..]),
        (Query { text: some("Jürgen"), ..Query::default() }, &[1, 0]),
        (Query { text: some("abc"), ..Query::default() }, &[0]),
        (Query { header: some("trace"), ..Query::default() }, &[1, 0]),
        (Query { header: some("trace = abc"), ..Query::default() }, &[0]),
        (Query { text: some("7"), from_ms: Some(2), until_ms: Some(2), ..Query::default() }, &[1]),
    ] {
        let found = search(&logs, &Filter::new(query).unwrap()).0;
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.offset)), expected);
    }
}

#[test]
fn only_words_that_must_come_from_a_string_spare_the_decoding() {
    let schema =
        r#"{"type":"record","name":"R","fields":[{"name":"state","type":{"type":"enum","symbols":["OPEN"]}}]}"#;
    assert!(may_generate(schema, &Needle::new("Open", Case::Ignored)));
    let may_generate = |schema, word| may_generate(schema, &Needle::new(word, Case::Exact));
    for word in ["x\u{fffd}", "OPEN", "state", "4711", "-1.5", "2027-01-01T", "ru", "x\":", ""] {
        assert!(may_generate(schema, word), "{word}");
    }
    assert!(!may_generate(schema, "order-4711"));
    assert!(may_generate(r#""bytes""#, "order-4711"));
}

#[test]
fn records_have_the_outcome_of_their_own_transaction() {
    let data = |offset, producer| {
        let mut batch =
            BatchBuilder::new(Offset(offset)).producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
        batch.append(TimestampMs(1), None, Some(b"v"), &[]);
        batch.build().to_vec()
    };
    let abort = EndTxnMarker { commit: false, coordinator_epoch: 0 };
    let mut marker = BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), abort, TimestampMs(1)).build().to_vec();
    marker[7] = 2;
    let records = [data(0, 1), data(1, 2), marker, data(3, 1), data(4, 3)].concat().into();
    let fetched = Fetched { records, aborted: vec![(0, 1)], last_stable_offset: Offset(4), ..Fetched::default() };
    let mut page = Page::of([0, 1, 3, 4].into());
    page.add(&fetched, &Schemas::None, &Columns::default(), &Budget::default()).unwrap();
    let outcomes = Vec::from_iter(page.records.iter().map(|(_, record)| record["outcome"].as_str().unwrap()));
    assert_eq!(outcomes, ["aborted", "committed", "committed", "pending"]);
}

#[test]
fn a_search_that_is_late_stops_inside_a_large_batch() {
    let mut batch = BatchBuilder::new(Offset(0));
    (0..4).for_each(|_| batch.append(TimestampMs(1), None, Some(&vec![b'x'; 600_000]), &[]));
    let batch = batch.build();
    let (matches, bytes) = search(&[vec![batch.clone()]], &text_filter(Some("x")));
    assert_eq!((matches.len(), bytes), (4, 2 * batch.len()));
}
