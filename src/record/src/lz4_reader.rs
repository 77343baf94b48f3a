//! Reads the lz4 frames that Kafka's clients write, block by block. The library's frame decoder, which reads all others,
//! allocates and clears two blocks for each frame.

use super::scratch::{SCRATCH_BYTES, Scratch};
use std::io::{self, Read};
use std::ops::Range;

/// The magic number, independent blocks of up to 64 KiB without checksums, and the checksum of these flags.
const USUAL_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
/// In a block's size: it is stored as it is.
const UNCOMPRESSED: u32 = 1 << 31;

/// See the module.
pub(super) struct Lz4Reader<'a> {
    blocks: &'a [u8],
    block: Scratch,
    unread: Range<usize>,
}

impl<'a> Lz4Reader<'a> {
    /// `None` for a frame with another header.
    pub(super) fn new(frame: &'a [u8]) -> Option<Self> {
        Some(Self { blocks: frame.strip_prefix(&USUAL_HEADER)?, block: Scratch::take(), unread: 0..0 })
    }

    /// False at the end mark.
    fn next_block(&mut self) -> io::Result<bool> {
        let invalid = || io::Error::new(io::ErrorKind::InvalidData, "invalid size of an lz4 block");
        let (size, rest) = self.blocks.split_first_chunk().ok_or_else(invalid)?;
        let size = u32::from_le_bytes(*size);
        let len = (size & !UNCOMPRESSED) as usize;
        if len == 0 {
            return Ok(false);
        }
        let (stored, rest) = rest.split_at_checked(len).filter(|_| len <= SCRATCH_BYTES).ok_or_else(invalid)?;
        let filled = if size & UNCOMPRESSED == 0 {
            lz4_flex::block::decompress_into(stored, &mut self.block).map_err(io::Error::other)?
        } else {
            self.block[..len].copy_from_slice(stored);
            len
        };
        (self.blocks, self.unread) = (rest, 0..filled);
        Ok(true)
    }
}

impl Read for Lz4Reader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && self.next_block()? {}
        let read = (&self.block[self.unread.clone()]).read(into)?;
        self.unread.start += read;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
    use rand::{Rng, SeedableRng, rngs::StdRng};
    use std::io::Write;

    fn read_all(mut reader: impl Read) -> Option<Vec<u8>> {
        let mut all = Vec::new();
        reader.read_to_end(&mut all).ok().map(|_| all)
    }

    #[test]
    fn it_gives_what_the_library_gives_also_for_damaged_frames() {
        let seed = rand::random();
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        for round in 0..60 {
            let (len, highest) = (random.random_range(1..[300, 150_000][round % 2]), [1, 255][round / 2 % 2]);
            let content: Vec<u8> = (0..len).map(|_| random.random_range(0..=highest)).collect();
            let mut encoder =
                FrameEncoder::with_frame_info(FrameInfo::new().block_size(BlockSize::Max64KB), Vec::new());
            encoder.write_all(&content).unwrap();
            let mut frame = encoder.finish().unwrap();
            assert!(read_all(Lz4Reader::new(&frame).unwrap()) == Some(content));
            assert_eq!(read_all(Lz4Reader::new(&frame[..frame.len() - 1]).unwrap()), None);
            let at = random.random_range(USUAL_HEADER.len()..frame.len());
            frame[at] ^= 1 << random.random_range(0..7);
            // Another batch's bytes are still in the buffer, and must not show.
            if let Some(ours) = read_all(Lz4Reader::new(&frame).unwrap()) {
                assert!(read_all(FrameDecoder::new(&frame[..])).is_some_and(|theirs| theirs == ours), "round {round}");
            }
        }
    }
}
