//! Answers on their way out: runs of memory leave in one vectored send, file ranges by the path
//! the ring chooses.

use crate::api::{Part, Response, ResponseHeader};
use bytes::{BufMut, Bytes};
use corelog_ring::buffer::Buffer;
use corelog_ring::net::{FetchPath, SENT_PER_TURN_BYTES, Stream};
use corelog_ring::runtime;
use corelog_security::transport::Transport;
use std::io;

/// So much in a row is copied into one buffer: that costs less than describing the pieces to the kernel.
const COPIED_TOGETHER_BYTES_MAX: usize = 2048;
/// Small file ranges and the bytes between them leave in sends of up to this size.
const GATHERED_BYTES_MAX: usize = 128 << 10;
/// Up to this size, a part shares a packet with the bytes before it. Larger ones measured cheaper when they start a packet.
const SHARED_PACKET_BYTES_MAX: usize = 128 << 10;

/// The answers that leave together, in order.
#[derive(Default)]
pub struct Batch {
    parts: Vec<Part>,
    /// Small pieces behind the last of `parts`.
    copied: Vec<u8>,
    bytes: usize,
}

impl Batch {
    /// Adds an answer: its size, its header, its body.
    pub fn push(&mut self, header: ResponseHeader, body: Response) {
        let (in_front, len) = (corelog_security::transport::frame::SIZE_BYTES + header.len(), body.len());
        self.bytes += in_front + len;
        let copied = match body {
            Response::Memory(_) if len <= COPIED_TOGETHER_BYTES_MAX => len,
            _ => 0,
        };
        self.make_room(in_front + copied);
        self.copied.put_i32((header.len() + len) as i32);
        header.put(&mut self.copied);
        match body {
            Response::Memory(bytes) => self.push_bytes(bytes),
            Response::Parts(parts) => self.push_parts(parts),
        }
    }

    fn push_parts(&mut self, parts: Vec<Part>) {
        if parts.len() > 1 {
            self.parts.reserve(parts.len());
        }
        for part in parts {
            match part {
                // No small bytes wait before this part, so copying it would save nothing.
                part @ Part::Bytes(_) if self.copied.is_empty() => self.parts.push(part),
                Part::Bytes(bytes) => self.push_bytes(bytes),
                Part::File { len: 0, .. } => {}
                file @ Part::File { .. } => {
                    self.close_copied();
                    self.parts.push(file);
                }
            }
        }
    }

    /// Bytes in all.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sends everything. The socket carries nothing else meanwhile.
    pub async fn send(mut self, transport: &Transport, path: FetchPath) -> io::Result<()> {
        if self.parts.is_empty() {
            return transport.send_small(self.copied).await;
        }
        self.close_copied();
        // Boxed, so that an idle connection does not hold the memory of these futures.
        match transport {
            Transport::Plain(stream) => Box::pin(send_parts(stream, self.parts, path)).await,
            Transport::Tls(tls) if tls.is_encrypted_by_kernel() => {
                let Self { parts, bytes, .. } = self;
                Box::pin(tls.send_by_kernel(bytes, async |stream| send_parts(stream, parts, path).await)).await
            }
            Transport::Tls(tls) => Box::pin(tls.send(self.parts)).await,
        }
    }

    fn push_bytes(&mut self, bytes: Bytes) {
        if self.copied.len() + bytes.len() <= COPIED_TOGETHER_BYTES_MAX {
            self.copied.put_slice(&bytes);
        } else {
            self.close_copied();
            self.parts.push(Part::Bytes(bytes));
        }
    }

    /// For `len` bytes in one piece, exactly where it is the first.
    fn make_room(&mut self, len: usize) {
        if self.copied.len() + len > COPIED_TOGETHER_BYTES_MAX {
            self.close_copied();
        }
        self.copied.reserve(len);
    }

    fn close_copied(&mut self) {
        if !self.copied.is_empty() {
            self.parts.push(Part::Bytes(std::mem::take(&mut self.copied).into()));
        }
    }
}

