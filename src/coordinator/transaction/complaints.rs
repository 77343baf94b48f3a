//! Logs failed appends to the transaction log, at Kafka's levels: INFO if a client gets the error, WARN otherwise. A
//! full disk fails every append, so the lines are rate-limited.

use super::in_flight::After;
use crate::base::{ErrorCode, Instant};
use std::time::Duration;

/// Between two lines of a coordinator.
const PAUSE: Duration = Duration::from_secs(10);

/// Owned by the machine.
#[derive(Debug, Default)]
pub struct Complaints {
    last: Option<Instant>,
    /// What was passed over since.
    untold: u64,
}

impl Complaints {
    /// The change of `id` that `after` names was not written; true where a line was logged.
    pub fn not_written(&mut self, id: &str, after: &After, error: ErrorCode, now: Instant) -> bool {
        if self.last.is_some_and(|last| now.since(last) < PAUSE) {
            self.untold += 1;
            return false;
        }
        self.last = Some(now);
        let untold = std::mem::take(&mut self.untold);
        let what = match after {
            After::Begun(_) => "append failed; rejecting InitProducerId",
            After::Ended(_) => "append failed; rejecting EndTxn",
            After::Added(..) => "append failed; rejecting AddPartitionsToTxn",
            After::Fenced(_) => "append failed; cannot fence the previous producer",
            After::TimedOut => "append failed; the abort of a timed-out transaction will be retried",
            After::Completed => "append failed; completing the transaction will be retried",
        };
        match after {
            After::Begun(_) | After::Ended(_) | After::Added(..) => {
                tracing::info!(transactional_id = id, %error, suppressed = untold, "{what}");
            }
            After::Fenced(_) | After::TimedOut | After::Completed => {
                tracing::warn!(transactional_id = id, %error, suppressed = untold, "{what}");
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::machine::Token;

    #[test]
    fn a_disk_that_fails_them_all_makes_one_line_now_and_then() {
        let mut complaints = Complaints::default();
        let mut told = |ms: i64| {
            let now = Instant(1).plus_ms(ms);
            complaints.not_written("id", &After::Ended(Token(1)), ErrorCode::NotCoordinator, now)
        };
        assert_eq!([0, 1, 9_999, 10_000, 10_001, 20_000].map(&mut told), [true, false, false, true, false, true]);
    }
}
