//! A file of lines, rotated by size: `name`, `name.1` (the newest full one), `name.2` and so on. All calls block.

use crate::process::cores;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

/// The file is opened for each append, so others may move or delete it at any time.
#[derive(Clone, Debug)]
pub struct RotatingFile {
    /// The current file.
    pub path: PathBuf,
    /// The size that no file exceeds, unless one append does.
    pub bytes_max: u64,
    /// How many files there are at most, with the current one.
    pub files_max: u32,
}

impl RotatingFile {
    /// Creates the file with mode 0600 if it is missing, ends a line that a crash tore, and deletes surplus files.
    pub fn prepare(&self) -> io::Result<()> {
        let (mut file, len) = self.open()?;
        let mut last = *b"\n";
        file.read_at(&mut last, len.saturating_sub(1))?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
        let mut surplus = self.files_max.max(1);
        while fs::remove_file(self.numbered(surplus)).is_ok() {
            surplus += 1;
        }
        Ok(())
    }

    /// Appends all of `lines` or none; with `sync` they are on the device afterwards.
    pub fn append(&self, lines: &[u8], sync: bool) -> io::Result<()> {
        let (mut file, mut len) = self.open()?;
        if len > 0 && len + lines.len() as u64 > self.bytes_max {
            self.rotate()?;
            (file, len) = self.open()?;
        }
        let written = file.write_all(lines).and_then(|()| if sync { file.sync_data() } else { Ok(()) });
        written.inspect_err(|_| _ = file.set_len(len))
    }

    /// Hands the file to a thread of its own: a device that hangs must not use up the blocking pool.
    pub fn spawn_writer(self, name: &str, write: impl FnOnce(Self) + Send + 'static) -> io::Result<()> {
        let run = move || {
            cores::run_anywhere_or_on(&[], 0);
            write(self);
        };
        std::thread::Builder::new().name(name.into()).spawn(run).map(drop)
    }

    fn open(&self) -> io::Result<(File, u64)> {
        self.open_with_mode(0o600)
    }

    /// The current file and its length.
    pub(crate) fn open_with_mode(&self, mode: u32) -> io::Result<(File, u64)> {
        // Rotation would rename a device or a link.
        if fs::symlink_metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("not a regular file"));
        }
        let mut options = OpenOptions::new();
        options.read(true).append(true).create(true).mode(mode).custom_flags(libc::O_NOFOLLOW);
        let file = options.open(&self.path)?;
        let len = file.metadata()?.len();
        Ok((file, len))
    }

    pub(crate) fn rotate(&self) -> io::Result<()> {
        for number in (1..self.files_max).rev() {
            match fs::rename(self.numbered(number - 1), self.numbered(number)) {
                Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }

    fn numbered(&self, number: u32) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        if number > 0 {
            name.push(format!(".{number}"));
        }
        name.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(file: &RotatingFile) -> Vec<String> {
        (0..).map_while(|number| fs::read_to_string(file.numbered(number)).ok()).collect()
    }

    #[test]
    fn the_newest_lines_are_kept_within_both_bounds() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = RotatingFile { path: dir.path().join("lines"), bytes_max: 5, files_max: 3 };
        (0..9).for_each(|n| file.append(format!("{n}\n").as_bytes(), false).unwrap());
        assert_eq!(contents(&file), ["8\n", "6\n7\n", "4\n5\n"]);
        file.append(b"to", true).unwrap();
        file.files_max = 2;
        file.prepare().unwrap();
        assert_eq!(contents(&file), ["8\nto\n", "6\n7\n"]);
    }

    #[test]
    fn a_link_is_not_written_through() {
        let dir = tempfile::tempdir().unwrap();
        let file = RotatingFile { path: dir.path().join("link"), bytes_max: 5, files_max: 2 };
        std::os::unix::fs::symlink("target", &file.path).unwrap();
        assert_eq!(file.prepare().unwrap_err().to_string(), "not a regular file");
    }
}
