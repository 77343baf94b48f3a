//! What one core sustains with a full page cache, as `bench publish sustained-capacity` has measured it.

use super::arguments::SizeArguments;

/// Bytes of a record, and the records per second that one core appends and serves to one group.
pub type Capacity = (f64, f64);

pub fn measured() -> Vec<Capacity> {
    include_str!("capacity.tsv").lines().filter_map(parse).collect()
}

fn parse(line: &str) -> Option<Capacity> {
    let (record_bytes, rate) = line.split_once('\t')?;
    Some((record_bytes.parse().ok()?, rate.parse().ok()?))
}

/// The cores at which no core carries more than was measured; 0 without measurements.
pub fn cores(input: &SizeArguments, capacities: &[Capacity]) -> f64 {
    // A smaller record costs no more than a measured one, and a larger record no more per byte.
    let bounds = capacities.iter().map(|(bytes, rate)| (input.record_bytes / bytes).max(1.0) / rate);
    let seconds_per_record = bounds.reduce(f64::min).unwrap_or_default();
    // The measurement has one append and one fetch per record, and so has each follower.
    let appends_and_fetches = 2.0 * f64::from(input.replicas) - 1.0 + f64::from(input.consumer_groups);
    input.records_per_second * input.peak * seconds_per_record * appends_and_fetches / 2.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_after_the_header_is_a_measurement() {
        assert_eq!(parse("1000\t250000"), Some((1000.0, 250_000.0)));
        let positive = measured().into_iter().filter(|(bytes, rate)| *bytes > 0.0 && *rate > 0.0);
        assert_eq!(positive.count(), include_str!("capacity.tsv").lines().count() - 1);
    }
}
