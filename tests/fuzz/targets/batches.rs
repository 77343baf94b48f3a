//! Record batches and messages of the formats 0 and 1, with every codec. Checksums do not hold the fuzzer up.

use corelog::base::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use corelog::record::compress::compress;
use corelog::record::control::EndTxnMarker;
use corelog::record::legacy::LegacyEntry;
use corelog::record::legacy_records::{LegacyView, convert};
use corelog::record::rebuild::{Packing, rebuild};
use corelog::record::scan::scan;
use corelog::record::stream::RecordStream;
use corelog::record::{BatchBuilder, BatchView, Compression, HEADER_LEN, Records};
use std::ops::ControlFlow;

const UNPACKED_MAX: usize = 1 << 16;
const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

/// The three readers of records: from memory, as a stream, and for their places only.
pub fn current(input: &[u8]) -> bool {
    let Ok(batch) = BatchView::parse(input) else { return false };
    let _ = batch.check_crc();
    let mut scanned = 0;
    let scan = scan(&batch, UNPACKED_MAX as u64, |_| {
        scanned += 1;
        ControlFlow::<()>::Continue(())
    });
    let streamed = RecordStream::new(&batch, UNPACKED_MAX as u64)
        .and_then(|mut stream| std::iter::from_fn(|| stream.next_record().transpose()).collect::<Result<Vec<_>, _>>());
    let rebuilt = rebuild(&batch, Packing { codec: Compression::None, level: None }, None, UNPACKED_MAX);
    if let Ok((header, body)) = rebuilt {
        assert!(Records::new(&body, header.count()).all(|record| record.is_ok()), "a rebuilt batch can be read");
    }
    let Ok(unpacked) = batch.unpacked(UNPACKED_MAX) else { return false };
    let Ok(records) = Records::new(&unpacked, batch.header().count()).collect::<Result<Vec<_>, _>>() else {
        return false;
    };
    for record in &records {
        assert_eq!(record.headers.iter().count(), record.headers.len());
        let _ = EndTxnMarker::of(record);
    }
    if let (Ok(_), Ok(heads)) = (scan, streamed) {
        assert_eq!(scanned, records.len());
        assert!(heads.iter().map(|head| head.offset_delta).eq(records.iter().map(|record| record.offset_delta)));
    }
    true
}

pub fn current_seeds() -> Vec<Vec<u8>> {
    let mut builder = BatchBuilder::new(Offset(7));
    builder.append(TimestampMs(1000), Some(b"key"), Some(&[b'v'; 200]), &[("a", Some(b"1")), ("b", None)]);
    builder.append(TimestampMs(999), None, None, &[]);
    let plain = builder.build();
    let packed = |(id, codec): (u8, Compression)| {
        let mut batch = plain[..HEADER_LEN].to_vec();
        compress(codec, None, &plain[HEADER_LEN..], &mut batch).unwrap();
        let length = (batch.len() - 12) as u32;
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[22] = id;
        batch
    };
    let marker = EndTxnMarker { commit: true, coordinator_epoch: 1 };
    let marker = BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), marker, TimestampMs(1000)).build();
    (0..).zip(CODECS).map(packed).chain([marker.to_vec()]).collect()
}

/// An input is an offset, and a message from its magic byte on.
pub fn legacy(input: &[u8]) -> bool {
    let Some((offset, message)) = input.split_at_checked(8) else { return false };
    let bytes = legacy_entry(offset, message);
    let (Ok(entry), Ok(view)) = (LegacyEntry::parse_head(&bytes), LegacyView::parse_checked(&bytes)) else {
        return false;
    };
    let (mut unpacked, mut converted) = (Vec::new(), Vec::new());
    let Ok(records) = view.records(&mut unpacked, UNPACKED_MAX) else { return false };
    if convert(&entry, &records, None, &mut Vec::new(), &mut converted).is_ok() {
        let batch = BatchView::parse_checked(&converted).expect("a converted batch can be read");
        assert_eq!(batch.header().count() as usize, records.len());
    }
    true
}

fn legacy_entry(offset: &[u8], message: &[u8]) -> Vec<u8> {
    let mut crc = flate2::Crc::new();
    crc.update(message);
    [offset, &(message.len() as u32 + 4).to_be_bytes(), &crc.sum().to_be_bytes(), message].concat()
}

pub fn legacy_seeds() -> Vec<Vec<u8>> {
    let message = |magic: u8, codec: u8, value: &[u8]| {
        let timestamp = &1000i64.to_be_bytes()[..8 * usize::from(magic)];
        [&[magic, codec], timestamp, &[0xff; 4], &(value.len() as u32).to_be_bytes(), value].concat()
    };
    let mut seeds = Vec::new();
    for (magic, (id, codec)) in [0, 1].into_iter().flat_map(|magic| (0..4).zip(CODECS).map(move |codec| (magic, codec)))
    {
        let inner = [0i64, 1].map(|offset| legacy_entry(&offset.to_be_bytes(), &message(magic, 0, b"value")));
        let mut packed = Vec::new();
        compress(codec, None, &inner.concat(), &mut packed).unwrap();
        seeds.push([&1i64.to_be_bytes()[..], &message(magic, id, &packed)].concat());
    }
    seeds
}
