//! The long turns of all cores, for `doctor` and the console. Reading them needs no answer from a core.

use corelog_base::Instant;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const KEPT_FOR: Duration = Duration::from_secs(3600);
/// The longest turns are kept for each period, so that shorter ones remain when a long one expires.
const PERIOD_NS: u64 = 300 * 1_000_000_000;
/// By cause, so that a busy machine does not displace the node's own stalls.
const NAMES_PER_CAUSE_MAX: usize = 5;

/// A core locks it only after a long turn, or for the console.
static HISTORY: Mutex<LongTurns> = Mutex::new(LongTurns { count: 0, longest: Vec::new() });

/// What a thread did for the largest part of a long turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallCause {
    /// It ran.
    Cpu,
    /// It slept in a call, or was paused.
    Blocked,
    /// It waited for a CPU.
    Machine,
    /// Its times could not be measured.
    Unknown,
}

/// A turn of 100 ms or more. Times that could not be measured are `None`.
#[derive(Clone, Copy, Debug, Default)]
pub struct LongTurn {
    /// The step or task that took most of it, or `unknown`.
    pub task: &'static str,
    /// When it ended.
    pub ended: Instant,
    /// Its length.
    pub took: Duration,
    /// How long the thread ran.
    pub cpu: Option<Duration>,
    /// How long it waited for a CPU.
    pub cpu_wait: Option<Duration>,
    /// The rest.
    pub blocked: Option<Duration>,
}

impl LongTurn {
    /// The largest of its times.
    pub fn cause(&self) -> StallCause {
        match (self.cpu, self.blocked.zip(self.cpu_wait)) {
            (Some(cpu), None) if cpu * 2 >= self.took => StallCause::Cpu,
            (None, _) | (_, None) => StallCause::Unknown,
            (Some(cpu), Some((blocked, cpu_wait))) if cpu >= blocked.max(cpu_wait) => StallCause::Cpu,
            (_, Some((blocked, cpu_wait))) if blocked > cpu_wait => StallCause::Blocked,
            _ => StallCause::Machine,
        }
    }
}

/// The long turns of this process.
#[derive(Clone, Debug, Default)]
pub struct LongTurns {
    /// Since the process started.
    pub count: u64,
    /// Those of the last hour, longest first: one for each name and cause.
    pub longest: Vec<LongTurn>,
}

impl LongTurns {
    fn add(&mut self, turn: LongTurn) {
        self.count += 1;
        self.longest.push(turn);
        self.keep_longest(turn.ended, PERIOD_NS);
    }

    fn recent(mut self, now: Instant) -> Self {
        self.keep_longest(now, u64::MAX);
        self
    }

    fn keep_longest(&mut self, now: Instant, period_ns: u64) {
        self.longest.retain(|turn| now < turn.ended.plus(KEPT_FOR));
        self.longest.sort_by_key(|turn| Reverse(turn.took));
        let mut names = BTreeMap::<_, Vec<_>>::new();
        self.longest.retain(|turn| {
            let kept = names.entry((turn.ended.0 / period_ns, turn.cause() as u8)).or_default();
            let is_kept = kept.len() < NAMES_PER_CAUSE_MAX && !kept.contains(&turn.task);
            kept.extend(is_kept.then_some(turn.task));
            is_kept
        });
    }
}

#[cold]
pub(super) fn record(turn: LongTurn) {
    HISTORY.lock().unwrap_or_else(PoisonError::into_inner).add(turn);
}

/// May be called on any thread.
pub fn long_turns(now: Instant) -> LongTurns {
    let all = HISTORY.lock().unwrap_or_else(PoisonError::into_inner).clone();
    all.recent(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(minute: u64) -> Instant {
        Instant(minute * 60_000_000_000)
    }

    fn turn(task: &'static str, minute: u64, times_ms: [u64; 3]) -> LongTurn {
        let [cpu, blocked, cpu_wait] = times_ms.map(|ms| Some(Duration::from_millis(ms)));
        LongTurn { task, ended: at(minute), took: Duration::from_millis(times_ms.iter().sum()), cpu, blocked, cpu_wait }
    }

    #[test]
    fn the_cause_is_the_largest_time_that_is_known() {
        use StallCause::{Blocked, Cpu, Machine, Unknown};
        let turns = [[60, 20, 20], [30, 40, 30], [30, 30, 40]].map(|times| turn("a", 0, times));
        assert_eq!(turns.map(|it| it.cause()), [Cpu, Blocked, Machine]);
        assert_eq!(turns.map(|it| LongTurn { blocked: None, cpu_wait: None, ..it }.cause()), [Cpu, Unknown, Unknown]);
    }

    #[test]
    fn a_shorter_turn_appears_when_the_longer_one_expires() {
        let mut history = LongTurns::default();
        history.add(turn("a", 0, [900, 0, 0]));
        history.add(turn("a", 30, [200, 0, 0]));
        let listed =
            |minute| Vec::from_iter(history.clone().recent(at(minute)).longest.iter().map(|it| it.took.as_millis()));
        assert_eq!([59, 60, 90].map(listed), [vec![900], vec![200], vec![]]);
    }

    #[test]
    fn a_busy_machine_neither_grows_the_history_nor_displaces_other_causes() {
        let mut history = LongTurns::default();
        history.add(turn("own", 0, [100, 0, 0]));
        for (n, task) in (0..1000).zip(["a", "b", "c", "d", "e", "f", "g"].into_iter().cycle()) {
            history.add(turn(task, 0, [0, 0, 500 + n]));
        }
        assert_eq!(history.count, 1001);
        assert_eq!(Vec::from_iter(history.longest.iter().map(|it| it.task)), ["f", "e", "d", "c", "b", "own"]);
    }
}
