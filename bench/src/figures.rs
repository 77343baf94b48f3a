//! Named figures of several runs, and their table beside Apache Kafka's.

use crate::cpu;
use std::io::{self, Write};

/// A campaign names a file in this variable. The command that it runs appends lines of server, figure and value, with tabs between.
pub const FILE_VARIABLE: &str = "BENCH_FIGURES";

/// The values of each figure, one per run, in the order in which the figures were first measured.
#[derive(Default)]
pub struct Figures(Vec<(String, Vec<f64>)>);

impl Figures {
    pub fn add(&mut self, name: &str, value: f64) {
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, values)) => values.push(value),
            None => self.0.push((name.to_owned(), vec![value])),
        }
    }

    /// Hands the values to the campaign that runs this command, if any.
    pub fn export(&self, server: &str) -> io::Result<()> {
        let Some(path) = std::env::var_os(FILE_VARIABLE) else { return Ok(()) };
        let mut file = std::fs::File::options().append(true).open(path)?;
        self.0.iter().try_for_each(|(name, values)| {
            values.iter().try_for_each(|value| writeln!(file, "{server}\t{name}\t{value}"))
        })
    }

    pub fn median(&self, name: &str) -> Option<f64> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, values)| cpu::median(&mut values.clone()))
    }
}

pub fn report(corelog: &Figures, kafka: &Figures) -> io::Result<()> {
    print!("{}", table(corelog, kafka));
    corelog.export("corelog").and_then(|()| kafka.export("Kafka"))
}

/// The medians of both, and their ratios.
fn table(corelog: &Figures, kafka: &Figures) -> String {
    let mut text = "| median | corelog | Kafka | corelog / Kafka |\n|---|---|---|---|\n".to_owned();
    for (name, _) in &corelog.0 {
        let (ours, theirs) = (corelog.median(name), kafka.median(name));
        let ratio = ours.zip(theirs).map(|(ours, theirs)| ours / theirs).filter(|ratio| ratio.is_finite());
        let cells = [ours, theirs, ratio].map(|cell| cell.map_or("-".to_owned(), |value| format!("{value:.2}")));
        text += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_medians_and_ratios_and_marks_what_kafka_lacks() {
        let (mut corelog, mut kafka) = (Figures::default(), Figures::default());
        [9.0, 1.0, 2.0].into_iter().for_each(|value| corelog.add("both", value));
        corelog.add("alone", 5.0);
        kafka.add("both", 8.0);
        assert!(table(&corelog, &kafka).ends_with("| both | 2.00 | 8.00 | 0.25 |\n| alone | 5.00 | - | - |\n"));
    }
}
