//! `link`: a TUN device that returns each IPv4 packet after a delay, with source and destination exchanged.
//!
//! Any other address of the device's subnet then leads to this machine, over a round trip that TCP itself sees.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

const PACKET_BYTES_MAX: usize = 1 << 16;
/// Packets under way. Further ones wait in the device's queue.
const PACKETS_MAX: usize = 1 << 15;

/// Arguments of `link`.
#[derive(clap::Args)]
pub struct Args {
    /// The device to create. It is removed when this process ends.
    #[arg(long)]
    device: String,
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=1000))]
    rtt_ms: u64,
}

/// Prints a line when the device exists, and serves it until killed.
pub fn run(args: &Args) -> io::Result<()> {
    let mut input = create(&args.device)?;
    let mut output = input.try_clone()?;
    println!("created {}", args.device);
    let (sender, delayed) = mpsc::sync_channel::<(Instant, Vec<u8>)>(PACKETS_MAX);
    let writer = thread::spawn(move || {
        delayed.into_iter().try_for_each(|(due, packet)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            output.write_all(&packet)
        })
    });
    let (one_way, mut buffer) = (Duration::from_millis(args.rtt_ms) / 2, vec![0; PACKET_BYTES_MAX]);
    loop {
        let len = input.read(&mut buffer)?;
        if let Some(packet) = reflected(&buffer[..len])
            && sender.send((Instant::now() + one_way, packet)).is_err()
        {
            return writer.join().map_err(|_| io::Error::other("the link's writer panicked"))?;
        }
    }
}

fn create(name: &str) -> io::Result<File> {
    let file = File::options().read(true).write(true).open("/dev/net/tun")?;
    // SAFETY: `ifreq` is plain data, for which zeros are valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name[..libc::IFNAMSIZ - 1].iter_mut().zip(name.bytes()).for_each(|(to, byte)| *to = byte as _);
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as _;
    // SAFETY: TUNSETIFF reads and writes one `ifreq`, which outlives the call.
    nix::errno::Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })?;
    Ok(file)
}

/// The checksums stay valid, because they are sums that include both addresses.
fn reflected(packet: &[u8]) -> Option<Vec<u8>> {
    let mut packet = (packet.len() >= 20 && packet[0] >> 4 == 4).then(|| packet.to_vec())?;
    packet[12..20].rotate_left(4);
    Some(packet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ipv4_packets_return_and_with_their_addresses_exchanged() {
        let packet =
            |first: u8, from: u8, to: u8| [&[first; 12][..], &[10, 9, 0, from, 10, 9, 0, to], b"data"].concat();
        assert_eq!(reflected(&packet(0x45, 1, 2)), Some(packet(0x45, 2, 1)));
        assert_eq!(reflected(&packet(0x60, 1, 2)), None);
        assert_eq!(reflected(&packet(0x45, 1, 2)[..19]), None);
    }
}
