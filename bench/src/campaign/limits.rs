//! Checks a workload's `below` table: upper limits for figures that are counts, and so hold on any machine.

use super::result::{self, Run};
use std::collections::BTreeMap;

/// One message for each figure whose median is not below its limit on corelog. Other servers are not checked.
pub fn violations(workload: &str, below: &BTreeMap<String, f64>, runs: &[Run]) -> Vec<String> {
    let mut messages = Vec::new();
    for series in result::series(runs).iter().filter(|it| it.workload == workload && it.server == "corelog") {
        for (name, limit) in below {
            let value = series.spread(|run| run.figure(name)).median;
            if value.is_nan() {
                messages.push(format!("{workload}: {name} was not measured"));
            } else if value >= *limit {
                messages.push(format!("{workload}: {name} is {value:.2}, and must be below {limit}"));
            }
        }
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::super::result::tests::run;
    use super::*;

    #[test]
    fn a_figure_of_corelog_fails_if_it_reaches_its_limit_or_is_missing() {
        let hops = |value| BTreeMap::from([("hops".to_owned(), value)]);
        let check = |figures| {
            let ours = Run { figures, ..run("w", "corelog", 1.0, 1.0) };
            violations("w", &hops(0.5), &[ours, run("w", "Kafka", 1.0, 1.0), run("other", "corelog", 1.0, 1.0)])
        };
        assert!(check(hops(0.49)).is_empty());
        assert_eq!(check(hops(0.5)), ["w: hops is 0.50, and must be below 0.5"]);
        assert_eq!(check(BTreeMap::new()), ["w: hops was not measured"]);
    }
}
