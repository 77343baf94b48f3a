//! The stalls of the running node. All but a hung disk are notes, so that the exit code does not depend on how busy the machine is.

use super::Report;
use corelog_config::Config;
use corelog_ring::process::control;
use serde_json::Value;
use std::io::{self, ErrorKind};
use std::time::Duration;

/// Asks on the control socket for the node's stalls. The answer is a JSON object.
pub const STALLS: &str = "stalls";
const AREA: &str = "stalls";
const COUNT: &str = "event loop iterations of 100 ms or more";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Adds nothing if the node is not running.
pub fn examine_stalls(report: &mut Report, config: &Config) {
    add_findings(report, control::request(&config.metadata_log_dir, STALLS, ANSWER_TIMEOUT).map(|(answer, _)| answer));
}

fn add_findings(report: &mut Report, answer: io::Result<String>) {
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => return,
            ErrorKind::PermissionDenied => "run doctor as the node's user or as root".into(),
            _ => format!("the node does not answer: {error}"),
        },
    };
    let Ok(stalls) = answer.parse::<Value>() else {
        return report.note(AREA, COUNT, &format!("not checked: {answer}"), "");
    };
    for dir in stalls["failed_log_dirs"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        report.broken(&format!("log dir {dir}"), "state", "failed, and offline until the next start", "online");
    }
    for dir in stalls["stalled_log_dirs"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        report.broken(AREA, dir, "its disk does not respond; see dmesg", "a working disk");
    }
    report.note(AREA, COUNT, &format!("{} since the node started", stalls["count"]), "");
    for stall in stalls["longest"].as_array().into_iter().flatten() {
        let text = |key| stall.get(key).and_then(Value::as_str).unwrap_or("unknown");
        let age_s = stall["age_ms"].as_u64().unwrap_or_default() / 1000;
        let mut now = format!("{} ms, {age_s} s ago; main cause: {}", stall["duration_ms"], text("cause"));
        let times = [("cpu_ms", "CPU"), ("blocked_ms", "blocked"), ("cpu_wait_ms", "waiting for a CPU")];
        let times =
            Vec::from_iter(times.iter().filter_map(|(key, what)| Some(format!("{what} {} ms", stall[*key].as_u64()?))));
        if !times.is_empty() {
            now += &format!(" ({})", times.join(", "));
        }
        report.note(AREA, text("task"), &now, "");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(answer: io::Result<&str>) -> Vec<String> {
        let mut report = Report::default();
        add_findings(&mut report, answer.map(String::from));
        assert_eq!(report.exit_code(), 0);
        report.findings.iter().map(|it| format!("{}: {}", it.what, it.now)).collect()
    }

    #[test]
    fn stalls_are_listed_with_the_times_that_are_known() {
        let answer = r#"{"count": 7, "longest": [
            {"task": "Fetch", "cause": "a", "age_ms": 5100, "duration_ms": 900, "cpu_ms": 880, "blocked_ms": 20},
            {"task": "Produce", "cause": "b", "age_ms": 0, "duration_ms": 100, "cpu_ms": null}]}"#;
        let expected = [
            "event loop iterations of 100 ms or more: 7 since the node started",
            "Fetch: 900 ms, 5 s ago; main cause: a (CPU 880 ms, blocked 20 ms)",
            "Produce: 100 ms, 0 s ago; main cause: b",
        ];
        assert_eq!(findings(Ok(answer)), expected);
    }

    #[test]
    fn a_stopped_silent_or_older_node_is_no_deviation() {
        assert!(findings(Err(ErrorKind::ConnectionRefused.into())).is_empty());
        assert!(findings(Err(ErrorKind::WouldBlock.into()))[0].contains("does not answer"));
        assert!(findings(Ok("unknown request"))[0].contains("not checked"));
    }
}
