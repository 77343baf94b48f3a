//! The node's stalls, for the console and `corelog doctor`. `/health` omits them: a busy machine stalls a healthy node.

use corelog_base::Instant;
use corelog_ring::stats::{self, StallCause};
use serde_json::{Value, json};
use std::time::Duration;

/// The number of stalls, and the longest recent ones. `doctor` of another release reads this: only add to it.
pub fn stalls_json(now: Instant) -> Value {
    let (turns, ms) = (stats::long_turns(now), |time: Duration| time.as_millis() as u64);
    let longest = turns.longest.iter().map(|turn| {
        json!({
            "task": stats::task_name(turn.task),
            "cause": match turn.cause() {
                StallCause::Cpu => "corelog's own CPU time",
                StallCause::Blocked => "a blocked call or a pause",
                StallCause::Machine => "a busy machine",
                StallCause::Unknown => "not measured",
            },
            "age_ms": ms(now.since(turn.ended)),
            "duration_ms": ms(turn.took),
            "cpu_ms": turn.cpu.map(ms),
            "blocked_ms": turn.blocked.map(ms),
            "cpu_wait_ms": turn.cpu_wait.map(ms),
        })
    });
    json!({ "count": turns.count, "longest": Value::from_iter(longest) })
}
