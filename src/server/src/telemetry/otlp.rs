//! OpenTelemetry's `MetricsData` as clients push it: protobuf, of which gauges, sums and the sums and counts of
//! histograms are read (opentelemetry-proto, metrics v1).

use super::series::Series;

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
const AGGREGATION_DELTA: u64 = 1;

/// A field of a message.
enum Field<'a> {
    Number(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

/// Hands each point to `take`.
pub fn read(data: &[u8], take: &mut dyn FnMut(Point)) -> Result<(), Malformed> {
    let reader = &mut Reader { take, items_left: ITEMS_MAX };
    each(data, &mut |number, resource| match (number, resource) {
        (1, Field::Bytes(resource)) => each(resource, &mut |number, scope| match (number, scope) {
            (2, Field::Bytes(scope)) => each(scope, &mut |number, metric| match (number, metric) {
                (2, Field::Bytes(bytes)) => reader.metric(bytes),
                _ => Ok(()),
            }),
            _ => Ok(()),
        }),
        _ => Ok(()),
    })
}

const GAUGE: u64 = 5;
const SUM: u64 = 7;
const HISTOGRAM: u64 = 9;

struct Reader<'a> {
    take: &'a mut dyn FnMut(Point),
    items_left: usize,
}

impl Reader<'_> {
    fn metric(&mut self, bytes: &[u8]) -> Result<(), Malformed> {
        let (mut name, mut data) = (&[][..], None);
        each(bytes, &mut |number, field| {
            match (number, field) {
                (1, Field::Bytes(text)) => name = text,
                (kind @ (GAUGE | SUM | HISTOGRAM), Field::Bytes(bytes)) => data = Some((kind, bytes)),
                _ => {}
            }
            Ok(())
        })?;
        let name = text_of(name)?;
        let Some((kind, bytes)) = data.filter(|_| name.len() <= NAME_BYTES_MAX) else { return Ok(()) };
        let (mut is_delta, mut monotonic) = (false, false);
        each(bytes, &mut |number, field| {
            match (number, field) {
                (2, Field::Number(temporality)) => is_delta = temporality == AGGREGATION_DELTA,
                (3, Field::Number(flag)) => monotonic = flag != 0,
                _ => {}
            }
            Ok(())
        })?;
        each(bytes, &mut |number, field| match (number, field) {
            (1, Field::Bytes(point)) if self.items_left > 0 => {
                self.items_left -= 1;
                match kind {
                    HISTOGRAM => self.histogram(name, point, is_delta),
                    _ => self.number(name, point, kind == SUM && is_delta, kind == SUM && monotonic),
                }
            }
            _ => Ok(()),
        })
    }

    fn number(&mut self, name: &str, bytes: &[u8], is_delta: bool, is_counter: bool) -> Result<(), Malformed> {
        let mut value = None;
        each(bytes, &mut |number, field| {
            match (number, field) {
                (4, Field::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
                (6, Field::Fixed64(bits)) => value = Some(bits as i64 as f64),
                _ => {}
            }
            Ok(())
        })?;
        if let (Some(labels), Some(value)) = (self.labels(bytes, 7)?, value.filter(|value| !value.is_nan())) {
            (self.take)(Point { series: Series { name: name.to_owned(), labels, is_counter }, value, is_delta });
        }
        Ok(())
    }

    fn histogram(&mut self, name: &str, bytes: &[u8], is_delta: bool) -> Result<(), Malformed> {
        let (mut count, mut sum) = (None, None);
        each(bytes, &mut |number, field| {
            match (number, field) {
                (4, Field::Fixed64(bits)) => count = Some(bits as f64),
                (5, Field::Fixed64(bits)) => sum = Some(f64::from_bits(bits)),
                _ => {}
            }
            Ok(())
        })?;
        let Some(labels) = self.labels(bytes, 9)? else { return Ok(()) };
        for (what, value) in [("count", count), ("sum", sum)] {
            let Some(value) = value.filter(|value| !value.is_nan()) else { continue };
            let series = Series { name: format!("{name}.{what}"), labels: labels.clone(), is_counter: true };
            (self.take)(Point { series, value, is_delta });
        }
        Ok(())
    }

    /// The labels in the fields `labels_number` of a point, sorted; `None` where they exceed a limit.
    fn labels(&mut self, point: &[u8], labels_number: u64) -> Result<Option<Vec<(String, String)>>, Malformed> {
        let (mut labels, mut bytes, mut fits) = (Vec::new(), 0, true);
        each(point, &mut |number, field| {
            if let (true, Field::Bytes(encoded)) = (number == labels_number && fits, field) {
                let (name, value) = label(encoded)?;
                bytes += name.len() + value.len();
                fits = self.items_left > 0 && labels.len() < LABELS_MAX && bytes <= LABEL_BYTES_MAX;
                self.items_left = self.items_left.saturating_sub(1);
                labels.push((name.to_owned(), value));
            }
            Ok(())
        })?;
        labels.sort();
        Ok(fits.then_some(labels))
    }
}

fn label(bytes: &[u8]) -> Result<(&str, String), Malformed> {
    let (mut name, mut value) = (&[][..], None);
    each(bytes, &mut |number, field| match (number, field) {
        (1, Field::Bytes(text)) => {
            name = text;
            Ok(())
        }
        (2, Field::Bytes(any)) => each(any, &mut |number, field| {
            value = Some((number, field));
            Ok(())
        }),
        _ => Ok(()),
    })?;
    let value = match value {
        Some((1, Field::Bytes(text))) => text_of(text)?.to_owned(),
        Some((2, Field::Number(flag))) => (flag != 0).to_string(),
        Some((3, Field::Number(number))) => (number as i64).to_string(),
        Some((4, Field::Fixed64(bits))) => f64::from_bits(bits).to_string(),
        _ => String::new(),
    };
    Ok((text_of(name)?, value))
}

fn text_of(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed)
}

/// Each field of a message, in its order.
fn each<'a>(
    mut bytes: &'a [u8],
    take: &mut dyn FnMut(u64, Field<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    while !bytes.is_empty() {
        let key = varint(&mut bytes)?;
        let field = match key & 7 {
            0 => Field::Number(varint(&mut bytes)?),
            1 => Field::Fixed64(u64::from_le_bytes(*cut::<8>(&mut bytes)?)),
            2 => {
                let len = usize::try_from(varint(&mut bytes)?).map_err(|_| Malformed)?;
                let (value, rest) = bytes.split_at_checked(len).ok_or(Malformed)?;
                bytes = rest;
                Field::Bytes(value)
            }
            5 => {
                cut::<4>(&mut bytes)?;
                Field::Fixed32
            }
            _ => return Err(Malformed),
        };
        take(key >> 3, field)?;
    }
    Ok(())
}

fn cut<'a, const N: usize>(bytes: &mut &'a [u8]) -> Result<&'a [u8; N], Malformed> {
    let (value, rest) = bytes.split_first_chunk::<N>().ok_or(Malformed)?;
    *bytes = rest;
    Ok(value)
}

fn varint(bytes: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or(Malformed)?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed)
}
