//! The log and standard error of the running broker. Lines are queued, and a thread writes them: whoever reads
//! them may stop reading (a pager, a stalled container runtime), and then a write waits for as long as that lasts. No core
//! waits for it, and no stop does.
//!
//! `tracing-appender` does the same, but panics where its thread cannot be made, drops the newest lines instead of the
//! oldest, and at the end writes to standard error itself, which waits where nobody reads that either.

use super::cores;
use super::sink::Sink;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Bytes that wait to be written. What does not fit pushes out the oldest lines: the newest tell how things are.
const QUEUED_BYTES_MAX: usize = 1 << 20;
/// What a queued line costs beside its text.
const LINE_COST: usize = 64;
/// Bytes given to one write.
const BATCH_BYTES: usize = 16 << 10;
/// [`Output::flush`] gives up when nothing was read for this long, ...
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// ... and at the latest after this time.
const FLUSH_MAX: Duration = Duration::from_secs(5);
const PANIC_CHARS_MAX: usize = 500;
/// See [`set_log`].
const TICK_INTERVAL: Duration = Duration::from_secs(10);

thread_local! {
    /// Set on the thread that writes the log: what it logs itself goes out at once.
    static IS_WRITER: Cell<bool> = const { Cell::new(false) };
}

static LOG: Output = Output::new(Sink::STDOUT);
static ERRORS: Output = Output::new(Sink::STDERR);

/// Sets where the log goes, before its first line. The writing thread calls `tick` at least every ten seconds.
pub fn set_log(sink: Sink, tick: fn()) {
    *LOG.sink() = sink;
    LOG.lock().tick = tick;
}

/// Queues one line of the log. Never waits for the sink.
pub fn write_log(line: &[u8]) {
    if IS_WRITER.get() {
        // The next write reports a lasting error.
        let _ = LOG.write_now(&[line.to_vec()]);
    } else {
        LOG.push(line);
    }
}

/// Log lines dropped since the start, because the sink was not read or could not be written.
pub fn dropped_log_lines() -> u64 {
    LOG.dropped.load(Ordering::Relaxed)
}

/// Before the process ends: waits until the log is written, unless nobody reads it.
pub fn flush() {
    LOG.flush();
}

/// Writes why the process ends to standard error, after the log, and waits for it as [`flush`] does.
pub fn last_words(text: &str) {
    LOG.flush();
    ERRORS.push(format!("{text}\n").as_bytes());
    ERRORS.flush();
}

/// A panic's message goes the way of [`last_words`], so that it cannot hold up the end of the process. That of
/// an [isolated](crate::isolation) job is logged, and the process goes on.
pub fn report_panics() {
    std::panic::set_hook(Box::new(|info| {
        crate::runtime::blocking::park_if_isolated(|| {
            // The message may quote input of any length.
            let panic: String = info.to_string().chars().take(PANIC_CHARS_MAX).collect();
            tracing::error!(panic, "a parser has panicked, which fails its request; please report this");
        });
        let thread = std::thread::current();
        let backtrace = std::backtrace::Backtrace::capture();
        let backtrace = match backtrace.status() {
            std::backtrace::BacktraceStatus::Captured => format!("\n{backtrace}"),
            _ => String::new(),
        };
        last_words(&format!("thread '{}' {info}{backtrace}", thread.name().unwrap_or("unnamed")));
    }));
}

struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Not told yet.
    dropped: u64,
    /// Why the last write failed, if it did.
    failed: Option<io::Error>,
    has_thread: bool,
    /// The thread has lines in its hands.
    writing: bool,
    /// Counts the writes that went through.
    writes: u64,
    tick: fn(),
}

/// One stream of the process, with the lines that wait for it.
struct Output {
    /// Held during a write, so only the writing thread takes it.
    sink: Mutex<Sink>,
    state: Mutex<State>,
    changed: Condvar,
    dropped: AtomicU64,
}

