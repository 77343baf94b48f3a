//! The queue between the cores and the thread that writes the audit file. No core waits for the device.

use super::entry::{Actor, Entry, Event, lost_line};
use crate::Principal;
use corelog_ring::clock;
use corelog_ring::rotating_file::RotatingFile;
use serde_json::json;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Bytes that wait to be written.
const QUEUED_BYTES_MAX: usize = 8 << 20;
/// Anyone can cause refusals, so they leave most of the queue to changes.
const QUEUED_REFUSAL_BYTES_MAX: usize = 2 << 20;
/// With one more line, this fits into the smallest `corelog.audit.file.bytes`.
const BATCH_BYTES: usize = 16 << 10;
/// How long a stopping broker waits for the file.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Lines since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuditCounts {
    /// In the file.
    pub written: u64,
    /// Dropped because the queue was full or a write failed.
    pub lost: u64,
}

/// Shared by all cores.
#[derive(Default)]
pub struct AuditLog {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<(String, Event)>,
    bytes: usize,
    /// Lines that the thread is writing.
    writing: u64,
    counts: AuditCounts,
    /// Lost lines that the file does not mention yet.
    unmarked: u64,
}

impl Queue {
    fn lose(&mut self, lines: u64, reason: impl std::fmt::Display) {
        self.counts.lost += lines;
        self.unmarked += lines;
        tracing::warn!("audit lines are being lost: {reason}");
    }
}

impl AuditLog {
    /// Starts the thread that writes to `file` until the process ends.
    pub(super) fn start(file: RotatingFile) -> io::Result<Arc<Self>> {
        let log = Arc::new(Self::default());
        let writer = log.clone();
        file.spawn_writer("audit", move |file| {
            loop {
                writer.write_batch(&file);
            }
        })?;
        Ok(log)
    }

    /// Queues a line, or counts it as lost.
    pub fn record(&self, actor: &Actor, entry: Entry<'_>) {
        let event = entry.event;
        self.push(entry.line(actor, clock::now().wall), event);
    }

    /// Records a failed authentication; `user` is whom the client claimed to be.
    pub fn login_failed(&self, listener: &str, peer: SocketAddr, mechanism: &str, user: Option<&str>, reason: &str) {
        let principal = user.map(Principal::user);
        let actor = Actor { principal, peer, listener: listener.into(), client_id: None, api: None };
        let details = json!({ "mechanism": mechanism, "reason": reason });
        self.record(&actor, Entry { event: Event::LoginFailed, resource: None, result: "DENIED", details });
    }

    /// For the metrics.
    pub fn counts(&self) -> AuditCounts {
        self.lock().counts
    }

    /// Before the process ends: blocks until the queue is written, or for [`FLUSH_TIMEOUT`].
    pub fn flush(&self) {
        let unwritten = |queue: &Queue| queue.lines.len() as u64 + queue.writing;
        let waited = self.changed.wait_timeout_while(self.lock(), FLUSH_TIMEOUT, |queue| unwritten(queue) > 0);
        let (queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if let lost @ 1.. = queue.counts.lost + unwritten(&queue) {
            tracing::warn!("{lost} audit lines were lost since the start");
        }
    }

    fn push(&self, line: String, event: Event) {
        let bytes_max = if event == Event::Changed { QUEUED_BYTES_MAX } else { QUEUED_REFUSAL_BYTES_MAX };
        let mut queue = self.lock();
        if queue.bytes + line.len() > bytes_max {
            return queue.lose(1, "events arrive faster than they can be written to the file");
        }
        let writer_waits = queue.lines.is_empty() && queue.writing == 0;
        queue.bytes += line.len();
        queue.lines.push_back((line, event));
        drop(queue);
        if writer_waits {
            self.changed.notify_all();
        }
    }

    /// Waits for lines and writes the oldest. Only changes are synced, so a flood of refusals cannot load the device.
    fn write_batch(&self, file: &RotatingFile) {
        let waited = self.changed.wait_while(self.lock(), |queue| queue.lines.is_empty());
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
        let marked = queue.unmarked;
        let mut batch = if marked > 0 { lost_line(marked, clock::now().wall) } else { String::new() };
        let mut sync = false;
        while batch.len() < BATCH_BYTES
            && let Some((line, event)) = queue.lines.pop_front()
        {
            queue.bytes -= line.len();
            queue.writing += 1;
            sync |= event == Event::Changed;
            batch.push_str(&line);
        }
        drop(queue);
        let appended = file.append(batch.as_bytes(), sync);
        let mut queue = self.lock();
        let lines = std::mem::take(&mut queue.writing);
        match appended {
            Ok(()) => {
                queue.counts.written += lines;
                queue.unmarked -= marked;
            }
            Err(e) => queue.lose(lines, format_args!("{} cannot be written: {e}", file.path.display())),
        }
        drop(queue);
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_writer_loses_refusals_before_changes_and_marks_the_gap() {
        let log = AuditLog::default();
        let push = |count, event| (0..count).for_each(|_| log.push("x".repeat(1 << 20), event));
        push(5, Event::Denied);
        push(6, Event::Changed);
        assert_eq!(log.counts().lost, 3);
        push(1, Event::Changed);
        let dir = tempfile::tempdir().unwrap();
        let file = RotatingFile { path: dir.path().join("audit"), bytes_max: u64::MAX, files_max: 2 };
        log.write_batch(&file);
        log.write_batch(&file);
        assert_eq!(log.counts(), AuditCounts { written: 2, lost: 4 });
        assert_eq!(std::fs::read_to_string(&file.path).unwrap().matches(r#""event":"lost","count":4}"#).count(), 1);
    }
}
