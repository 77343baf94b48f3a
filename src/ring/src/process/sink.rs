//! Where the log is written: a standard stream, the journal or a file. All calls block.

use crate::errno;
use crate::rotating_file::RotatingFile;
use nix::sys::signal::{self, SaFlags, SigAction, SigHandler, SigSet};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::RawFd;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// The group may read, for log shippers.
const FILE_MODE: u32 = 0o640;

/// Set by SIGUSR1.
static REOPEN: AtomicBool = AtomicBool::new(false);

/// An open destination of lines.
pub struct Sink(Kind);

enum Kind {
    Stream(RawFd, &'static str),
    /// Addressed by path, so that it survives a restart of journald.
    Journal(UnixDatagram, PathBuf),
    /// The file stays open, so that running out of descriptors can be logged.
    File(RotatingFile, Option<File>),
}

impl Sink {
    /// Standard output.
    pub const STDOUT: Self = Self::stream(libc::STDOUT_FILENO, "standard output");
    /// Standard error.
    pub const STDERR: Self = Self::stream(libc::STDERR_FILENO, "standard error");

    pub(super) const fn stream(fd: RawFd, name: &'static str) -> Self {
        Self(Kind::Stream(fd, name))
    }

    /// journald's socket at `path`. Fails if nobody listens there.
    pub fn journal(path: &Path) -> io::Result<Self> {
        UnixDatagram::unbound()?.connect(path)?;
        Ok(Self(Kind::Journal(UnixDatagram::unbound()?, path.to_owned())))
    }

    /// Opens or creates the current one of `files`.
    pub fn file(files: RotatingFile) -> io::Result<Self> {
        let (file, _) = files.open_with_mode(FILE_MODE)?;
        files.prepare()?;
        Ok(Self(Kind::File(files, Some(file))))
    }

    /// For messages.
    pub(super) fn name(&self) -> &'static str {
        match self.0 {
            Kind::Stream(_, name) => name,
            Kind::Journal(..) => "the journal",
            Kind::File(..) => "the log file",
        }
    }

    /// Writes all of `lines`, however long that takes. Calls `progress` when a slow reader has taken a part.
    pub(super) fn write(&mut self, lines: &[Vec<u8>], progress: impl Fn()) -> io::Result<()> {
        match &mut self.0 {
            Kind::Stream(fd, _) => write_stream(*fd, &lines.concat(), progress),
            Kind::Journal(socket, path) => {
                lines.iter().try_for_each(|line| socket.send_to(line, &path).map(|_| progress()))
            }
            Kind::File(files, open) => append(files, open, &lines.concat()),
        }
    }
}

/// Whether systemd has connected standard output to the journal (systemd.exec(5)). The variable alone may be inherited.
pub fn stdout_is_journal() -> bool {
    let stream = std::env::var("JOURNAL_STREAM").unwrap_or_default();
    nix::sys::stat::fstat(io::stdout()).is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// Makes SIGUSR1 reopen the log file before the next write. With other sinks the signal then does nothing.
pub fn reopen_on_signal() -> io::Result<()> {
    extern "C" fn on_signal(_: i32) {
        REOPEN.store(true, Ordering::Relaxed);
    }
    let action = SigAction::new(SigHandler::Handler(on_signal), SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: the handler only stores to an atomic.
    unsafe { signal::sigaction(signal::Signal::SIGUSR1, &action)? };
    Ok(())
}

/// After an error the file is closed, and the next write opens it again.
fn append(files: &RotatingFile, open: &mut Option<File>, bytes: &[u8]) -> io::Result<()> {
    let reopen = REOPEN.swap(false, Ordering::Relaxed);
    let mut file = match open.take().filter(|_| !reopen) {
        Some(file) => file,
        None => files.open_with_mode(FILE_MODE)?.0,
    };
    // Asked each time: logrotate may have truncated it.
    let mut len = file.metadata()?.len();
    if len > 0 && len + bytes.len() as u64 > files.bytes_max {
        drop(file);
        files.rotate()?;
        (file, len) = files.open_with_mode(FILE_MODE)?;
    }
    // A full disk leaves no half line.
    file.write_all(bytes).inspect_err(|_| _ = file.set_len(len))?;
    *open = Some(file);
    Ok(())
}

fn write_stream(fd: RawFd, mut bytes: &[u8], progress: impl Fn()) -> io::Result<()> {
    while !bytes.is_empty() {
        // SAFETY: the pointer and the length are those of `bytes`.
        match errno::of_call(unsafe { libc::write(fd, bytes.as_ptr().cast(), bytes.len()) }) {
            Ok(n) => {
                bytes = bytes.get(n..).unwrap_or_default();
                progress();
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => wait_until_writable(fd)?,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// For a stream that whoever started the process has made non-blocking.
fn wait_until_writable(fd: RawFd) -> io::Result<()> {
    let mut stream = libc::pollfd { fd, events: libc::POLLOUT, revents: 0 };
    // SAFETY: one entry, which outlives the call.
    match errno::of_call(unsafe { libc::poll(&raw mut stream, 1, -1) } as isize) {
        Err(e) if e.kind() != io::ErrorKind::Interrupted => Err(e),
        _ => Ok(()),
    }
}
