//! The record batches that workloads send.

use bytes::Bytes;
use corelog::base::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use corelog::record::rebuild::{Packing, rebuild};
use corelog::record::{BatchBuilder, BatchView, Compression};
use std::io;
use zerocopy::IntoBytes;

fn value_of(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|n| (n * 31 % 251) as u8).collect()
}

/// A batch of `records` records with values of `value_bytes`.
pub fn batch(records: usize, value_bytes: usize) -> Bytes {
    keyed_batch(0, records, value_bytes)
}

/// A batch of records whose keys are the numbers below `keys`, in turn; none with 0.
pub fn keyed_batch(keys: u64, records: usize, value_bytes: usize) -> Bytes {
    keyed_from(0, keys, records, value_bytes)
}

/// The same, from the key `first` on.
pub fn keyed_from(first: u64, keys: u64, records: usize, value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(0));
    let value = value_of(value_bytes);
    for n in 0..records as u64 {
        let key = (keys > 0).then(|| format!("{:012}", (first + n) % keys.max(1)));
        builder.append(TimestampMs(1_700_000_000_000 + n as i64), key.as_deref().map(str::as_bytes), Some(&value), &[]);
    }
    builder.build()
}

/// How the batches of a load are packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Codec {
    /// gzip, level 6.
    Gzip,
    /// snappy.
    Snappy,
    /// lz4.
    Lz4,
    /// zstd, level 3.
    Zstd,
}

/// A packed batch of `unpacked` bytes of words in records of `record` bytes, and how many these are: they shrink to about a half.
pub fn packed_text(unpacked: usize, record: usize, codec: Codec) -> io::Result<(Bytes, u64)> {
    let text = text(unpacked);
    let mut builder = BatchBuilder::new(Offset(0));
    for value in text.chunks(record) {
        builder.append(TimestampMs(1_700_000_000_000), None, Some(value), &[]);
    }
    Ok((compress(&builder.build(), codec)?, text.len().div_ceil(record) as u64))
}

/// At least `bytes` of words, the same each time.
pub fn text(bytes: usize) -> Vec<u8> {
    let mut random = 7u64;
    let mut text = Vec::with_capacity(bytes + 16);
    while text.len() < bytes {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        text.extend_from_slice(format!("{:x} ", (random >> 33) % 2000 * 2_654_435_761 % 99_991).as_bytes());
    }
    text
}

/// The batch `plain`, compressed at the codec's default level.
pub fn compress(plain: &[u8], codec: Codec) -> io::Result<Bytes> {
    let codec = match codec {
        Codec::Gzip => Compression::Gzip,
        Codec::Snappy => Compression::Snappy,
        Codec::Lz4 => Compression::Lz4,
        Codec::Zstd => Compression::Zstd,
    };
    let failed = |why: String| io::Error::other(format!("the batch cannot be compressed: {why}"));
    let batch = BatchView::parse(plain).map_err(|e| failed(e.to_string()))?;
    let packing = Packing { codec, level: None };
    let (header, body) = rebuild(&batch, packing, None, plain.len()).map_err(|e| failed(format!("{e:?}")))?;
    Ok([header.as_bytes(), &body].concat().into())
}

/// A batch of a transaction, whose producer is given by id and epoch; the first of its epoch.
pub fn transactional_batch((id, epoch): (i64, i16), records: usize, value_bytes: usize) -> Bytes {
    let builder = BatchBuilder::new(Offset(0)).producer(ProducerId(id), ProducerEpoch(epoch), 0);
    let (mut builder, value) = (builder.transactional(), value_of(value_bytes));
    for n in 0..records as i64 {
        builder.append(TimestampMs(1_700_000_000_000 + n), None, Some(&value), &[]);
    }
    builder.build()
}
