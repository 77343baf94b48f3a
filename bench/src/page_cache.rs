//! Gives each run the same page cache and disk, whatever ran before it.

use crate::interrupt;
use nix::sys::statvfs::statvfs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

/// A virtual machine with free page reporting gives free blocks of this order to its host.
const REPORTED_ORDER: usize = 9;
const PAGE_BYTES: usize = 4096;
const BLOCK_BYTES: usize = PAGE_BYTES << REPORTED_ORDER;
const WARM_BYTES_MAX: usize = 8 << 30;
const LARGE_WRITES_BYTES_MAX: usize = 1 << 30;
/// Other files grow during a run too.
const DELETION_SLACK_BYTES: u64 = 32 << 20;
const DELETION_TIMEOUT: Duration = Duration::from_secs(5);

/// Prepares `bytes` of free memory that the host of a virtual machine already backs: a first touch costs more than the broker's work.
///
/// Dirty pages of earlier runs are written first. Otherwise the kernel writes them during whichever run crosses its threshold,
/// and with brokers in turn that can be the same broker's each time.
pub fn warm(dir: &Path, bytes: usize) -> io::Result<()> {
    let bytes = bytes.min(WARM_BYTES_MAX);
    nix::unistd::syncfs(fs::File::open(dir)?)?;
    if let Some(zones) = free_blocks() {
        (0..blocks_to_split(&zones, bytes)).try_for_each(|_| split_block())?;
    }
    if free_blocks().map(|zones| unreported_bytes(&zones, 0)) < Some(bytes / 10 * 9) {
        unlinked_file(dir, bytes)?;
    }
    Ok(())
}

/// The kernel's count of free blocks by zone and order. `None` without free page reporting.
fn free_blocks() -> Option<String> {
    let order = fs::read_to_string("/sys/module/page_reporting/parameters/page_reporting_order").ok()?;
    fs::read_to_string("/proc/buddyinfo").ok().filter(|_| order.trim().parse() == Ok(REPORTED_ORDER))
}

/// Free memory in blocks of at least `order_min` that are too small to be reported.
fn unreported_bytes(zones: &str, order_min: usize) -> usize {
    let counts = zones.lines().flat_map(|zone| zone.split_whitespace().skip(4).take(REPORTED_ORDER).enumerate());
    let counts = counts.filter(|(order, _)| *order >= order_min);
    counts.map(|(order, count)| count.parse().unwrap_or(0) * (PAGE_BYTES << order)).sum()
}

/// A write of 1 MiB takes a block of that size, however many smaller ones are free. Each split leaves one.
fn blocks_to_split(zones: &str, bytes: usize) -> usize {
    let missing = bytes.saturating_sub(unreported_bytes(zones, 0));
    let missing_large = bytes.min(LARGE_WRITES_BYTES_MAX).saturating_sub(unreported_bytes(zones, REPORTED_ORDER - 1));
    missing.max(2 * missing_large).div_ceil(BLOCK_BYTES)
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

/// A file of `bytes`, rounded down to MiB, that is deleted when it is closed.
pub fn unlinked_file(dir: &Path, bytes: usize) -> io::Result<fs::File> {
    let path = dir.join(format!("bench-unlinked-{}", nix::unistd::gettid()));
    let mut file = fs::File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    let block = vec![1_u8; bytes.min(1 << 20)];
    (0..bytes >> 20).try_for_each(|_| io::Write::write_all(&mut file, &block)).map(|()| file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocks_below_2_mib_count_as_unreported() {
        let zone = "Node 0, zone   Normal      3      1      0      0      0      0      0      0      2      9   2757";
        assert_eq!(unreported_bytes(zone, 0), (20 << 10) + (2 << 20));
    }

    #[test]
    fn small_free_blocks_do_not_count_for_the_first_gib() {
        let zone = "Node 0, zone   Normal 524288      0      0      0      0      0      0      0     24      9   2757";
        assert_eq!([24, 100, 2048, 8192].map(|mib| blocks_to_split(zone, mib << 20)), [0, 76, 1000, 3060]);
    }
}
