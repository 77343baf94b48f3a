//! Reads the lz4 frames that Kafka's clients write, block by block. The library's frame decoder, which reads all others,
//! allocates and clears two blocks for each frame.

use super::scratch::{LZ4_BLOCK_BYTES, Scratch};
use std::io::{self, Read};
use std::ops::Range;

/// The magic number, independent blocks of up to 64 KiB without checksums, and the checksum of these flags.
const USUAL_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
/// In a block's size: it is stored as it is.
const UNCOMPRESSED: u32 = 1 << 31;

/// See the module.
pub(super) struct Lz4Reader<'a> {
    blocks: &'a [u8],
    /// Only for a caller whose buffer is smaller than a block.
    block: Option<Scratch>,
    unread: Range<usize>,
}

impl<'a> Lz4Reader<'a> {
    /// `None` for a frame with another header.
    pub(super) fn new(frame: &'a [u8]) -> Option<Self> {
        Some(Self { blocks: frame.strip_prefix(&USUAL_HEADER)?, block: None, unread: 0..0 })
    }
}

/// Decompresses the next non-empty block into `out`, which must hold 64 KiB. Returns its length, or 0 at the end mark.
fn next_block(blocks: &mut &[u8], out: &mut [u8]) -> io::Result<usize> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "invalid size of an lz4 block");
    loop {
        let (size, rest) = blocks.split_first_chunk().ok_or_else(invalid)?;
        let size = u32::from_le_bytes(*size);
        let len = (size & !UNCOMPRESSED) as usize;
        if len == 0 {
            return Ok(0);
        }
        let (stored, rest) = rest.split_at_checked(len).filter(|_| len <= LZ4_BLOCK_BYTES).ok_or_else(invalid)?;
        let filled = if size & UNCOMPRESSED == 0 {
            lz4::block::decompress_to_buffer(stored, Some(LZ4_BLOCK_BYTES as i32), out)?
        } else {
            out[..len].copy_from_slice(stored);
            len
        };
        *blocks = rest;
        if filled > 0 {
            return Ok(filled);
        }
    }
}

impl Read for Lz4Reader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() && into.len() >= LZ4_BLOCK_BYTES {
            return next_block(&mut self.blocks, into);
        }
        let block = self.block.get_or_insert_with(Scratch::take);
        if self.unread.is_empty() {
            self.unread = 0..next_block(&mut self.blocks, block)?;
        }
        let read = (&block[self.unread.clone()]).read(into)?;
        self.unread.start += read;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use std::io::Write;

    fn read_all(mut reader: impl Read) -> Option<Vec<u8>> {
        let mut all = Vec::new();
        reader.read_to_end(&mut all).ok().map(|_| all)
    }

    #[test]
    fn it_gives_what_the_library_gives_also_for_damaged_frames() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        for round in 0..60 {
            let (len, highest) = (random.random_range(1..[300, 150_000][round % 2]), [1, 255][round / 2 % 2]);
            let content: Vec<u8> = (0..len).map(|_| random.random_range(0..=highest)).collect();
            let mut encoder =
                FrameEncoder::with_frame_info(FrameInfo::new().block_size(BlockSize::Max64KB), Vec::new());
            encoder.write_all(&content).unwrap();
            encoder.flush().unwrap();
            let mut frame = encoder.finish().unwrap();
            assert!(read_all(Lz4Reader::new(&frame).unwrap()) == Some(content));
            assert_eq!(read_all(Lz4Reader::new(&frame[..frame.len() - 1]).unwrap()), None);
            let at = random.random_range(USUAL_HEADER.len()..frame.len());
            frame[at] ^= 1 << random.random_range(0..7);
            let ours = read_all(Lz4Reader::new(&frame).unwrap());
            assert!(read_blocks(&frame, random.random()) == ours, "round {round}");
            if let Some(ours) = ours {
                let of_c_library = read_all(lz4::Decoder::new(&frame[..]).unwrap());
                assert!(of_c_library.is_some_and(|theirs| theirs == ours), "round {round}");
                // `lz4_flex` refuses a match with offset 0, which the C library accepts.
                assert!(read_all(FrameDecoder::new(&frame[..])).is_none_or(|theirs| theirs == ours), "round {round}");
            }
        }
    }

    /// Through a buffer that holds a whole block, and has `stale` bytes in it from its last user.
    fn read_blocks(frame: &[u8], stale: u8) -> Option<Vec<u8>> {
        let (mut reader, mut all) = (Lz4Reader::new(frame).unwrap(), Vec::new());
        loop {
            let mut buffer = vec![stale; LZ4_BLOCK_BYTES + 9];
            match reader.read(&mut buffer).ok()? {
                0 => return Some(all),
                len => all.extend(&buffer[..len]),
            }
            assert!(reader.block.is_none(), "the block was copied");
        }
    }

    #[test]
    fn a_match_never_shows_what_the_buffer_held_before() {
        for (offset, match_len) in [0, 1, 2, 9].into_iter().flat_map(|it| [(it, 0), (it, 14), (it, 15)]) {
            // One literal, a match, and twelve literals.
            let extension: &[u8] = if match_len == 15 { &[200] } else { &[] };
            let block = [&[0x10 | match_len, b'x', offset, 0], extension, &[0xc0], &[b'y'; 12]].concat();
            let frame = [&USUAL_HEADER[..], &(block.len() as u32).to_le_bytes(), &block, &[0; 4]].concat();
            let content = read_blocks(&frame, 0xee);
            assert!(content.as_ref().is_none_or(|it| !it.contains(&0xee)), "offset {offset}: {content:?}");
            assert!(offset == 0 || content.is_some() == (offset == 1), "offset {offset}: {content:?}");
        }
    }
}
