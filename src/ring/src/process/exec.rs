//! Running this program's file again: as a child to try it, or in the place of this process. Blocking.

use super::{control, output, signals};
use nix::sys::signal::{SigHandler, Signal, signal};
use std::ffi::{CStr, OsStr, OsString};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const OUTPUT_BYTES_MAX: u64 = 8 << 10;

/// The path by which this process was started. Links are not resolved, because an upgrade may switch one.
pub fn program() -> PathBuf {
    // SAFETY: takes and returns a plain number.
    let name = unsafe { libc::getauxval(libc::AT_EXECFN) } as *const libc::c_char;
    if name.is_null() {
        return std::env::current_exe().unwrap_or_default();
    }
    // SAFETY: the kernel put a C string there that lives as long as the process.
    let name = unsafe { CStr::from_ptr(name) };
    crate::fs::absolute(Path::new(OsStr::from_bytes(name.to_bytes())))
}

/// Runs `program`. Returns whether it succeeded, and the beginning of what it printed.
///
/// # Errors
/// It cannot be started, or was killed after `timeout`.
pub fn run(program: &Path, arguments: &[OsString], timeout: Duration) -> io::Result<(bool, String)> {
    let (reader, writer) = UnixStream::pair()?;
    reader.set_nonblocking(true)?;
    let (out, err) = (OwnedFd::from(writer.try_clone()?), OwnedFd::from(writer));
    let mut child = Command::new(program).args(arguments).stdin(Stdio::null()).stdout(out).stderr(err).spawn()?;
    let Some(status) = control::poll(timeout, || child.try_wait().transpose()) else {
        child.kill().and_then(|()| child.wait())?;
        return Err(io::ErrorKind::TimedOut.into());
    };
    let mut printed = Vec::new();
    // It would block if a grandchild still held the socket.
    let _ = reader.take(OUTPUT_BYTES_MAX).read_to_end(&mut printed);
    Ok((status?.success(), String::from_utf8_lossy(&printed).into_owned()))
}

/// Replaces this process by [`program`] with the same arguments, and `variable` set to `value`. Returns `Ok` instead if a
/// signal has asked the process to stop.
///
/// # Errors
/// Of `execve`.
pub fn replace_process(variable: &str, value: &str) -> io::Result<()> {
    output::flush();
    // A signal that was handled after the check below would be lost.
    for stop in [Signal::SIGINT, Signal::SIGTERM] {
        // SAFETY: no handler.
        unsafe { signal(stop, SigHandler::SigDfl)? };
    }
    // SAFETY: no handler. A handler would not survive `execve`, and logrotate's signal would end the new program.
    unsafe { signal(Signal::SIGUSR1, SigHandler::SigIgn)? };
    if signals::first().is_some() {
        return Ok(());
    }
    let mut arguments = std::env::args_os();
    Err(Command::new(program()).arg0(arguments.next().unwrap_or_default()).args(arguments).env(variable, value).exec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_childs_time_and_output_are_bounded() {
        let shell =
            |script: &str, ms| run(Path::new("/bin/sh"), &["-c".into(), script.into()], Duration::from_millis(ms));
        assert_eq!(shell("exec sleep 600", 20).unwrap_err().kind(), io::ErrorKind::TimedOut);
        let (succeeded, printed) = shell("head -c 20000 /dev/zero >&2; exit 1", 60_000).unwrap();
        assert_eq!((succeeded, printed.len() as u64), (false, OUTPUT_BYTES_MAX));
    }
}
