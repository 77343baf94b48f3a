use super::*;
use crate::appending::append::AppendOrigin;
use crate::error::AppendError;
use corelog_record::BatchBuilder;

fn batch(id: i64, epoch: i16, sequence: i32, count: i32) -> bytes::Bytes {
    let mut b = BatchBuilder::new(Offset(0)).producer(ProducerId(id), ProducerEpoch(epoch), sequence);
    for _ in 0..count {
        b.append(TimestampMs(1), None, Some(b"v"), &[]);
    }
    b.build()
}

fn send(p: &mut Producers, at: i64, epoch: i16, sequence: i32, count: i32) -> Result<Checked, AppendError> {
    let bytes = batch(7, epoch, sequence, count);
    let header = BatchHeader::of(&bytes).unwrap();
    let checked = p.check(header, AppendOrigin::Client)?;
    if checked == Checked::Fresh {
        p.append(header, Offset(at), TimestampMs(1));
    }
    Ok(checked)
}

fn out_of_order(incoming: i32, last: i32) -> Result<Checked, AppendError> {
    Err(AppendError::OutOfOrderSequence { producer: ProducerId(7), incoming, last })
}

#[test]
fn without_state_any_sequence_is_taken_then_they_must_follow() {
    let mut p = Producers::default();
    assert_eq!(send(&mut p, 0, 3, 42, 2), Ok(Checked::Fresh));
    assert_eq!(send(&mut p, 2, 3, 45, 1), out_of_order(45, 43));
    assert_eq!(send(&mut p, 2, 3, 44, 1), Ok(Checked::Fresh));
}

#[test]
fn a_repeat_of_one_of_the_last_five_gets_its_first_offset_an_older_one_is_out_of_order() {
    let mut p = Producers::default();
    for i in 0..6 {
        assert_eq!(send(&mut p, 100 + i * 2, 0, i as i32 * 2, 2), Ok(Checked::Fresh));
    }
    for i in 1..6 {
        let Ok(Checked::Duplicate(batch)) = send(&mut p, 500, 0, i * 2, 2) else { panic!("batch {i}") };
        assert_eq!(batch.first_offset(), Offset(100 + i64::from(i) * 2));
    }
    assert_eq!(send(&mut p, 500, 0, 0, 2), out_of_order(0, 11));
    assert_eq!(send(&mut p, 500, 0, 2, 1), out_of_order(2, 11), "half a batch is no repeat");
}

#[test]
fn the_retry_of_a_lost_batch_is_appended_again() {
    let mut producers = Producers::default();
    send(&mut producers, 0, 0, 0, 2).unwrap();
    send(&mut producers, 2, 0, 2, 2).unwrap();
    producers.forget_batches_from(Offset(2));
    assert!(matches!(send(&mut producers, 4, 0, 0, 2), Ok(Checked::Duplicate(_))));
    assert_eq!(send(&mut producers, 4, 0, 2, 2), Ok(Checked::Fresh));
}

#[test]
fn an_epoch_below_minus_one_is_old_for_everybody() {
    let mut producers = Producers::default();
    let refused = send(&mut producers, 0, -2, 0, 1);
    assert!(matches!(refused, Err(AppendError::InvalidProducerEpoch { current: ProducerEpoch(-1), .. })));
    assert!(matches!(send(&mut producers, 0, -1, 0, 1), Ok(Checked::Fresh)));
}

#[test]
fn a_new_epoch_begins_at_zero_and_an_old_one_is_fenced() {
    let mut p = Producers::default();
    send(&mut p, 0, 1, 0, 5).unwrap();
    assert_eq!(send(&mut p, 5, 2, 3, 1), out_of_order(3, 4));
    assert_eq!(send(&mut p, 5, 2, 0, 1), Ok(Checked::Fresh));
    assert_eq!(
        send(&mut p, 6, 1, 5, 1),
        Err(AppendError::InvalidProducerEpoch {
            producer: ProducerId(7),
            incoming: ProducerEpoch(1),
            current: ProducerEpoch(2)
        })
    );
}