/// Sends in few packets: one costs as much as tens of kilobytes, and a fetch response has bytes between its file ranges.
async fn send_parts(stream: &Stream, parts: Vec<Part>, path: FetchPath) -> io::Result<()> {
    let in_memory = |part: &Part| if let Part::Bytes(bytes) = part { Some(bytes.clone()) } else { None };
    if parts.iter().all(|part| matches!(part, Part::Bytes(_))) {
        return stream.send(parts.iter().filter_map(in_memory).collect()).await;
    }
    let is_gathered = |part: &Part| match part {
        Part::Bytes(bytes) => bytes.len() <= GATHERED_BYTES_MAX,
        Part::File { len, .. } => path.copies(*len),
    };
    let capacity = parts.iter().filter(|part| is_gathered(part)).map(Part::len).sum::<usize>().min(GATHERED_BYTES_MAX);
    let mut gathered = Buffer::with_capacity(capacity);
    let mut since_yield = 0;
    for part in parts {
        if since_yield >= SENT_PER_TURN_BYTES {
            since_yield = 0;
            runtime::let_others_run().await;
        }
        let (part_bytes, gathers) = (part.len(), is_gathered(&part));
        since_yield += part_bytes;
        if gathers && gathered.len() + part_bytes > capacity {
            send_gathered(stream, &mut gathered, part_bytes).await?;
        }
        match part {
            Part::Bytes(bytes) if gathers => gathered.extend(&bytes),
            Part::Bytes(bytes) => {
                send_gathered(stream, &mut gathered, part_bytes).await?;
                stream.send_one(bytes).await?;
            }
            Part::File { file, position, len } => {
                if !(gathers && file.read_if_cached(&mut gathered, position, len as usize)) {
                    send_gathered(stream, &mut gathered, part_bytes).await?;
                    stream.send_file(&file, position, u64::from(len), path).await?;
                }
            }
        }
    }
    stream.send_slice(gathered.as_ref()).await
}

