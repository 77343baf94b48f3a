//! Step 2 of producing: writes what is accepted, moves the high watermark, and tells who waits.
//!
//! An error is a failed disk: the log dir goes offline.

use super::Partition;
use corelog_base::ErrorCode;
use corelog_log::directories::health::Wait;
use corelog_log::{WriteError, WriteJob, Written};
use corelog_ring::{clock, errno};
use std::io;
use std::rc::Rc;

impl Partition {
    /// Returns when nothing is left to write, and at once if another call is writing.
    pub async fn write_accepted(self: Rc<Self>) -> io::Result<()> {
        while let Some(mut job) = self.take_write() {
            let result = self.count_wait(std::pin::pin!(job.run())).await;
            self.complete_write(job, result)?;
        }
        Ok(())
    }

    /// The next write, unless one is under way. It has to come back through [`Self::complete_write`].
    #[inline]
    pub fn take_write(&self) -> Option<WriteJob> {
        if self.writing.get() || self.held.get() {
            return None;
        }
        self.state.borrow_mut().log.take_write().inspect(|_| self.writing.set(true))
    }

    /// True if more is queued.
    ///
    /// # Errors
    /// The disk has failed.
    #[inline]
    pub fn complete_write(&self, job: WriteJob, result: Result<(), WriteError>) -> io::Result<bool> {
        self.writing.set(false);
        let written = self.state.borrow_mut().log.complete_write(job, result);
        self.flush_due.set(self.flush_due.get() || written.rolled);
        if written.failed.is_some() {
            return self.handle_failed_write(written).map(|()| false);
        }
        self.stored();
        Ok(written.more)
    }

    #[cold]
    fn handle_failed_write(&self, written: Written) -> io::Result<()> {
        match written.failed {
            None => {}
            Some(WriteError::DiskFull(e)) => {
                // Of a full disk whoever sees to it tells, once.
                if !errno::is_disk_full(&e) {
                    tracing::error!(
                        topic = %self.name.topic, partition = %self.name, error = %e,
                        "cannot write to the log"
                    );
                }
                self.state.borrow_mut().acks.fail_unwritten(written.end);
                self.state.borrow_mut().sync_backlog = None;
                if self.update_isr(|isr| isr.log_rolled_back(written.end)).is_some() {
                    self.state.borrow_mut().lost_first_batches.extend(written.lost_first_batches);
                }
            }
            Some(WriteError::Failed(e)) => {
                self.close(ErrorCode::KafkaStorageError);
                return Err(e);
            }
        }
        Ok(())
    }

    /// Counts a write in its log dir while it waits, so that a stall is noticed.
    pub fn count_wait<F: Future + Unpin>(&self, mut write: F) -> impl Future<Output = F::Output> {
        let mut waiting = None;
        std::future::poll_fn(move |cx| {
            let poll = std::pin::Pin::new(&mut write).poll(cx);
            if poll.is_pending() {
                waiting.get_or_insert_with(|| self.with_log(|log| log.health().begin_wait(Wait::Write)));
            }
            poll
        })
    }

    /// Records were written or flushed: followers may fetch them.
    pub(super) fn stored(&self) {
        self.committed();
        self.write_watches.fire();
    }

    /// Moves the high watermark, and tells who waited for it or for a write.
    pub(super) fn committed(&self) {
        let mut state = self.state.borrow_mut();
        // A failed directory acknowledges nothing, though this write went well.
        if state.log.is_offline() {
            return;
        }
        let moved = state.advance();
        let (written, high_watermark) = (state.acknowledgeable_offset(), state.high_watermark);
        state.acks.complete(written, high_watermark, clock::io_completed);
        drop(state);
        if moved {
            self.watches.fire();
        }
    }
}