#[test]
fn sequences_wrap_from_max_to_zero() {
    let mut p = Producers::default();
    send(&mut p, 0, 0, i32::MAX - 1, 1).unwrap();
    assert_eq!(send(&mut p, 1, 0, i32::MAX, 3), Ok(Checked::Fresh), "the batch itself wraps");
    assert!(matches!(send(&mut p, 9, 0, i32::MAX, 3), Ok(Checked::Duplicate(b)) if b.first_offset() == Offset(1)));
    assert_eq!(send(&mut p, 4, 0, 2, 1), Ok(Checked::Fresh));
}

#[test]
fn undo_restores_what_was() {
    let mut p = Producers::default();
    let mut steps = Vec::new();
    // More batches than are kept, and then a new epoch.
    for (offset, (epoch, sequence)) in (0..).zip((0..8).map(|sequence| (0, sequence)).chain([(1, 0), (1, 1)])) {
        let (before, bytes) = (p.entries.clone(), batch(7, epoch, sequence, 1));
        let undo = p.append(BatchHeader::of(&bytes).unwrap(), Offset(offset), TimestampMs(offset));
        assert_ne!(p.entries, before);
        assert_eq!(undo.first_sequence().is_some(), offset == 0);
        steps.push((before, undo));
    }
    for (before, undo) in steps.into_iter().rev() {
        p.undo(undo);
        assert_eq!(p.entries, before);
    }
}

#[test]
fn silent_producers_expire_but_not_inside_a_transaction() {
    let mut p = Producers::default();
    send(&mut p, 0, 0, 0, 1).unwrap();
    let mut open = p.get(ProducerId(7)).unwrap().clone();
    open.txn_first_offset = Some(Offset(0));
    p.load(ProducerId(8), open);
    let at = |ms| Instant(5).plus_ms(ms);
    p.expire(at(0), 1000);
    p.expire(at(999), 1000);
    assert_eq!(p.len(), 2);
    send(&mut p, 1, 0, 1, 1).unwrap();
    p.expire(at(1000), 1000);
    p.expire(at(1999), 1000);
    assert_eq!(p.len(), 2, "it wrote meanwhile");
    p.expire(at(2000), 1000);
    assert!(p.get(ProducerId(7)).is_none() && p.get(ProducerId(8)).is_some());
}

#[test]
fn after_a_start_producers_are_as_old_as_their_last_records_and_none_is_from_the_future() {
    let now = Now { mono: Instant(1 << 60), wall: TimestampMs(10_000) };
    let mut p = Producers::default();
    for (id, last_timestamp) in [(1, 8_000), (2, 9_500), (3, 3_610_000)] {
        p.load(ProducerId(id), ProducerEntry { last_timestamp: TimestampMs(last_timestamp), ..ProducerEntry::empty() });
    }
    p.recovered(now);
    let left = |p: &Producers| (1..4).filter(|id| p.get(ProducerId(*id)).is_some()).collect::<Vec<i64>>();
    p.expire(now.mono, 1000);
    assert_eq!(left(&p), [2, 3]);
    p.expire(now.mono.plus_ms(500), 1000);
    assert_eq!(left(&p), [3], "written while the clock was an hour ahead");
    p.expire(now.mono.plus_ms(1000), 1000);
    assert!(left(&p).is_empty());
}

#[test]
fn the_first_unstable_offset_waits_for_the_marker_to_pass_the_high_watermark() {
    let mut p = Producers::default();
    let mut b = BatchBuilder::new(Offset(0)).producer(ProducerId(7), ProducerEpoch(0), 0).transactional();
    b.append(TimestampMs(1), None, None, &[]);
    let bytes = b.build();
    let header = BatchHeader::of(&bytes).unwrap();
    p.append(header, Offset(10), TimestampMs(1));
    assert_eq!(p.first_unstable(Offset(100)), Some(Offset(10)));
    let marker = EndTxnMarker { commit: false, coordinator_epoch: 4 };
    let (undo, completed) = p.append_marker(header, marker, Offset(20), TimestampMs(2));
    let expected = CompletedTxn { producer: ProducerId(7), first: Offset(10), last: Offset(20), aborted: true };
    assert_eq!(completed, Some(expected));
    assert_eq!(p.first_unstable(Offset(20)), Some(Offset(10)));
    assert_eq!(p.first_unstable(Offset(21)), None);
    p.undo(undo);
    assert_eq!(p.first_unstable(Offset(100)), Some(Offset(10)));
}
