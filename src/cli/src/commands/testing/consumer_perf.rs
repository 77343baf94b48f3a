//! What the consumer and share consumer performance tests have in common.

use super::date_format;
use super::statistics::{Amount, per_second, print_metrics};
use crate::commands::connect::{Properties, key_values, load, required, set};
use crate::commands::{Connect, Streams, ToolError};
use clap::{Args, value_parser};
use corelog_base::Now;
use corelog_ring::plain::stopped;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct PerfArguments {
    #[command(flatten)]
    pub connect: Connect,
    /// The topic
    #[arg(long)]
    pub topic: Option<String>,
    /// How many records to consume (required)
    #[arg(long, value_name = "N")]
    num_records: Option<u64>,
    /// Deprecated: use --num-records
    #[arg(long, hide = true, conflicts_with = "num_records")]
    messages: Option<u64>,
    /// The group id
    #[arg(long)]
    pub group: Option<String>,
    /// The most to fetch per request: for a consumer from each partition, for a share consumer in total
    #[arg(long, value_name = "bytes", default_value_t = 1 << 20)]
    pub fetch_size: u32,
    /// Has no effect: the kernel tunes the receive buffer
    #[arg(long, value_name = "bytes")]
    socket_buffer_size: Option<i32>,
    /// A consumer property, which overrides --command-config; may be repeated
    #[arg(long, value_name = "key=value")]
    command_property: Vec<String>,
    /// Deprecated: use --command-config
    #[arg(long = "consumer.config", hide = true, conflicts_with = "command_config")]
    consumer_config: Option<PathBuf>,
    /// Print the consumer's metrics at the end
    #[arg(long)]
    print_metrics: bool,
    /// Print a line for each reporting interval
    #[arg(long)]
    pub show_detailed_stats: bool,
    /// Stop when no record arrives for this long
    #[arg(long, value_name = "ms", default_value_t = 10_000, num_args = 0..=1, default_missing_value = "10000")]
    timeout: u64,
    /// The interval of --show-detailed-stats
    #[arg(long, value_name = "ms", default_value_t = 5000, value_parser = value_parser!(i64).range(1..))]
    reporting_interval: i64,
    /// How times are printed, as a pattern of Java's SimpleDateFormat
    #[arg(long, value_name = "PATTERN", default_value = "yyyy-MM-dd HH:mm:ss:SSS", value_parser = date_format::parse)]
    date_format: String,
    /// Do not print the column names
    #[arg(long)]
    hide_header: bool,
}

impl PerfArguments {
    pub fn count(&self) -> Result<u64, ToolError> {
        required(self.num_records.or(self.messages), "num-records")
    }

    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout)
    }

    pub fn date(&self, time: Now) -> String {
        date_format::format(&self.date_format, time.wall)
    }

    pub fn is_report_due(&self, last: Now, now: Now) -> bool {
        self.show_detailed_stats && now.mono >= last.mono.plus_ms(self.reporting_interval)
    }

    pub fn properties(&self) -> Result<Properties, ToolError> {
        let mut properties = self.consumer_config.as_deref().map_or_else(|| self.connect.properties(), load)?;
        properties.extend(key_values(&self.command_property));
        set(&mut properties, "check.crcs", false);
        Ok(properties)
    }

    pub fn print_header(&self, header: &str, streams: &mut Streams<'_>) -> io::Result<()> {
        if self.messages.is_some() {
            writeln!(streams.out, "Warning: --messages is deprecated. Use --num-records instead.")?;
        }
        if self.consumer_config.is_some() {
            writeln!(streams.out, "Warning: --consumer.config is deprecated. Use --command-config instead.")?;
        }
        if self.socket_buffer_size.is_some() {
            writeln!(streams.err, "WARN --socket-buffer-size has no effect: the kernel tunes the receive buffer")?;
        }
        if !self.hide_header && !self.connect.json() {
            writeln!(streams.out, "{header}")?;
        }
        streams.out.flush()
    }

    pub fn warn_if_short(&self, total: Amount, streams: &mut Streams<'_>) -> Result<(), ToolError> {
        if total.records < self.count()? && !stopped() {
            writeln!(
                streams.out,
                "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. You can \
                 use the --timeout option to increase the timeout.",
                self.timeout
            )?;
        }
        Ok(())
    }

    pub fn print_metrics(
        &self,
        group: &str,
        client_id: &str,
        total: Amount,
        time: Duration,
        streams: &mut Streams<'_>,
    ) -> io::Result<()> {
        let (bytes, records) = (total.bytes as f64, total.records as f64);
        let metrics = [
            ("bytes-consumed-rate", per_second(bytes, time)),
            ("bytes-consumed-total", bytes),
            ("records-consumed-rate", per_second(records, time)),
            ("records-consumed-total", records),
        ];
        if self.print_metrics { print_metrics(group, client_id, &metrics, streams) } else { Ok(()) }
    }
}
