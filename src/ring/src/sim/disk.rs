//! A machine's file system, in memory.
//!
//! A power cut keeps a random prefix of each file's writes since its last sync, independently of other files. The last
//! of them may be torn at the end of a sector. It also keeps a random prefix of the changes of names since any
//! directory was synced, as a journal does.
//!
//! Space is counted in bytes, and holes take none. A full mount takes the part of a write that fits, and no new name.

use super::machine::{Crash, Machine, Process};
use super::mount::{self, Mount};
use super::{random, world};
use crate::file::OpenMode;
use crate::fs::DirEntry;
use crate::runtime::{sleep, sleep_until};
use corelog_base::Instant;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Of a sync, or of a job of the blocking pool.
const LATENCY: Duration = Duration::from_millis(3);
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Entry {
    Directory,
    File(usize),
}

/// One atomic change of names: what each path refers to afterwards.
type NameChange = Vec<(String, Option<Entry>)>;

pub(super) struct FileSystem {
    /// By absolute path without a trailing slash.
    names: BTreeMap<String, Entry>,
    /// What undoes each change of names that is not durable yet.
    undo: Vec<NameChange>,
    inodes: Vec<Inode>,
    pub(super) stalled_until: Instant,
    /// Those that have had a fault, by path.
    pub(super) mounts: BTreeMap<String, Mount>,
}

#[derive(Default)]
struct Inode {
    cached: Content,
    durable: Content,
    unsynced: Vec<Write>,
    mtime_ms: i64,
    mount: String,
    /// Where the preallocated space ends.
    reserved_to: usize,
}

/// `bytes`, then a hole up to `len`.
#[derive(Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    len: usize,
}

enum Write {
    At(usize, Vec<u8>),
    SetLen(usize),
}

impl Content {
    fn apply(&mut self, write: &Write) {
        match write {
            Write::At(position, bytes) => {
                let end = position + bytes.len();
                self.bytes.resize(self.bytes.len().max(end), 0);
                self.bytes[*position..end].copy_from_slice(bytes);
                self.len = self.len.max(end);
            }
            Write::SetLen(len) => {
                self.bytes.truncate(*len);
                self.len = *len;
            }
        }
    }
}

impl Inode {
    fn allocated_bytes(&self) -> usize {
        self.cached.bytes.len().max(self.reserved_to)
    }

    fn sync(&mut self) {
        self.unsynced.drain(..).for_each(|write| self.durable.apply(&write));
    }
}

/// How many of `count` unsynced things survive: none, all or some.
fn survivors(count: usize) -> usize {
    [0, count, random(count as u64) as usize][random(3) as usize]
}

impl FileSystem {
    pub(super) fn new() -> Self {
        let names = BTreeMap::from([(String::new(), Entry::Directory)]);
        Self { names, undo: Vec::new(), inodes: Vec::new(), stalled_until: Instant::default(), mounts: BTreeMap::new() }
    }

    pub(super) fn used_bytes(&self, mount: &str) -> usize {
        let bytes = |(_, entry): (&String, &Entry)| match *entry {
            Entry::Directory => 0,
            Entry::File(inode) => self.inodes[inode].allocated_bytes(),
        };
        self.below(mount).map(bytes).sum()
    }

    fn free_bytes(&self, mount: &str) -> usize {
        let capacity = self.mounts.get(mount).and_then(|mount| mount.capacity);
        capacity.map_or(Disk::BYTES as usize, |capacity| capacity.saturating_sub(self.used_bytes(mount)))
    }

    /// The length up to which a file can be written.
    fn len_max(&self, inode: usize) -> usize {
        self.inodes[inode].allocated_bytes() + self.free_bytes(&self.inodes[inode].mount)
    }

    fn has_failed(&self, mount: &str) -> bool {
        self.mounts.get(mount).is_some_and(|mount| mount.has_failed)
    }

    fn mount_stalled_until(&self, mount: &str) -> Instant {
        self.mounts.get(mount).map_or_else(Instant::default, Mount::ready_at)
    }

    /// Notes that an operation needs the mount's device.
    fn use_device(&self, mount: &str) {
        let latest = &world().job_stalled_until;
        latest.set(latest.get().max(self.mount_stalled_until(mount)));
    }

    pub(super) fn synced_content(&self, path: &str) -> Vec<u8> {
        match self.names.get(path) {
            Some(Entry::File(inode)) => self.inodes[*inode].durable.bytes.clone(),
            Some(Entry::Directory) | None => Vec::new(),
        }
    }

