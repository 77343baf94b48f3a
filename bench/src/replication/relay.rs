//! A TCP relay that delays all bytes: the distance between two data centres, without limits of bandwidth.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

const CHUNK_BYTES_MAX: usize = 256 << 10;
/// Per connection and direction.
const CHUNKS_MAX: usize = 1024;

/// Returns the address that leads to `target`, until the process ends.
pub fn start(target: SocketAddr, rtt_ms: Arc<AtomicU64>) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let join = move |near: TcpStream| {
        let far = TcpStream::connect(target)?;
        forward(near.try_clone()?, far.try_clone()?, rtt_ms.clone())?;
        forward(far, near, rtt_ms.clone())
    };
    // A failure closes that connection, and the broker opens another.
    thread::spawn(move || listener.incoming().flatten().for_each(|near| _ = join(near)));
    Ok(address)
}

fn forward(mut source: TcpStream, mut sink: TcpStream, rtt_ms: Arc<AtomicU64>) -> io::Result<()> {
    sink.set_nodelay(true)?;
    let (sender, chunks) = mpsc::sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let delay = || Duration::from_millis(rtt_ms.load(Ordering::Relaxed)) / 2;
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        while let Ok(len @ 1..) = source.read(&mut buffer)
            && sender.send((Instant::now() + delay(), buffer[..len].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _ = chunks.into_iter().try_for_each(|(due, chunk): (Instant, Vec<u8>)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            sink.write_all(&chunk)
        });
        let _ = sink.shutdown(Shutdown::Both);
    });
    Ok(())
}
