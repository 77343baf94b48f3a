//! The command line of `corelog size`, and numbers with units.

use clap::{Args, ValueEnum, value_parser};

/// A workload and the largest machine for one broker.
#[derive(Clone, Debug, Args)]
#[command(allow_negative_numbers = true, after_help = EXAMPLE)]
pub struct SizeArguments {
    /// Records produced per second, on average (50000, 50k, 2M)
    #[arg(long, value_name = "COUNT", value_parser = count)]
    pub records_per_second: f64,
    /// Key, value and headers of an average record, after compression (200, 1KB, 1KiB)
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub record_bytes: f64,
    /// How long records are kept (90m, 12h, 7d)
    #[arg(long = "retention", value_name = "TIME", value_parser = seconds, default_value = "7d")]
    pub retention_seconds: f64,
    /// With tiered storage: how long records also stay on the brokers' disks; the rest of --retention is in the object store only
    #[arg(long = "local-retention", value_name = "TIME", value_parser = seconds)]
    pub local_retention_seconds: Option<f64>,
    /// Replication factor
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=100), default_value = "3")]
    pub replicas: u16,
    /// Consumer groups: how many times each record is read
    #[arg(long, visible_alias = "consumers", value_name = "COUNT", default_value = "1")]
    pub consumer_groups: u16,
    /// Records that one consumer of the slowest group processes per second
    #[arg(long, value_name = "COUNT", value_parser = count, default_value = "10k")]
    pub consumer_rate: f64,
    /// The peak rate divided by the average rate
    #[arg(long, value_name = "FACTOR", value_parser = at_least_one, default_value = "1")]
    pub peak: f64,
    /// Size of an average batch as producers send it
    #[arg(long, value_name = "SIZE", value_parser = bytes, default_value = "16KiB")]
    pub batch_bytes: f64,
    /// Partitions in an average produce or fetch request, each with one batch; keyed records have many
    #[arg(long, value_name = "COUNT", value_parser = at_least_one, default_value = "1")]
    pub partitions_per_request: f64,
    /// The producers' codec; the broker decompresses batches to validate them
    #[arg(long, value_name = "CODEC", default_value = "none")]
    pub compression: ProducerCodec,
    /// Clients and brokers connect with TLS
    #[arg(long)]
    pub tls: bool,
    /// The replicas of a partition are in several racks (broker.rack), so the brokers do not sync each write
    #[arg(long)]
    pub racks: bool,
    /// How far consumers may lag and still read from the page cache
    #[arg(long = "lag", value_name = "TIME", value_parser = seconds, default_value = "1m")]
    pub lag_seconds: f64,
    /// Capacity of one disk
    #[arg(long, value_name = "SIZE", value_parser = bytes, default_value = "4TB")]
    pub disk_bytes: f64,
    /// Bytes per second that one disk sustains
    #[arg(long, value_name = "SIZE", value_parser = bytes, default_value = "500MB")]
    pub disk_rate: f64,
    /// The most data disks in one broker
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..), default_value = "4")]
    pub max_disks: u16,
    /// The most cores in one broker
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..), default_value = "16")]
    pub max_cores: u16,
    /// Sustained bandwidth of one broker in each direction, in Gbit/s
    #[arg(long, value_name = "GBIT", value_parser = plain, default_value = "10")]
    pub network_gbit: f64,
    /// Output format
    #[arg(long, value_name = "FORMAT", value_parser = ["text", "json"], default_value = "text")]
    pub output: String,
}

impl SizeArguments {
    /// Whether the brokers sync each write, as they do by default unless the replicas span racks.
    pub fn syncs(&self) -> bool {
        !self.racks || self.replicas == 1
    }

    /// How long records stay on the brokers' disks.
    pub fn seconds_on_disk(&self) -> f64 {
        self.local_retention_seconds.unwrap_or(self.retention_seconds)
    }
}

const EXAMPLE: &str = "Example:
  corelog size --records-per-second 50k --record-bytes 1KB --retention 3d --replicas 3 --consumer-groups 2";

/// A producer's `compression.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ProducerCodec {
    None,
    Lz4,
    Snappy,
    Zstd,
    Gzip,
}

/// Keeps every product and quotient of the inputs finite.
const RANGE: std::ops::RangeInclusive<f64> = 1e-3..=1e15;

/// Reads a number followed by one of `units`, in any case.
fn with_unit(text: &str, units: &[(&str, f64)], examples: &str) -> Result<f64, String> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let factor = units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit)).map(|(_, factor)| factor);
    match (number.trim().replace('_', "").parse::<f64>(), factor) {
        (Ok(number), Some(factor)) if RANGE.contains(&(number * factor)) => Ok(number * factor),
        (Ok(_), Some(_)) => Err(format!("must be between {} and {:e}", RANGE.start(), RANGE.end())),
        _ => Err(format!("expected a value such as {examples}")),
    }
}

fn plain(text: &str) -> Result<f64, String> {
    with_unit(text, &[("", 1.0)], "2.5 or 10")
}

fn at_least_one(text: &str) -> Result<f64, String> {
    Some(plain(text)?).filter(|factor| *factor >= 1.0).ok_or_else(|| "must be at least 1".to_owned())
}

fn count(text: &str) -> Result<f64, String> {
    with_unit(text, &[("", 1.0), ("k", 1e3), ("M", 1e6)], "50000, 50k or 1.5M")
}

fn bytes(text: &str) -> Result<f64, String> {
    let decimal = [("", 1.0), ("B", 1.0), ("KB", 1e3), ("MB", 1e6), ("GB", 1e9), ("TB", 1e12)];
    let binary = [("KiB", 1), ("MiB", 2), ("GiB", 3), ("TiB", 4)].map(|(unit, power)| (unit, 1024_f64.powi(power)));
    with_unit(text, &[&decimal[..], &binary].concat(), "200, 16KiB, 500MB or 1.9TB")
}

/// A bare number is refused: Kafka's own retention keys come in three units.
fn seconds(text: &str) -> Result<f64, String> {
    let units = [("ms", 1e-3), ("s", 1.0), ("m", 60.0), ("min", 60.0), ("h", 3600.0), ("d", 86_400.0)];
    with_unit(text, &units, "500ms, 30s, 90m, 12h or 7d")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    #[test]
    fn units_are_read_as_people_type_them() {
        assert_eq!([count("50k"), count("50_000"), count("5e4")].map(Result::unwrap), [5e4; 3]);
        assert_eq!([bytes("1.5 kb"), bytes("16KiB"), bytes(" 200 ")].map(Result::unwrap), [1500.0, 16384.0, 200.0]);
        assert_eq!([seconds("36h"), seconds("1.5d")].map(Result::unwrap), [129_600.0; 2]);
    }

    #[test]
    fn ambiguous_and_impossible_values_are_refused() {
        for text in ["", "0", "-1", "NaN", "inf", "1e16", "1,5", "k", "5 apples"] {
            assert!(count(text).is_err() && bytes(text).is_err(), "{text}");
        }
        assert!(seconds("7").unwrap_err().contains("7d"));
        assert!(at_least_one("0.5").is_err());
    }

    #[test]
    fn random_text_is_refused_or_in_range() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        let parts = ["0", "1", "99", ".", "e", "-", "_", " ", "k", "TB", "d", "é", "inf", "NaN"];
        for _ in 0..5000 {
            let length = random.random_range(0..6);
            let text: String = (0..length).map(|_| parts[random.random_range(0..parts.len())]).collect();
            let mut values = [count(&text), bytes(&text), seconds(&text)].into_iter().flatten();
            assert!(values.all(|value| RANGE.contains(&value)), "{text}");
        }
    }
}