    pub(super) fn cut_power(&mut self) {
        for inode in self.inodes.iter_mut().filter(|inode| !inode.unsynced.is_empty()) {
            inode.unsynced.truncate(survivors(inode.unsynced.len()));
            if let Some(Write::At(position, torn)) = inode.unsynced.last_mut()
                && let boundary = (*position + 1).next_multiple_of(SECTOR_BYTES)
                && random(2) == 0
            {
                torn.truncate(boundary - *position);
            }
            inode.sync();
            inode.cached = inode.durable.clone();
        }
        for change in self.undo.split_off(survivors(self.undo.len())).into_iter().rev() {
            self.change_names(change);
        }
        self.undo.clear();
    }

    fn change_names(&mut self, mut change: NameChange) {
        for (path, entry) in &mut change {
            *entry = match entry {
                Some(entry) => self.names.insert(path.clone(), *entry),
                None => self.names.remove(path),
            };
        }
        change.reverse();
        self.undo.push(change);
    }

    fn entry(&self, path: &str) -> io::Result<Entry> {
        self.names.get(path).copied().ok_or_else(|| io::Error::from_raw_os_error(libc::ENOENT))
    }

    fn check_parent(&self, path: &str) -> io::Result<()> {
        self.entry(path.rsplit_once('/').map_or("", |(parent, _)| parent)).map(drop)
    }

    fn create(&mut self, path: &str, entry: Entry) -> io::Result<()> {
        if self.names.contains_key(path) {
            return Err(io::Error::from_raw_os_error(libc::EEXIST));
        }
        self.check_parent(path)?;
        self.use_device(mount::of(path));
        if self.free_bytes(mount::of(path)) == 0 {
            return Err(no_space());
        }
        self.change_names(vec![(path.to_owned(), Some(entry))]);
        Ok(())
    }

    /// Everything below a directory, at any depth.
    fn below(&self, path: &str) -> impl Iterator<Item = (&String, &Entry)> {
        // '0' follows '/'.
        self.names.range(format!("{path}/")..format!("{path}0"))
    }

    fn describe(&self, name: &str, entry: Entry) -> DirEntry {
        let (len, mtime_ms) = match entry {
            Entry::Directory => (0, 0),
            Entry::File(inode) => (self.inodes[inode].cached.len as u64, self.inodes[inode].mtime_ms),
        };
        DirEntry { name: name.to_owned(), is_dir: entry == Entry::Directory, len, mtime_ms }
    }
}

fn no_space() -> io::Error {
    io::Error::from_raw_os_error(libc::ENOSPC)
}

fn key(path: &Path) -> &str {
    path.to_str().expect("simulated paths are UTF-8").trim_end_matches('/')
}

/// The disk of the calling task, if it is simulated.
#[inline]
pub fn disk() -> Option<Disk> {
    super::current().map(|world| Disk(world.machines.borrow().mounted.unwrap_or_else(Machine::current)))
}

/// Waits as long as the calling task's disk takes for an operation.
pub(super) async fn wait() {
    let free_at = Disk(Machine::current()).look(|fs| fs.stalled_until).max(world().now.get());
    sleep_until(free_at.plus(world().latency(LATENCY))).await;
}

/// A machine's disk. Its operations are those of [`crate::fs`].
#[derive(Clone, Copy)]
pub struct Disk(Machine);

impl Disk {
    /// The size of a mount that was not shrunk.
    const BYTES: u64 = 1 << 40;

    fn look<R>(self, look: impl FnOnce(&FileSystem) -> R) -> R {
        look(&world().disks.borrow()[self.0.0])
    }

