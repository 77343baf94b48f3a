//! Counts, rates and latencies of the performance tests.

use crate::client::consumer::ConsumedRecord;
use crate::commands::print::int;
use crate::commands::{Streams, ToolError};
use corelog_protocol::json::Json;
use hdrhistogram::Histogram;
use std::io;
use std::time::Duration;

#[derive(Clone, Copy, Default)]
pub struct Amount {
    pub records: u64,
    pub bytes: u64,
}

impl Amount {
    /// Keys and values count, as in Kafka's tools.
    pub fn of(records: &[ConsumedRecord]) -> Self {
        let parts = records.iter().flat_map(|record| record.key.iter().chain(&record.value));
        Self { records: records.len() as u64, bytes: parts.map(|part| part.len() as u64).sum() }
    }

    pub fn add(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
    }

    /// Kafka's tools print MiB and call it MB.
    pub fn mib(self) -> f64 {
        self.bytes as f64 / f64::from(1 << 20)
    }

    /// Records and MiB per second.
    pub fn rates(self, time: Duration) -> (f64, f64) {
        (per_second(self.records as f64, time), per_second(self.mib(), time))
    }

    pub fn fields(self, time: Duration) -> Vec<(&'static str, Json)> {
        vec![
            ("records", int(self.records)),
            ("bytes", int(self.bytes)),
            ("elapsedMs", int(time.as_millis())),
            ("recordsPerSecond", Json::Float(per_second(self.records as f64, time))),
            ("bytesPerSecond", Json::Float(per_second(self.bytes as f64, time))),
        ]
    }
}

pub fn per_second(count: f64, time: Duration) -> f64 {
    if time.is_zero() { 0.0 } else { count / time.as_secs_f64() }
}

/// Every latency, in microseconds to three significant digits, so memory does not grow with the number of records.
pub struct Latencies(Histogram<u64>);

impl Latencies {
    pub fn new() -> Result<Self, ToolError> {
        const DAY_US: u64 = 86_400_000_000;
        Histogram::new_with_max(DAY_US, 3).map(Self).map_err(|error| ToolError::Failed(error.to_string()))
    }

    pub fn record(&mut self, latency: Duration) {
        self.0.saturating_record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
    }

    pub fn mean_ms(&self) -> f64 {
        self.0.mean() / 1000.0
    }

    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1000.0
    }

    pub fn json(&self) -> Json {
        let quantiles = [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999), ("max", 1.0)];
        let mut fields = vec![("avg", Json::Float(self.mean_ms()))];
        fields.extend(quantiles.map(|(name, quantile)| (name, Json::Float(self.quantile_ms(quantile)))));
        Json::Object(fields)
    }
}

/// `--print-metrics` (`ToolsUtils.printMetrics`).
pub fn print_metrics(
    group: &str,
    client_id: &str,
    metrics: &[(&str, f64)],
    streams: &mut Streams<'_>,
) -> io::Result<()> {
    let full = |name: &str| format!("{group}:{name}:{{client-id={client_id}}}");
    let width = metrics.iter().map(|(name, _)| full(name).len()).max().unwrap_or(0);
    writeln!(streams.out, "\n{:<width$}   Value", "Metric Name")?;
    metrics.iter().try_for_each(|(name, value)| writeln!(streams.out, "{:<width$} : {value:.3}", full(name)))
}
