//! Decompresses zstd frames with a context that the thread keeps. A new one allocates and faults in its window, usually 2 MiB.

use std::cell::Cell;
use std::io::{self, Read};
use zstd::zstd_safe::{self, DCtx, DParameter, InBuffer, OutBuffer, ResetDirective};

/// The largest window, as a power of two: 2^27 is what zstd's highest level uses, and Java's limit.
const WINDOW_LOG_MAX: u32 = 27;
/// A context that has grown beyond this is not kept. The default level needs 2.5 MiB.
const KEPT_BYTES_MAX: usize = 3 << 20;

thread_local! {
    static IDLE: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// Reads one or more whole frames.
pub(super) struct ZstdReader<'a> {
    input: InBuffer<'a>,
    /// `None` only during the drop.
    context: Option<DCtx<'static>>,
    frame_ended: bool,
}

fn failed(code: usize) -> io::Error {
    io::Error::other(zstd_safe::get_error_name(code))
}

impl<'a> ZstdReader<'a> {
    pub(super) fn new(body: &'a [u8]) -> io::Result<Self> {
        let mut context = IDLE.take().or_else(DCtx::try_create).ok_or(io::ErrorKind::OutOfMemory)?;
        context.reset(ResetDirective::SessionOnly).map_err(failed)?;
        context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX)).map_err(failed)?;
        Ok(Self { input: InBuffer::around(body), context: Some(context), frame_ended: false })
    }
}

impl Read for ZstdReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(context) = self.context.as_mut().filter(|_| !out.is_empty()) else { return Ok(0) };
        let mut out = OutBuffer::around(out);
        while out.pos() == 0 {
            let input_ended = self.input.pos() == self.input.src.len();
            if input_ended && self.frame_ended {
                break;
            }
            self.frame_ended = context.decompress_stream(&mut out, &mut self.input).map_err(failed)? == 0;
            if input_ended && !self.frame_ended && out.pos() == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "incomplete frame"));
            }
        }
        Ok(out.pos())
    }
}

impl Drop for ZstdReader<'_> {
    fn drop(&mut self) {
        IDLE.set(self.context.take().filter(|context| context.sizeof() <= KEPT_BYTES_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};
    use std::io::Write;

    fn decompress(body: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        ZstdReader::new(body).unwrap().read_to_end(&mut out).ok().map(|_| out)
    }

    #[test]
    fn a_reused_context_accepts_and_refuses_what_a_new_one_does() {
        let seed = corelog_base::test_support::seed();
        let mut random = rand::rngs::StdRng::seed_from_u64(seed);
        let text: Vec<u8> = (0..3000).map(|_| random.random_range(b'a'..b'e')).collect();
        let frames = [zstd::encode_all(&text[..], 3).unwrap(), zstd::bulk::compress(&text, 3).unwrap()].concat();
        for len in 0..=frames.len() {
            assert_eq!(decompress(&frames[..len]), zstd::decode_all(&frames[..len]).ok(), "cut at {len}");
            let mut damaged = frames.clone();
            damaged[random.random_range(0..frames.len())] = random.random();
            decompress(&damaged);
            assert_eq!(decompress(&frames), Some(text.repeat(2)));
        }
    }

    #[test]
    fn a_large_window_is_not_kept() {
        for (window_log, kept) in [(21, true), (24, false)] {
            let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
            encoder.window_log(window_log).unwrap();
            encoder.write_all(b"records").unwrap();
            assert_eq!(decompress(&encoder.finish().unwrap()).unwrap(), b"records");
            assert_eq!(IDLE.take().is_some(), kept);
        }
    }
}
