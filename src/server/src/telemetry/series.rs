//! The newest values of one client instance.

use super::attributes::ClientAttributes;
use super::otlp::Point;
use super::subscription::Subscription;
use corelog_base::footprint;
use corelog_base::state_budget::{Budget, Charge, Claim, Exceeded};
use std::collections::BTreeMap;

/// What tells one series from another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    /// The metric's name, such as `org.apache.kafka.producer.record.send.rate`.
    pub name: String,
    /// Its labels, by name.
    pub labels: Vec<(String, String)>,
    /// A count that only grows, since the client began.
    pub is_counter: bool,
}

/// One series of one client, as an exporter gets it.
#[derive(Clone, Copy, Debug)]
pub struct ClientSeries<'a> {
    /// Whose.
    pub client: &'a ClientAttributes,
    /// What.
    pub series: &'a Series,
    /// How much.
    pub value: f64,
}

impl Series {
    fn bytes(&self) -> usize {
        let labels = self.labels.iter().map(|(name, value)| footprint::text(name) + footprint::text(value));
        let table = footprint::block(self.labels.capacity() * size_of::<(String, String)>());
        2 * size_of::<(Self, f64)>() + footprint::text(&self.name) + table + labels.sum::<usize>()
    }
}

/// By series the newest value; what was pushed as a difference is added up.
#[derive(Debug, Default)]
pub struct Newest {
    values: BTreeMap<Series, f64>,
    charge: Charge,
}

impl Newest {
    /// Takes a point; a new series beyond `series_max` is left out.
    ///
    /// # Errors
    /// A new series is left out for lack of memory.
    pub fn put(&mut self, point: Point, series_max: usize, budget: &Budget) -> Result<(), Exceeded> {
        if let Some(value) = self.values.get_mut(&point.series) {
            *value = if point.is_delta { *value + point.value } else { point.value };
        } else if self.values.len() < series_max {
            let (held, more) = (self.charge.bytes(), point.series.bytes());
            budget.check(Claim::Growth(held), more)?;
            budget.set(&mut self.charge, held + more);
            self.values.insert(point.series, point.value);
        }
        Ok(())
    }

    /// Drops the series that `subscription` does not ask for.
    pub fn retain(&mut self, subscription: &Subscription, budget: &Budget) {
        self.values.retain(|series, _| subscription.wants(&series.name));
        budget.set(&mut self.charge, self.values.keys().map(Series::bytes).sum());
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = (&Series, f64)> {
        self.values.iter().map(|(series, value)| (series, *value))
    }
}
