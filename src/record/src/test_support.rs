//! Compressed and legacy batches as clients write them, for tests.

use crate::compress::compress;
use crate::unpack::XERIAL_MAGIC;
use crate::{BatchHeader, Compression, HEADER_LEN};
use std::io::Write;
use zerocopy::{FromBytes, IntoBytes};

/// Packs as a client would.
pub fn pack(compression: Compression, body: &[u8]) -> Vec<u8> {
    match compression {
        Compression::None => body.to_vec(),
        Compression::Gzip => {
            let mut w = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            w.write_all(body).unwrap();
            w.finish().unwrap()
        }
        Compression::Snappy => {
            let mut out = XERIAL_MAGIC.to_vec();
            out.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
            for block in body.chunks(32 * 1024) {
                let packed = snap::raw::Encoder::new().compress_vec(block).unwrap();
                out.extend_from_slice(&(packed.len() as u32).to_be_bytes());
                out.extend_from_slice(&packed);
            }
            out
        }
        Compression::Lz4 => {
            let mut w = lz4_flex::frame::FrameEncoder::new(Vec::new());
            w.write_all(body).unwrap();
            w.flush().unwrap();
            w.finish().unwrap()
        }
        Compression::Zstd => zstd::stream::encode_all(body, 3).unwrap(),
    }
}

pub const PACKED: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

/// Packs the records of an uncompressed batch as a client with that codec would have.
pub fn packed(bytes: &[u8], codec: Compression) -> Vec<u8> {
    let body = pack(codec, &bytes[HEADER_LEN..]);
    let mut head = bytes[..HEADER_LEN].to_vec();
    head[8..12].copy_from_slice(&((HEADER_LEN - 12 + body.len()) as i32).to_be_bytes());
    head[22] |= codec.id() as u8;
    let mut header = BatchHeader::read_from_bytes(&head).unwrap();
    header.seal(&body);
    [header.as_bytes(), &body].concat()
}

pub type Plain<'a> = (Option<&'a str>, Option<&'a str>);

/// One entry.
pub fn entry(magic: i8, offset: i64, time: i64, attributes: u8, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
    let mut body = vec![magic as u8, attributes];
    if magic == 1 {
        body.extend_from_slice(&time.to_be_bytes());
    }
    for part in [key, value] {
        body.extend_from_slice(&part.map_or(-1, |p| p.len() as i32).to_be_bytes());
        body.extend_from_slice(part.unwrap_or_default());
    }
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    let mut out = offset.to_be_bytes().to_vec();
    out.extend_from_slice(&(body.len() as i32 + 4).to_be_bytes());
    out.extend_from_slice(&crc.sum().to_be_bytes());
    out.extend_from_slice(&body);
    out
}

/// A wrapper around records at `offset` and after, a millisecond apart, as Kafka 0.10 wrote it.
pub fn wrapper(magic: i8, offset: i64, time: i64, codec: Compression, records: &[Plain<'_>]) -> Vec<u8> {
    let mut inside = Vec::new();
    for (n, (key, value)) in records.iter().enumerate() {
        let at = if magic == 0 { offset + n as i64 } else { n as i64 };
        let (key, value) = (key.map(str::as_bytes), value.map(str::as_bytes));
        inside.extend(entry(magic, at, time + n as i64, 0, key, value));
    }
    let mut packed = Vec::new();
    compress(codec, None, &inside, &mut packed).unwrap();
    if codec == Compression::Lz4 && magic == 0 {
        packed[6] ^= 0x55;
    }
    let last = records.len() as i64 - 1;
    entry(magic, offset + last, time + last, codec.id() as u8, None, Some(&packed))
}
