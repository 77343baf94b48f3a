use super::*;
use crate::test_support::{PACKED, entry, packed, wrapper};
use crate::{BatchBuilder, ControlType};
use corelog_base::{ProducerEpoch, TimestampMs};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

fn plain(offset: i64, count: usize) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Offset(offset));
    (0..count).for_each(|_| batch.append(TimestampMs(1), None, Some(b"value"), &[]));
    batch.build().to_vec()
}

fn fetched(batches: &[Vec<u8>]) -> FetchedBatches {
    FetchedBatches::new(batches.concat().into(), Offset::ZERO, 1000)
}

/// The offsets of the records, and the number of unreadable batches.
fn read(batches: &mut FetchedBatches) -> (Vec<i64>, usize) {
    let mut offsets = Vec::new();
    let results = batches.map(|batch| batch?.for_each_record(&mut |offset, _| offsets.push(offset.0)));
    let unreadable = results.filter(Result::is_err).count();
    (offsets, unreadable)
}

fn batch(offset: i64, producer: i64, marker: Option<ControlType>) -> Vec<u8> {
    let mut batch =
        BatchBuilder::new(Offset(offset)).producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
    match marker {
        Some(kind) => batch.append_control(TimestampMs(1), kind, &[0; 6]),
        None => batch.append(TimestampMs(1), Some(b"a"), None, &[]),
    }
    batch.build().to_vec()
}

#[test]
fn damage_in_an_aborted_transaction_hides_no_committed_record_and_shows_no_aborted_one() {
    for (damaged, first) in [(0, 0), (1, 0), (2, 0), (2, 2)] {
        let markers = [None, None, Some(ControlType::Abort), None, Some(ControlType::Commit)];
        let mut log = Vec::from_iter((0..).zip(markers).map(|(offset, marker)| batch(offset, 7, marker)));
        *log[damaged].last_mut().unwrap() ^= 1;
        let (mut from, mut offsets) = (first, Vec::new());
        while from < log.len() {
            let aborted = Vec::from_iter((from <= 2).then_some((0, 7)));
            let mut batches =
                FetchedBatches::new(log[from..].concat().into(), Offset(from as i64), 1000).with_aborted(aborted);
            offsets.extend(read(&mut batches).0);
            from = batches.position().0 as usize;
        }
        assert_eq!(offsets, [3], "batch {damaged} is damaged");
    }
}

#[test]
fn aborted_records_markers_and_a_cut_batch_are_left_out() {
    let abort = batch(3, 7, Some(ControlType::Abort));
    let log = [batch(0, 8, None), batch(1, 7, None), batch(2, 9, None), abort, batch(4, 7, None)];
    let mut batches = fetched(&[log.concat(), plain(5, 1)[..65].to_vec()]).with_aborted(vec![(2, 9), (1, 7)]);
    assert_eq!((batches.end_offset(), batches.has_compression()), (Offset(5), false));
    assert_eq!(read(&mut batches), (vec![0, 4], 0));
    assert_eq!((batches.position(), batches.remaining().len()), (Offset(5), 65));
}

#[test]
fn the_formats_0_and_1_are_read_like_format_2() {
    for magic in [0, 1] {
        let compressed = wrapper(magic, 1, 5, Compression::Gzip, &[(None, Some("b")), (Some("k"), None)]);
        let mut batches = fetched(&[entry(magic, 0, 5, 0, None, Some(b"a")), compressed, plain(3, 1)]);
        assert!(batches.has_compression());
        assert_eq!(read(&mut batches), (vec![0, 1, 2, 3], 0));
    }
}

#[test]
fn a_batch_beyond_the_limit_is_unreadable() {
    for codec in PACKED {
        let mut batches = fetched(&[packed(&plain(0, 200), codec), packed(&plain(200, 1), codec)]);
        assert_eq!(read(&mut batches), (vec![200], 1));
    }
}

#[test]
fn a_damaged_batch_yields_no_record_and_does_not_skip_the_next() {
    let seed = corelog_base::test_support::seed();
    let mut random = StdRng::seed_from_u64(seed);
    for _ in 0..2000 {
        let mut damaged = if random.random() { plain(0, 3) } else { entry(1, 2, 5, 0, None, Some(b"a")) };
        // What the checksum covers in both formats.
        let at = random.random_range(17..damaged.len());
        damaged[at] ^= 1 << random.random_range(0..8);
        let mut alone = fetched(&[damaged.clone()]);
        assert_eq!(read(&mut alone), (vec![], 1));
        assert!((1..=3).contains(&alone.position().0));
        assert_eq!(read(&mut fetched(&[damaged, plain(3, 1)])), (vec![3], 1));
    }
}
