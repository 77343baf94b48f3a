//! Loop devices for brokers that the bench starts, so that each log directory is on a disk of its own. Needs root.

use crate::nodes::run_to_end;
use nix::sched::{CloneFlags, unshare};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io};

/// The images are sparse.
const DISK_BYTES: u64 = 16 << 30;

/// What the disks are formatted with.
#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FileSystem {
    /// Mounted with `noatime,lazytime`, as the manual advises.
    #[default]
    Xfs,
    /// Mounted with `noatime`.
    Ext4,
}

/// Unmounted and removed on drop.
#[derive(Default)]
pub struct Disks {
    /// The mount points.
    dirs: Vec<PathBuf>,
}

impl Disks {
    /// The log directory `name` on each disk, or else `default`.
    pub fn log_dirs(&self, name: &str, default: PathBuf) -> Vec<PathBuf> {
        if self.dirs.is_empty() { vec![default] } else { self.dirs.iter().map(|dir| dir.join(name)).collect() }
    }

    /// The mounts exist only for the calling thread and its children, so they end with the bench even if it is killed.
    pub fn mount(parent: &Path, count: usize, file_system: FileSystem) -> io::Result<Self> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let mut disks = Self { dirs: Vec::new() };
        if count > 0 {
            unshare(CloneFlags::CLONE_NEWNS)
                .map_err(|error| io::Error::other(format!("--disks needs root: {error}")))?;
            run_to_end(Command::new("mount").args(["--make-rprivate", "/"]))?;
        }
        for _ in 0..count {
            let name = format!("bench-disk-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
            let dir = std::path::absolute(parent.join(name))?;
            fs::create_dir_all(&dir)?;
            disks.dirs.push(dir.clone());
            let image = dir.with_extension("image");
            fs::File::create_new(&image)?.set_len(DISK_BYTES)?;
            let mounted = format_and_mount(&image, &dir, file_system);
            fs::remove_file(&image).and(mounted)?;
        }
        Ok(disks)
    }
}

fn format_and_mount(image: &Path, dir: &Path, file_system: FileSystem) -> io::Result<()> {
    let (format, options): (&[&str], _) = match file_system {
        FileSystem::Xfs => (&["mkfs.xfs", "-q"], "noatime,lazytime"),
        FileSystem::Ext4 => (&["mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"], "noatime"),
    };
    run_to_end(Command::new(format[0]).args(&format[1..]).arg(image))?;
    let device = run_to_end(Command::new("losetup").args(["--find", "--show", "--direct-io=on"]).arg(image))?;
    let mounted = run_to_end(Command::new("mount").args(["-o", options, device.trim()]).arg(dir));
    // A mounted device is detached when its last user has gone.
    run_to_end(Command::new("losetup").args(["--detach", device.trim()])).and(mounted).map(drop)
}

impl Drop for Disks {
    fn drop(&mut self) {
        for dir in &self.dirs {
            let _ = run_to_end(Command::new("umount").arg("--lazy").arg(dir));
            let _ = fs::remove_dir(dir);
        }
    }
}