    fn change<R>(self, change: impl FnOnce(&mut FileSystem) -> R) -> io::Result<R> {
        if !Process::current().survives_disk_operation() {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        Ok(change(&mut world().disks.borrow_mut()[self.0.0]))
    }

    /// The checks look at disks without meeting their faults.
    fn fault(self, errno: i32, applies: impl FnOnce() -> bool) -> io::Result<()> {
        let is_check = world().machines.borrow().mounted.is_some();
        if !is_check && applies() { Err(io::Error::from_raw_os_error(errno)) } else { Ok(()) }
    }

    fn take_descriptor(self) -> io::Result<()> {
        self.fault(libc::EMFILE, || self.0.lacks_descriptor())
    }

    pub fn hard_link(self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(|fs| fs.create(key(to), fs.entry(key(from))?))?
    }

    pub fn free_bytes(self, path: &Path) -> u64 {
        self.look(|fs| fs.free_bytes(mount::of(key(path))) as u64)
    }

    pub fn total_bytes(self, path: &Path) -> u64 {
        self.look(|fs| fs.mounts.get(mount::of(key(path)))?.total_bytes).map_or(Self::BYTES, |bytes| bytes as u64)
    }

    pub fn stat(self, path: &Path) -> io::Result<DirEntry> {
        self.look(|fs| Ok(fs.describe("", fs.entry(key(path))?)))
    }

    pub fn open(self, path: &Path, mode: OpenMode) -> io::Result<File> {
        self.take_descriptor()?;
        let inode = match (self.look(|fs| fs.entry(key(path))), mode) {
            (_, OpenMode::CreateNew) | (Err(_), OpenMode::Create) => self.change(|fs| {
                let inode = fs.inodes.len();
                let mount = mount::of(key(path)).to_owned();
                fs.inodes.push(Inode { mtime_ms: world().wall().0, mount, ..Inode::default() });
                fs.create(key(path), Entry::File(inode)).map(|()| inode)
            })??,
            (Ok(Entry::File(inode)), _) => inode,
            (Ok(Entry::Directory), _) => return Err(io::Error::from_raw_os_error(libc::EISDIR)),
            (Err(error), _) => return Err(error),
        };
        Ok(File { disk: self, inode })
    }

    pub fn read(self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; file.size() as usize];
        file.read_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    pub fn create_dir(self, path: &Path) -> io::Result<()> {
        self.change(|fs| fs.create(key(path), Entry::Directory))?
    }

    pub fn read_dir(self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.take_descriptor()?;
        let path = key(path);
        self.look(|fs| {
            fs.entry(path)?;
            let below = fs.below(path).map(|(name, entry)| (&name[path.len() + 1..], *entry));
            Ok(below.filter(|(name, _)| !name.contains('/')).map(|(name, entry)| fs.describe(name, entry)).collect())
        })
    }

    pub fn set_mtime_ms(self, path: &Path, mtime_ms: i64) -> io::Result<()> {
        let file = self.open(path, OpenMode::ReadWrite)?;
        self.change(|fs| fs.inodes[file.inode].mtime_ms = mtime_ms)
    }

    pub fn rename(self, from: &Path, to: &Path) -> io::Result<()> {
        let (from, to) = (key(from), key(to));
        self.change(|fs| {
            fs.check_parent(to)?;
            fs.use_device(mount::of(to));
            if fs.below(to).next().is_some() {
                return Err(io::Error::from_raw_os_error(libc::ENOTEMPTY));
            }
            let mut change = vec![(from.to_owned(), None), (to.to_owned(), Some(fs.entry(from)?))];
            for (path, entry) in fs.below(from) {
                change.extend([(path.clone(), None), (path.replacen(from, to, 1), Some(*entry))]);
            }
            fs.change_names(change);
            Ok(())
        })?
    }

    /// Removes a file, or a directory with all in it, if it is there.
    pub fn remove(self, path: &Path) -> io::Result<()> {
        self.change(|fs| {
            fs.use_device(mount::of(key(path)));
            let paths = fs.below(key(path)).map(|(path, _)| path.clone()).chain([key(path).to_owned()]);
            let change = paths.map(|path| (path, None)).collect();
            fs.change_names(change);
        })
    }

    pub fn sync_dir(self, path: &Path) -> io::Result<()> {
        self.stat(path)?;
        self.take_descriptor()?;
        self.fault(libc::EIO, || self.look(|fs| fs.has_failed(mount::of(key(path)))))?;
        self.change(|fs| {
            fs.use_device(mount::of(key(path)));
            fs.undo.clear();
        })
    }

    pub fn sync_all(self) -> io::Result<()> {
        self.change(|fs| {
            fs.undo.clear();
            fs.inodes.iter_mut().for_each(Inode::sync);
        })
    }
}

/// An open file.
pub struct File {
    disk: Disk,
    inode: usize,
}

impl File {
    pub fn size(&self) -> u64 {
        self.disk.look(|fs| fs.inodes[self.inode].cached.len as u64)
    }

    fn has_failed(&self) -> bool {
        self.disk.look(|fs| fs.has_failed(&fs.inodes[self.inode].mount))
    }

    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.fault(libc::EIO, || self.has_failed() && random(4) == 0)?;
        self.disk.look(|fs| {
            let content = &fs.inodes[self.inode].cached;
            let len = buffer.len().min(content.len.saturating_sub(position as usize));
            let stored = content.bytes.get(position as usize..).unwrap_or_default();
            let (data, hole) = buffer[..len].split_at_mut(len.min(stored.len()));
            data.copy_from_slice(&stored[..data.len()]);
            hole.fill(0);
            Ok(len)
        })
    }

