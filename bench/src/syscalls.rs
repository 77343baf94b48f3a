//! System calls and io_uring requests of a server, counted by `perf stat` on the kernel's tracepoints, where that is
//! there and allowed. Counting costs the server a little, so it is done in the run that warms up.

use crate::load::Gate;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{self, Write};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const EVENTS: &str = "raw_syscalls:sys_enter,io_uring:io_uring_submit_req";

/// A gate that counts during the measured part of a run, and passes each step on to another gate.
pub struct Counter<'a> {
    perf: Result<Child, String>,
    next: &'a dyn Gate,
}

impl<'a> Counter<'a> {
    /// Attaches to a server on this machine.
    pub fn attach(pid: Option<u32>, next: &'a dyn Gate) -> Self {
        let perf = pid.ok_or_else(|| "the broker is not a process on this machine".to_owned()).and_then(|pid| {
            let mut command = Command::new("perf");
            // The events stay disabled until a command on standard input enables them.
            command.args(["stat", "-x", ",", "--delay=-1", "--control=fd:0", "-e", EVENTS, "-p", &pid.to_string()]);
            let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
            // It attaches to all threads before it counts.
            std::thread::sleep(Duration::from_millis(300));
            child.map_err(|error| format!("perf: {error}"))
        });
        Self { perf, next }
    }

    /// If perf has exited, `end` reports why.
    fn control(&self, command: &[u8]) {
        if let Ok(Child { stdin: Some(pipe), .. }) = &self.perf {
            let _ = (&*pipe).write_all(command);
        }
    }

    /// The number of system calls. Says on standard error why there is none, or how many io_uring requests there were.
    pub fn end(self, server: &str, requests: u64) -> Option<u64> {
        let counts = self.perf.and_then(|child| {
            let _ = kill(Pid::from_raw(child.id() as i32), Signal::SIGINT);
            let output = child.wait_with_output().map_err(|error| error.to_string())?;
            let text = String::from_utf8_lossy(&output.stderr);
            count(&text).ok_or_else(|| format!("unexpected perf output: {}", text.trim()))
        });
        match counts {
            Ok((calls, submitted)) => {
                let per = |count: u64| count as f64 / requests.max(1) as f64;
                let ring = submitted.map_or("not counted".to_owned(), |n| format!("{:.2}", per(n)));
                eprintln!("{server}: {:.2} system calls a request, requests by io_uring: {ring}", per(calls));
                Some(calls)
            }
            Err(why) => {
                eprintln!("{server}: system calls are not counted: {why}");
                None
            }
        }
    }
}

impl Gate for Counter<'_> {
    fn connected(&self) -> io::Result<()> {
        self.next.connected()
    }

    fn measuring(&self) -> io::Result<()> {
        self.next.measuring()?;
        self.control(b"enable\n");
        Ok(())
    }

    fn done(&self) -> io::Result<()> {
        self.control(b"disable\n");
        self.next.done()
    }
}

/// System calls, and io_uring requests where they are counted, in the lines of `perf stat -x ,`.
fn count(text: &str) -> Option<(u64, Option<u64>)> {
    let of = |event: &str| text.lines().find(|line| line.contains(event))?.split(',').next()?.parse::<u64>().ok();
    Some((of("raw_syscalls:sys_enter")?, of("io_uring_submit_req")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_of_perf_are_read() {
        let text = "1234,,raw_syscalls:sys_enter,500,100.00,,\n56,,io_uring:io_uring_submit_req,500,100.00,,\n";
        assert_eq!(count(text), Some((1234, Some(56))));
        assert_eq!(count("1234,,raw_syscalls:sys_enter,500,100.00,,\n"), Some((1234, None)));
        assert_eq!(count("<not supported>,,raw_syscalls:sys_enter,,,,\n"), None);
        assert_eq!(count("Error: no permission"), None);
    }
}
