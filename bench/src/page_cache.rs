//! Gives each run the same page cache and disk, whatever ran before it.

use crate::interrupt;
use nix::sys::statvfs::statvfs;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

/// A virtual machine with free page reporting gives free blocks of this order to its host.
const REPORTED_ORDER: usize = 9;
const PAGE_BYTES: usize = 4096;
const BLOCK_BYTES: usize = PAGE_BYTES << REPORTED_ORDER;
/// Other files grow during a run too.
const DELETION_SLACK_BYTES: u64 = 32 << 20;
const DELETION_TIMEOUT: Duration = Duration::from_secs(5);

/// Prepares `bytes` of free memory that the host of a virtual machine already backs: a first touch costs more than the broker's work.
///
/// Dirty pages of earlier runs are written first. Otherwise the kernel writes them during whichever run crosses its threshold,
/// and with brokers in turn that can be the same broker's each time.
pub fn warm(dir: &Path, bytes: usize) -> io::Result<()> {
    nix::unistd::syncfs(fs::File::open(dir)?)?;
    if let Some(free) = unreported_bytes() {
        (0..bytes.saturating_sub(free).div_ceil(BLOCK_BYTES)).try_for_each(|_| split_block())?;
    }
    if unreported_bytes() < Some(bytes / 10 * 9) {
        unlinked_file(dir, bytes)?;
    }
    Ok(())
}

/// Free memory in blocks that are too small to be reported. `None` without free page reporting.
fn unreported_bytes() -> Option<usize> {
    let order = fs::read_to_string("/sys/module/page_reporting/parameters/page_reporting_order").ok()?;
    let zones = fs::read_to_string("/proc/buddyinfo").ok()?;
    (order.trim().parse() == Ok(REPORTED_ORDER)).then(|| zones.lines().map(unreported_bytes_of_zone).sum())
}

fn unreported_bytes_of_zone(line: &str) -> usize {
    let blocks = line.split_whitespace().skip(4).take(REPORTED_ORDER).map_while(|count| count.parse::<usize>().ok());
    blocks.enumerate().map(|(order, count)| count * (PAGE_BYTES << order)).sum()
}

/// Touches a huge page, and keeps one small page of it until the bench exits. If all of it were freed, the host would take it back
/// two seconds into the run, and stall the machine meanwhile.
fn split_block() -> io::Result<()> {
    let (access, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // SAFETY: all addresses are within the new mapping, which nothing else uses.
    unsafe {
        let mapping = libc::mmap(std::ptr::null_mut(), 2 * BLOCK_BYTES, access, flags, -1, 0);
        if mapping == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let block = mapping.map_addr(|address| address.next_multiple_of(BLOCK_BYTES));
        libc::madvise(mapping, 2 * BLOCK_BYTES, libc::MADV_HUGEPAGE);
        block.cast::<u8>().write_volatile(1);
        libc::madvise(mapping, 2 * BLOCK_BYTES, libc::MADV_NOHUGEPAGE);
        // This splits the huge page at once, and MADV_DONTNEED alone only when memory is short.
        libc::madvise(block.byte_add(PAGE_BYTES), PAGE_BYTES, libc::MADV_COLD);
        libc::madvise(block.byte_add(PAGE_BYTES), BLOCK_BYTES - PAGE_BYTES, libc::MADV_DONTNEED);
    }
    Ok(())
}

/// Runs `work`, and waits until the broker has deleted its files, which would take CPU from the next run.
pub fn awaiting_deletion<T>(dir: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let free_bytes = || statvfs(dir).map(|disk| disk.blocks_free() * disk.fragment_size());
    let (before, result, ended) = (free_bytes()?, work()?, Instant::now());
    while free_bytes()? + DELETION_SLACK_BYTES < before && ended.elapsed() < DELETION_TIMEOUT {
        interrupt::check()?;
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(result)
}

/// The rate at which the disk takes one large file.
pub fn disk_bytes_per_second(dir: &Path) -> io::Result<f64> {
    const BYTES: usize = 256 << 20;
    nix::unistd::syncfs(fs::File::open(dir)?)?;
    let (file, began) = (unlinked_file(dir, BYTES)?, Instant::now());
    file.sync_data().map(|()| BYTES as f64 / began.elapsed().as_secs_f64())
}

fn unlinked_file(dir: &Path, bytes: usize) -> io::Result<fs::File> {
    let path = dir.join(format!("bench-warm-{}", std::process::id()));
    let mut file = fs::File::create(&path)?;
    fs::remove_file(&path)?;
    let block = vec![1_u8; 1 << 20];
    (0..bytes >> 20).try_for_each(|_| io::Write::write_all(&mut file, &block)).map(|()| file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocks_below_2_mib_count_as_unreported() {
        let zone = "Node 0, zone   Normal      3      1      0      0      0      0      0      0      2      9   2757";
        assert_eq!(unreported_bytes_of_zone(zone), (20 << 10) + (2 << 20));
    }
}