async fn send_gathered(stream: &Stream, gathered: &mut Buffer, next_part_bytes: usize) -> io::Result<()> {
    if next_part_bytes <= SHARED_PACKET_BYTES_MAX {
        stream.send_prefix(gathered.as_ref()).await?;
    } else {
        stream.send_slice(gathered.as_ref()).await?;
    }
    gathered.truncate(0);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_ring::file::{File, OpenMode};
    use corelog_ring::net::{Listener, ListenerOptions, reserve};
    use corelog_ring::runtime::{block_on_test, on_each_backend};
    use rand::{RngExt, SeedableRng};

    const FILE: &[u8] = b"<file>";

    fn memory(len: usize) -> Bytes {
        (0..len).map(|n| n as u8).collect::<Vec<_>>().into()
    }

    /// What goes out, with [`FILE`] for each byte of a file, and in how many parts.
    fn sent(mut batch: Batch) -> (Vec<u8>, usize) {
        batch.close_copied();
        let mut all = Vec::new();
        for part in &batch.parts {
            match part {
                Part::Bytes(bytes) => {
                    assert!(!bytes.is_empty());
                    all.extend_from_slice(bytes);
                }
                Part::File { len, .. } => {
                    assert_ne!(*len, 0);
                    all.extend(FILE.repeat(*len as usize));
                }
            }
        }
        (all, batch.parts.len())
    }

    /// The same as it has to be.
    fn expected(header: ResponseHeader, pieces: &[Result<Bytes, u32>]) -> (Vec<u8>, usize) {
        let body: usize = pieces.iter().map(|piece| piece.as_ref().map_or_else(|len| *len as usize, Bytes::len)).sum();
        let mut all = Vec::new();
        all.put_i32((header.len() + body) as i32);
        header.put(&mut all);
        for piece in pieces {
            match piece {
                Ok(bytes) => all.extend_from_slice(bytes),
                Err(len) => all.extend(FILE.repeat(*len as usize)),
            }
        }
        (all, body)
    }

    #[test]
    fn answers_leave_whole_and_in_order_whatever_they_are_made_of() {
        block_on_test(async {
            let dir = tempfile::tempdir().unwrap();
            let file = File::open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
            let body = |pieces: &[Result<Bytes, u32>]| match pieces {
                [Ok(bytes)] => Response::Memory(bytes.clone()),
                _ => Response::Parts(
                    pieces
                        .iter()
                        .map(|piece| match piece {
                            Ok(bytes) => Part::Bytes(bytes.clone()),
                            Err(len) => Part::File { file: file.clone(), position: 0, len: *len },
                        })
                        .collect(),
                ),
            };
            let mut bodies: Vec<Vec<Result<Bytes, u32>>> =
                [0, 1, 100, 1000, 2038, 2039, 2040, 2041, 2047, 2048, 2049, 5000]
                    .map(|len| vec![Ok(memory(len))])
                    .into();
            bodies.push(vec![]);
            bodies.push(vec![Err(3)]);
            bodies.push(vec![Ok(memory(0)), Err(0), Ok(memory(7))]);
            bodies.push(vec![Ok(memory(2000)), Err(2), Ok(memory(3000)), Ok(memory(5)), Err(1), Ok(memory(9))]);
            for first in &bodies {
                for second in &bodies {
                    let (mut batch, mut all) = (Batch::default(), Vec::new());
                    let mut bytes = 0;
                    for (pieces, flexible) in [(first, true), (second, false), (first, true)] {
                        let header = ResponseHeader::new(7, flexible);
                        batch.push(header, body(pieces));
                        let (one, len) = expected(header, pieces);
                        all.extend(one);
                        bytes += 4 + header.len() + len;
                    }
                    assert_eq!(batch.bytes(), bytes);
                    let (sent, _) = sent(batch);
                    assert!(sent == all, "{first:?} {second:?}");
                }
            }
        });
    }

    #[test]
    fn memory_and_file_ranges_of_any_size_arrive_in_order_whether_cached_or_not() {
        let seed = corelog_base::test_support::seed();
        on_each_backend(async || {
            let mut random = rand::rngs::StdRng::seed_from_u64(seed);
            let dir = tempfile::tempdir().unwrap();
            let file = File::open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
            let content: Bytes = (0..400_000).map(|n| (n % 251) as u8).collect();
            file.write_at(&content, 0).unwrap();
            file.sync_data().unwrap();
            let port = reserve("127.0.0.1:0".parse().unwrap()).unwrap();
            let listener = Listener::bind(port.address(), ListenerOptions::default()).unwrap();
            for path in [FetchPath::Auto, FetchPath::Sendfile, FetchPath::ReadSend, FetchPath::Splice] {
                file.forget_cached();
                let (mut parts, mut expected) = (Vec::new(), Vec::new());
                for _ in 0..300 {
                    let len_max = [100, 20_000, 20_000, 20_000, 200_000][random.random_range(0..5)];
                    let (from, len) = (random.random_range(0..200_000), random.random_range(1..len_max));
                    expected.extend_from_slice(&content[from..from + len]);
                    parts.push(match random.random() {
                        true => Part::Bytes(content.slice(from..from + len)),
                        false => Part::File { file: file.clone(), position: from as u64, len: len as u32 },
                    });
                }
                let mut client = std::net::TcpStream::connect(port.address()).unwrap();
                let received = runtime::blocking(move || {
                    let mut all = Vec::new();
                    io::Read::read_to_end(&mut client, &mut all).map(|_| all)
                });
                let (stream, _) = listener.accept().await.unwrap();
                send_parts(&stream, parts, path).await.unwrap();
                let beyond_the_end = vec![Part::File { file: file.clone(), position: 400_000, len: 10 }];
                assert!(send_parts(&stream, beyond_the_end, path).await.is_err());
                stream.shutdown();
                assert!(received.await.unwrap() == expected, "{path:?}");
            }
        });
    }

    #[test]
    fn a_header_shares_a_packet_with_a_part_up_to_the_limit_only() {
        block_on_test(async {
            let port = reserve("127.0.0.1:0".parse().unwrap()).unwrap();
            let listener = Listener::bind(port.address(), ListenerOptions::default()).unwrap();
            for (next_part_bytes, expected) in [(SHARED_PACKET_BYTES_MAX, true), (SHARED_PACKET_BYTES_MAX + 1, false)] {
                // The kernel sends held bytes after 200 ms, so a stalled test may miss one attempt.
                let mut was_held = false;
                for _ in 0..3 {
                    let _client = std::net::TcpStream::connect(port.address()).unwrap();
                    let (stream, _) = listener.accept().await.unwrap();
                    let mut header = Buffer::with_capacity(80);
                    header.extend(&memory(80));
                    send_gathered(&stream, &mut header, next_part_bytes).await.unwrap();
                    was_held |= stream.unsent_bytes() == 80;
                }
                assert_eq!(was_held, expected, "before {next_part_bytes} bytes");
            }
        });
    }

    #[test]
    fn small_answers_leave_in_one_piece_and_large_bodies_are_not_copied() {
        let mut batch = Batch::default();
        (0..20).for_each(|id| batch.push(ResponseHeader::new(id, true), Response::Memory(memory(90))));
        assert_eq!(sent(batch).1, 1);
        let large = memory(2049);
        let mut batch = Batch::default();
        batch.push(ResponseHeader::new(1, true), Response::Memory(large.clone()));
        let Some(Part::Bytes(body)) = batch.parts.last() else { panic!("the body is a part of its own") };
        assert_eq!(body.as_ptr(), large.as_ptr());
    }
}
