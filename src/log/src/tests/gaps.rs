//! When a compacted replica may differ from the others.

use crate::gaps::{Compaction, Fetch, Fill, GAPS_FILE, GapHistory};
use corelog_base::Offset;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

fn compaction(finished: i64, removed: i64) -> Compaction {
    Compaction {
        started_before: Offset(finished),
        finished_before: Offset(finished),
        tombstones_removed_before: Offset(removed),
        ..Compaction::default()
    }
}

/// Each fetch has a gap, and is given by the follower's log end offset and the leader's compaction.
fn differs_after(fetches: &[(i64, Compaction)]) -> bool {
    let mut gaps = GapHistory::default();
    for &(end, leader) in fetches {
        let fetch =
            Fetch { log_end: Offset(end), is_log_empty: end == 0, has_gap: true, is_end_unconfirmed: false, leader };
        gaps.note_fetch(&fetch);
        let once = gaps.clone();
        gaps.note_fetch(&fetch);
        assert_eq!(gaps, once, "the follower would never append");
    }
    gaps.may_differ
}

#[test]
fn a_follower_differs_only_if_the_leader_has_removed_a_tombstone_that_it_had_not_fetched() {
    assert!(!differs_after(&[(10, compaction(90, 10))]));
    assert!(differs_after(&[(10, compaction(90, 11))]));
}

#[test]
fn a_copy_needs_the_tombstones_for_the_values_that_its_sources_still_had() {
    assert!(!differs_after(&[(0, compaction(50, 20)), (10, compaction(90, 50))]));
    assert!(differs_after(&[(0, compaction(50, 20)), (10, compaction(90, 51))]));
    assert!(differs_after(&[(0, compaction(50, 40)), (10, compaction(5, 0)), (20, compaction(50, 40))]));
}

#[test]
fn a_repair_refuses_a_source_with_deleted_records_and_reports_one_without_tombstones() {
    let (safe, differs, is_unsafe) = ((false, false), (true, false), (false, true));
    for (own, source, has_transactions, expected) in [
        (compaction(50, 40), compaction(50, 40), true, safe),
        (compaction(20, 0), compaction(90, 80), true, safe),
        (compaction(10, 0), compaction(90, 10), false, safe),
        // The hole may have held the tombstone for an earlier value.
        (compaction(10, 0), compaction(90, 11), false, differs),
        (compaction(0, 0), Compaction { may_differ: true, ..compaction(0, 0) }, false, differs),
        // The source has values whose tombstones are gone here.
        (compaction(50, 40), compaction(39, 0), false, is_unsafe),
        (compaction(50, 0), compaction(0, 0), false, safe),
        (compaction(50, 0), compaction(0, 0), true, is_unsafe),
        // The source has records whose transaction marker may be gone here.
        (compaction(50, 25), compaction(30, 0), true, is_unsafe),
        (compaction(50, 25), compaction(50, 0), true, is_unsafe),
        (compaction(50, 20), compaction(30, 0), true, safe),
    ] {
        let fill =
            Fill { offsets: Offset(10)..Offset(20), source, has_gap: true, may_add_records: true, has_transactions };
        let mut gaps = GapHistory::default();
        gaps.note_fill(&fill, own, Offset::ZERO);
        assert_eq!((gaps.may_differ, fill.is_unsafe(own, false)), expected, "{own:?} {fill:?}");
    }
}

#[test]
fn another_programs_compaction_may_have_removed_any_tombstone() {
    let mut gaps = GapHistory::default();
    gaps.note_compaction(Offset(50), Offset(7));
    assert_eq!(
        [50, 51].map(|cleaned| gaps.clone().with_checkpoint(Some(Offset(cleaned))).tombstones_removed_before.0),
        [7, 51]
    );
    assert_eq!(gaps.with_checkpoint(Some(Offset(51))).unconfirmed_from, Some(Offset(50)));
}

#[test]
fn lost_ranges_are_joined_and_bounded() {
    let (mut gaps, range) = (GapHistory::default(), |start, end| Offset(start)..Offset(end));
    [range(0, 2), range(4, 6), range(2, 4)].into_iter().for_each(|lost| gaps.note_lost(lost));
    assert!(gaps.is_lost(&range(1, 6)) && !gaps.is_lost(&range(1, 7)));
    (1..=1024).for_each(|n| gaps.note_lost(range(n * 10, n * 10 + 1)));
    assert!(gaps.is_lost(&range(10, 11)) && !gaps.is_lost(&range(1, 6)));
}

#[test]
fn the_file_is_read_as_written_or_counts_as_a_difference() {
    let (seed, dir) = (corelog_base::test_support::seed(), tempfile::tempdir().unwrap());
    let mut unknown = GapHistory::default();
    unknown.may_differ = true;
    let mut random = StdRng::seed_from_u64(seed);
    for _ in 0..200 {
        let (mut gaps, mut offset) = (GapHistory::default(), || Offset(random.random_range(0..i64::MAX)));
        gaps.note_compaction(offset(), offset());
        gaps.note_lost(offset()..offset());
        (gaps.held_bytes, gaps.segments) = (
            offset().0 as u64,
            vec![(offset(), [None, Some(0), Some(7)][offset().0 as usize % 3]); offset().0 as usize % 3],
        );
        (gaps.source_compacted_before, gaps.may_differ) = (offset(), random.random());
        (gaps.unconfirmed_from, gaps.unaccepted_loss_before) =
            (gaps.segments.first().map(|it| it.0), gaps.compacted_before);
        let read = |bytes: &[u8]| {
            std::fs::write(dir.path().join(GAPS_FILE), bytes).and_then(|()| GapHistory::read(dir.path())).unwrap()
        };
        let mut bytes = gaps.encode().into_bytes();
        let at = random.random_range(0..bytes.len());
        assert_eq!((read(&bytes), read(&bytes[..at])), (gaps, unknown.clone()), "seed {seed}");
        bytes[at] ^= 1 << random.random_range(0..8);
        assert_eq!(read(&bytes), unknown, "seed {seed}");
    }
}

#[test]
fn a_file_of_version_0_is_read() {
    let (dir, body) = (tempfile::tempdir().unwrap(), "0\n50 7 0 0 0 9\n2 0 20\n3 5\n");
    std::fs::write(dir.path().join(GAPS_FILE), format!("{:08x}\n{body}", crc32c::crc32c(body.as_bytes()))).unwrap();
    let gaps = GapHistory::read(dir.path()).unwrap();
    assert_eq!((gaps.compacted_before, gaps.may_differ, gaps.held_bytes), (Offset(50), false, 9));
    assert!(gaps.is_lost(&(Offset(3)..Offset(5))));
}

#[test]
fn the_history_explains_no_gap_after_a_truncation() {
    let mut gaps = GapHistory::default();
    gaps.note_compaction(Offset(900), Offset(800));
    gaps.note_lost(Offset(50)..Offset(500));
    gaps.truncate(Offset(100));
    assert_eq!(gaps.compaction(None).finished_before, Offset(100));
    assert_eq!([0, 100].map(|from| gaps.explains(Offset(from)..Offset(from + 100))), [true, false]);
    assert_eq!([0, 100].map(|from| gaps.next_loss(Offset(from))), [Some(Offset(50)), None]);
}
