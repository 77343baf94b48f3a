//! The metrics that clients push.

use corelog::telemetry::otlp;

pub fn run(input: &[u8]) -> bool {
    let mut points = 0;
    otlp::read(input, &mut |_| points += 1).is_ok() && points > 0
}

fn field(number: u8, content: &[u8]) -> Vec<u8> {
    assert!(content.len() < 128, "the length is one byte");
    [&[number << 3 | 2, content.len() as u8], content].concat()
}

fn fixed(number: u8, value: [u8; 8]) -> Vec<u8> {
    [&[number << 3 | 1][..], &value].concat()
}

/// A gauge, a sum of deltas, and a histogram.
pub fn seeds() -> Vec<Vec<u8>> {
    let label = |number, value: &[u8]| field(number, &[field(1, b"topic"), field(2, value)].concat());
    let gauge = field(1, &[label(7, &field(1, b"t")), fixed(4, 1.5f64.to_le_bytes())].concat());
    let sum = [field(1, &[label(7, &[3 << 3, 7]), fixed(6, 3i64.to_le_bytes())].concat()), vec![2 << 3, 1]].concat();
    let counted = [label(9, &[2 << 3, 1]), fixed(4, 2u64.to_le_bytes()), fixed(5, 9f64.to_le_bytes())].concat();
    let metric = |data| field(1, &field(2, &field(2, &[field(1, b"org.apache.kafka.x"), data].concat())));
    [field(5, &gauge), field(7, &sum), field(9, &field(1, &counted))].map(metric).into()
}
