//! Prometheus's text format, and the difference between two scrapes (pure).

use std::collections::BTreeMap;
use std::time::Duration;

pub type Labels = BTreeMap<String, String>;

/// The samples of one scrape, by name.
#[derive(Clone, Default)]
pub struct Metrics(BTreeMap<String, BTreeMap<Labels, f64>>);

impl Metrics {
    /// Lines that are not samples are skipped.
    pub fn parse(text: &str) -> Self {
        let mut metrics = Self::default();
        for (name, labels, value) in text.lines().filter(|line| !line.starts_with('#')).filter_map(sample) {
            metrics.0.entry(name.to_owned()).or_default().insert(labels, value);
        }
        metrics
    }

    pub fn series(&self, name: &str) -> impl Iterator<Item = (&Labels, f64)> {
        self.0.get(name).into_iter().flatten().map(|(labels, value)| (labels, *value))
    }

    pub fn get(&self, name: &str, labels: &Labels) -> Option<f64> {
        self.0.get(name)?.get(labels).copied()
    }

    /// When the node started; `None` if it is not corelog.
    pub fn started(&self) -> Option<f64> {
        self.0.get("corelog_info").and(self.get("process_start_time_seconds", &Labels::new()))
    }
}

fn sample(line: &str) -> Option<(&str, Labels, f64)> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, mut rest) = series.split_once('{').unwrap_or((series, "}"));
    let mut labels = Labels::new();
    while rest != "}" {
        let (label, quoted) = rest.split_once("=\"")?;
        let (mut chars, mut text) = (quoted.chars(), String::new());
        loop {
            match chars.next()? {
                '"' => break,
                '\\' => text.push(chars.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?),
                other => text.push(other),
            }
        }
        labels.insert(label.to_owned(), text);
        rest = chars.as_str().trim_start_matches(',');
    }
    Some((name, labels, value.parse().ok().filter(|value: &f64| value.is_finite())?))
}

/// Two scrapes of one node.
pub struct Change {
    pub now: Metrics,
    /// With its age. `None` at first, and after a restart.
    pub before: Option<(Duration, Metrics)>,
}

impl Change {
    /// By how much a counter has grown. A new series began at zero, unless it was a part of `(others)`.
    pub fn increase(&self, name: &str, labels: &Labels) -> Option<f64> {
        let (_, before) = self.before.as_ref()?;
        let had_others = || before.get(name, &Labels::from([("topic".into(), "(others)".into())])).is_some();
        let earlier = before.get(name, labels).or_else(|| (!had_others()).then_some(0.0))?;
        Some((self.now.get(name, labels)? - earlier).max(0.0))
    }

    /// The same per second.
    pub fn rate(&self, name: &str, labels: &Labels) -> Option<f64> {
        Some(self.increase(name, labels)? / self.before.as_ref()?.0.as_secs_f64())
    }

    /// The change of a gauge per second.
    pub fn slope(&self, name: &str, labels: &Labels) -> Option<f64> {
        let (age, before) = self.before.as_ref()?;
        Some((self.now.get(name, labels)? - before.get(name, labels)?) / age.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, rngs::StdRng, seq::IteratorRandom};

    #[test]
    fn any_label_is_read_back_and_a_cut_line_is_skipped() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..500 {
            let text: String = (0..8).filter_map(|_| "\"\\\n{}=, n1é".chars().choose(&mut random)).collect();
            let line = format!("lag{{group={text:?},topic=\"t\"}} 7");
            let labels = Labels::from([("group".into(), text), ("topic".into(), "t".into())]);
            assert_eq!(sample(&line), Some(("lag", labels, 7.0)), "seed {seed}");
            assert!(line.char_indices().all(|(cut, _)| sample(&line[..cut]).is_none()), "seed {seed}");
        }
    }
}