    pub fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        world().record(crc32c::crc32c(bytes).into());
        super::executor::charge_write();
        if self.disk.0.file_to_tear().is_some_and(|name| self.has_in_path(name)) {
            self.tear(bytes, position as usize)?;
        }
        let fits = self.disk.look(|fs| fs.len_max(self.inode)).saturating_sub(position as usize).min(bytes.len());
        if fits > 0 || bytes.is_empty() {
            self.write(Write::At(position as usize, bytes[..fits].to_vec()))?;
        }
        if fits < bytes.len() { Err(no_space()) } else { Ok(()) }
    }

    /// A write with `RWF_NOWAIT`. Returns the bytes written: none on a busy disk, and otherwise usually all.
    pub fn write_without_waiting(&self, bytes: &[u8], position: u64) -> usize {
        let ready_at = self.disk.look(|fs| fs.mount_stalled_until(&fs.inodes[self.inode].mount).max(fs.stalled_until));
        let len = [0, random(bytes.len() as u64) as usize].get(random(16) as usize).copied().unwrap_or(bytes.len());
        let is_refused = len == 0 || ready_at > world().now.get() || world().hiccup().is_some();
        if is_refused || self.write_at(&bytes[..len], position).is_err() { 0 } else { len }
    }

    fn has_in_path(&self, name: &str) -> bool {
        self.disk.look(|fs| fs.names.iter().any(|(path, it)| *it == Entry::File(self.inode) && path.contains(name)))
    }

    /// Cuts the power when only the first sectors of a write have reached the device. Does nothing if its data fits into one.
    fn tear(&self, bytes: &[u8], position: usize) -> io::Result<()> {
        let last_sector = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) / SECTOR_BYTES;
        if last_sector == 0 || Machine::current() != self.disk.0 {
            return Ok(());
        }
        let sectors = 1 + random(last_sector as u64) as usize;
        self.write(Write::At(position, bytes[..sectors * SECTOR_BYTES].to_vec()))?;
        self.sync()?;
        self.disk.0.crash(Crash::PowerCut);
        Err(io::Error::from_raw_os_error(libc::EIO))
    }

    /// Allocates the first `len` bytes without changing the length.
    pub fn reserve(&self, len: u64) -> io::Result<()> {
        self.disk.change(|fs| {
            if len as usize > fs.len_max(self.inode) {
                return Err(no_space());
            }
            let reserved_to = &mut fs.inodes[self.inode].reserved_to;
            *reserved_to = (len as usize).max(*reserved_to);
            Ok(())
        })?
    }

    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.write(Write::SetLen(len as usize))
    }

    fn write(&self, write: Write) -> io::Result<()> {
        self.disk.fault(libc::EIO, || self.has_failed())?;
        self.disk.change(|fs| {
            fs.use_device(&fs.inodes[self.inode].mount);
            let inode = &mut fs.inodes[self.inode];
            if let Write::SetLen(len) = write {
                inode.reserved_to = inode.reserved_to.min(len);
            }
            inode.cached.apply(&write);
            inode.unsynced.push(write);
            inode.mtime_ms = world().wall().0;
        })
    }

    pub fn sync(&self) -> io::Result<()> {
        self.disk.fault(libc::EIO, || self.has_failed())?;
        self.disk.change(|fs| {
            fs.use_device(&fs.inodes[self.inode].mount);
            fs.inodes[self.inode].sync();
        })
    }

    /// A sync through the ring. It may not cover what is written meanwhile.
    pub async fn sync_slowly(&self) -> io::Result<()> {
        self.wait_for_mount().await;
        wait().await;
        self.sync()?;
        wait().await;
        Ok(())
    }

    async fn wait_for_mount(&self) {
        let until = self.disk.look(|fs| fs.mount_stalled_until(&fs.inodes[self.inode].mount));
        if until > world().now.get() {
            sleep_until(until).await;
        }
    }

    /// Before a read at `position`. What is not synced yet is in the page cache, whatever its disk does.
    pub async fn wait_to_read(&self, position: u64) {
        if (position as usize) < self.disk.look(|fs| fs.inodes[self.inode].durable.len) {
            self.wait_for_mount().await;
        }
        self.wait_for_machine().await;
    }

    /// Before an append.
    pub async fn wait_if_busy(&self) {
        self.wait_for_mount().await;
        self.wait_for_machine().await;
    }

    /// Most reads and appends are served by the page cache at once.
    async fn wait_for_machine(&self) {
        if self.disk.look(|fs| fs.stalled_until) > world().now.get() {
            wait().await;
        } else if let Some(delay) = world().hiccup() {
            sleep(delay).await;
        }
    }
}
