//! OpenTelemetry's `MetricsData` as clients push it: protobuf, of which gauges, sums and the sums and counts of
//! histograms are read (opentelemetry-proto, metrics v1).
//!
//! The messages below leave out their repeated fields, which are read one element at a time. Decoded at once, two bytes of
//! a push could take a hundred.

use super::series::Series;
use prost::encoding::{DecodeContext, bytes, decode_key, skip_field};
use prost::{DecodeError, Message};

/// A value that is told.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    /// Of what.
    pub series: Series,
    /// How much.
    pub value: f64,
    /// Since the last push, not since the beginning.
    pub is_delta: bool,
}

/// The bytes are no `MetricsData`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// A metric with a longer name is left out.
pub(super) const NAME_BYTES_MAX: usize = 255;
/// A point with more labels, or more bytes in them, is left out.
pub(super) const LABELS_MAX: usize = 64;
pub(super) const LABEL_BYTES_MAX: usize = 1 << 10;
/// Points and labels that are read of one push; the rest is left out.
pub(super) const ITEMS_MAX: usize = 50_000;
const AGGREGATION_DELTA: i32 = 1;

/// The numbers of the repeated fields.
const RESOURCE_METRICS: u32 = 1;
const SCOPE_METRICS: u32 = 2;
const METRICS: u32 = 2;
const DATA_POINTS: u32 = 1;
const NUMBER_ATTRIBUTES: u32 = 7;
const HISTOGRAM_ATTRIBUTES: u32 = 9;

#[derive(Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", optional, tag = "5")]
    gauge: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "7")]
    sum: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "9")]
    histogram: Option<Vec<u8>>,
}

/// `Sum` and `Histogram`.
#[derive(Message)]
struct Aggregation {
    #[prost(int32, tag = "2")]
    temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Message)]
struct NumberDataPoint {
    #[prost(double, optional, tag = "4")]
    as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    as_int: Option<i64>,
}

#[derive(Message)]
struct HistogramDataPoint {
    #[prost(fixed64, optional, tag = "4")]
    count: Option<u64>,
    #[prost(double, optional, tag = "5")]
    sum: Option<f64>,
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, required, tag = "2")]
    value: AnyValue,
}

#[derive(Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    text: Option<String>,
    #[prost(bool, optional, tag = "2")]
    flag: Option<bool>,
    #[prost(int64, optional, tag = "3")]
    integer: Option<i64>,
    #[prost(double, optional, tag = "4")]
    double: Option<f64>,
}

type Decoded<T = ()> = Result<T, DecodeError>;

/// Hands each point to `take`.
pub fn read(data: &[u8], take: &mut dyn FnMut(Point)) -> Result<(), Malformed> {
    let reader = &mut Reader { take, items_left: ITEMS_MAX };
    let mut read_scope = |scope: &[u8]| each(scope, METRICS, &mut |metric| reader.metric(metric));
    each(data, RESOURCE_METRICS, &mut |resource| each(resource, SCOPE_METRICS, &mut read_scope)).map_err(|_| Malformed)
}

struct Reader<'a> {
    take: &'a mut dyn FnMut(Point),
    items_left: usize,
}

impl Reader<'_> {
    fn metric(&mut self, bytes: &[u8]) -> Decoded {
        let Metric { name, gauge, sum, histogram } = Metric::decode(bytes)?;
        let data = histogram.as_deref().or(sum.as_deref()).or(gauge.as_deref());
        let Some(data) = data.filter(|_| name.len() <= NAME_BYTES_MAX) else { return Ok(()) };
        let Aggregation { temporality, is_monotonic } = Aggregation::decode(if gauge.is_some() { &[] } else { data })?;
        let is_delta = temporality == AGGREGATION_DELTA;
        each(data, DATA_POINTS, &mut |point| {
            let Some(items_left) = self.items_left.checked_sub(1) else { return Ok(()) };
            self.items_left = items_left;
            let (attributes, values) = if histogram.is_some() {
                let HistogramDataPoint { count, sum } = HistogramDataPoint::decode(point)?;
                (HISTOGRAM_ATTRIBUTES, &[(".count", count.map(|count| count as f64)), (".sum", sum)][..])
            } else {
                let NumberDataPoint { as_double, as_int } = NumberDataPoint::decode(point)?;
                (NUMBER_ATTRIBUTES, &[("", as_double.or(as_int.map(|value| value as f64)))][..])
            };
            let Some(labels) = self.labels(point, attributes)? else { return Ok(()) };
            for (suffix, value) in values {
                let Some(value) = value.filter(|value| !value.is_nan()) else { continue };
                let is_counter = is_monotonic || histogram.is_some();
                let series = Series { name: format!("{name}{suffix}"), labels: labels.clone(), is_counter };
                (self.take)(Point { series, value, is_delta });
            }
            Ok(())
        })
    }

    /// The labels in the field `number` of a point, sorted; `None` where they exceed a limit.
    fn labels(&mut self, point: &[u8], number: u32) -> Decoded<Option<Vec<(String, String)>>> {
        let (mut labels, mut bytes, mut fits) = (Vec::new(), 0, true);
        each(point, number, &mut |encoded| {
            if fits {
                let KeyValue { key, value: AnyValue { text, flag, integer, double } } = KeyValue::decode(encoded)?;
                let value = text.or(flag.map(|it| it.to_string())).or(integer.map(|it| it.to_string()));
                let value = value.or(double.map(|it| it.to_string())).unwrap_or_default();
                bytes += key.len() + value.len();
                fits = self.items_left > 0 && labels.len() < LABELS_MAX && bytes <= LABEL_BYTES_MAX;
                self.items_left = self.items_left.saturating_sub(1);
                labels.push((key, value));
            }
            Ok(())
        })?;
        labels.sort();
        Ok(fits.then_some(labels))
    }
}

/// Visits the elements of the repeated message field `wanted`.
fn each(mut message: &[u8], wanted: u32, visit: &mut dyn FnMut(&[u8]) -> Decoded) -> Decoded {
    let mut element = Vec::new();
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message)?;
        if number == wanted {
            bytes::merge(wire_type, &mut element, &mut message, DecodeContext::default())?;
            visit(&element)?;
        } else {
            skip_field(wire_type, number, &mut message, DecodeContext::default())?;
        }
    }
    Ok(())
}
