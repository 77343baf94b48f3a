//! Where a tool's output goes, and the terminal of a full-screen tool.

use nix::sys::stat::{FileStat, fstat};
use nix::sys::termios::{self, LocalFlags, SetArg, SpecialCharacterIndices, Termios};
use std::io::{self, IsTerminal, Write};

/// The alternate screen, with keys delivered as they are pressed. Dropping it restores the terminal.
pub struct Terminal {
    saved: Termios,
}

impl Terminal {
    /// `None` unless standard input and output are a terminal that can move its cursor.
    pub fn enter() -> Option<Self> {
        if !io::stdout().is_terminal() || std::env::var("TERM").is_ok_and(|name| name == "dumb") {
            return None;
        }
        let saved = termios::tcgetattr(io::stdin()).ok()?;
        let mut raw = saved.clone();
        // Without ISIG no key can kill or suspend the tool before it has restored the terminal.
        raw.local_flags.remove(LocalFlags::ICANON | LocalFlags::ECHO | LocalFlags::ISIG);
        raw.control_chars[SpecialCharacterIndices::VMIN as usize] = 1;
        termios::tcsetattr(io::stdin(), SetArg::TCSANOW, &raw).ok()?;
        control("\x1b[?1049h\x1b[?25l\x1b[?7l");
        Some(Self { saved })
    }

    /// Columns and rows.
    pub fn size(&self) -> (usize, usize) {
        let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
        // SAFETY: TIOCGWINSZ writes one winsize, which outlives the call. On failure it stays zero.
        unsafe { libc::ioctl(libc::STDOUT_FILENO, libc::TIOCGWINSZ, &raw mut size) };
        if size.ws_col == 0 || size.ws_row == 0 { (80, 24) } else { (size.ws_col.into(), size.ws_row.into()) }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        control("\x1b[?7h\x1b[?25h\x1b[?1049l");
        let _ = termios::tcsetattr(io::stdin(), SetArg::TCSANOW, &self.saved);
    }
}

/// Whether standard output and standard error are different files or pipes.
pub fn are_outputs_separate() -> bool {
    let identity = |status: nix::Result<FileStat>| status.ok().map(|it| (it.st_dev, it.st_ino));
    identity(fstat(io::stdout())) != identity(fstat(io::stderr()))
}

/// A terminal that has gone away needs no restoring.
fn control(sequence: &str) {
    let _ = io::stdout().write_all(sequence.as_bytes()).and_then(|()| io::stdout().flush());
}