impl Output {
    const fn new(sink: Sink) -> Self {
        let state = State {
            lines: VecDeque::new(),
            bytes: 0,
            dropped: 0,
            failed: None,
            has_thread: false,
            writing: false,
            writes: 0,
            tick: || (),
        };
        Self { sink: Mutex::new(sink), state: Mutex::new(state), changed: Condvar::new(), dropped: AtomicU64::new(0) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sink(&self) -> MutexGuard<'_, Sink> {
        self.sink.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a line.
    fn push(&'static self, line: &[u8]) {
        let mut state = self.lock();
        while state.bytes + line.len() + LINE_COST > QUEUED_BYTES_MAX
            && let Some(oldest) = state.lines.pop_front()
        {
            state.bytes -= oldest.len() + LINE_COST;
            state.dropped += 1;
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        state.bytes += line.len() + LINE_COST;
        state.lines.push_back(line.to_vec());
        if !state.has_thread {
            let builder = std::thread::Builder::new().name("log".into());
            state.has_thread = builder.spawn(move || self.write_queued()).is_ok();
        }
        if state.has_thread {
            drop(state);
            self.changed.notify_all();
        } else {
            // No thread can be had: where that is so at the start, the broker is about to end with the reason.
            let lines = take(&mut state, usize::MAX);
            drop(state);
            let _ = self.write_now(&lines);
        }
    }

    /// The thread's work.
    fn write_queued(&self) {
        IS_WRITER.set(std::ptr::eq(self, &raw const LOG));
        cores::run_anywhere_or_on(&[], 0);
        let name = self.sink().name();
        let tick = self.lock().tick;
        loop {
            tick();
            let mut state = self.lock();
            if state.lines.is_empty() {
                drop(self.changed.wait_timeout(state, TICK_INTERVAL));
                continue;
            }
            let (dropped, failed) = (std::mem::take(&mut state.dropped), state.failed.take());
            let batch = take(&mut state, BATCH_BYTES);
            let count = batch.len();
            state.writing = true;
            drop(state);
            let written = self.write_now(&batch);
            if dropped > 0 && written.is_ok() {
                let why = failed.map_or("was not read".to_owned(), |error| format!("could not be written: {error}"));
                tracing::warn!("{dropped} log lines dropped because {name} {why}");
            }
            state = self.lock();
            state.writing = false;
            if let Err(error) = written {
                if dropped == 0 && IS_WRITER.get() {
                    ERRORS.push(format!("cannot write to {name}; log lines are being dropped: {error}\n").as_bytes());
                }
                state.dropped += dropped + count as u64;
                state.failed = Some(error);
                self.dropped.fetch_add(count as u64, Ordering::Relaxed);
            }
            self.changed.notify_all();
        }
    }

    fn write_now(&self, lines: &[Vec<u8>]) -> io::Result<()> {
        self.sink().write(lines, || self.lock().writes += 1)
    }

    /// Waits until all is written, for as long as somebody reads.
    fn flush(&self) {
        let began = Instant::now();
        let mut state = self.lock();
        while state.has_thread && (state.writing || !state.lines.is_empty()) && began.elapsed() < FLUSH_MAX {
            let writes = state.writes;
            let waited = self.changed.wait_timeout(state, STALLED_AFTER).unwrap_or_else(PoisonError::into_inner);
            state = waited.0;
            if waited.1.timed_out() && state.writes == writes {
                return;
            }
        }
    }
}

/// Takes lines from the queue, up to `bytes_max` bytes but at least one.
fn take(state: &mut State, bytes_max: usize) -> Vec<Vec<u8>> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while state.lines.front().is_some_and(|line| batch.is_empty() || bytes + line.len() <= bytes_max)
        && let Some(line) = state.lines.pop_front()
    {
        state.bytes -= line.len() + LINE_COST;
        bytes += line.len();
        batch.push(line);
    }
    batch
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::os::fd::IntoRawFd;

    /// An output into a pipe that holds one page, and its other end.
    fn pipe() -> (&'static Output, impl BufRead) {
        let (reader, writer) = nix::unistd::pipe().unwrap();
        let fd = writer.into_raw_fd();
        // SAFETY: takes plain numbers.
        assert!(unsafe { libc::fcntl(fd, libc::F_SETPIPE_SZ, 4096) } >= 0);
        (Box::leak(Box::new(Output::new(Sink::stream(fd, "the pipe")))), BufReader::new(std::fs::File::from(reader)))
    }

    #[test]
    fn lines_that_nobody_reads_push_out_the_oldest_and_the_newest_come_out_later() {
        let (output, mut reader) = pipe();
        let count = 2 * QUEUED_BYTES_MAX / (100 + LINE_COST);
        for n in 0..count {
            output.push(format!("{n:099}\n").as_bytes());
            if n == 0 {
                // Otherwise the queue may overflow before the writing thread has started.
                output.flush();
            }
        }
        output.flush(); // returns although nobody reads
        let dropped = output.dropped.load(Ordering::Relaxed) as usize;
        assert!(dropped > count / 4, "{dropped} of {count}");
        let mut numbers = Vec::new();
        while numbers.last() != Some(&(count - 1)) {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            numbers.push(line.trim().parse::<usize>().unwrap());
        }
        assert_eq!(numbers.len(), count - dropped);
        assert!(numbers.is_sorted() && numbers[0] == 0, "what was being written comes first");
        output.push(b"more\n");
        output.flush();
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        assert_eq!(line, "more\n");
    }

    #[test]
    fn a_panic_is_told_and_so_is_the_log_before_it() {
        const PANICS: &str = "CORELOG_TEST_PANICS";
        if std::env::var_os(PANICS).is_some() {
            report_panics();
            write_log(b"the line before\n");
            panic!("the reason");
        }
        // In a process of its own.
        let name = concat!(module_path!(), "::a_panic_is_told_and_so_is_the_log_before_it");
        let (_, name) = name.split_once("::").unwrap();
        let mut test = std::process::Command::new(std::env::current_exe().unwrap());
        let ended = test.args(["--exact", name, "--nocapture"]).env(PANICS, "1").output().unwrap();
        let (out, err) = (String::from_utf8_lossy(&ended.stdout), String::from_utf8_lossy(&ended.stderr));
        assert!(out.contains("the line before\n") && err.contains("the reason"), "{out}\n{err}");
    }

    #[test]
    fn lines_to_a_reader_that_is_gone_are_counted() {
        let (output, reader) = pipe();
        drop(reader);
        output.push(b"one\n");
        output.flush();
        assert_eq!(output.dropped.load(Ordering::Relaxed), 1);
    }
}
