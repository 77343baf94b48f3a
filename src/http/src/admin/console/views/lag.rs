//! A group's lag, by partition and in total (pure).

/// What is known of a group in one partition.
#[derive(Clone, Copy)]
pub enum Progress {
    /// Nothing is committed, or the coordinator could not tell.
    Unknown,
    Committed(i64),
    /// A share group's coordinator computes the lag, which excludes what was acknowledged out of order.
    Shared {
        start: i64,
        lag: Option<i64>,
    },
}

impl Progress {
    pub fn offset(self) -> Option<i64> {
        match self {
            Self::Unknown => None,
            Self::Committed(offset) | Self::Shared { start: offset, .. } => Some(offset),
        }
    }

    /// As Kafka's tools show it: negative if the offset is after the partition's `end`.
    pub fn lag(self, end: Option<i64>) -> Option<i64> {
        match self {
            Self::Unknown => None,
            Self::Committed(offset) => Some(end?.saturating_sub(offset)),
            Self::Shared { lag, .. } => lag,
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Total {
    pub known: i128,
    /// The partitions that `known` leaves out.
    pub unknown_partitions: usize,
}

impl Total {
    /// Takes each partition with its end offset.
    pub fn of(partitions: impl Iterator<Item = (Progress, Option<i64>)>) -> Self {
        let mut total = Self::default();
        for (progress, end) in partitions {
            match progress.lag(end) {
                Some(lag @ 0..) => total.known += i128::from(lag),
                // Many clients commit nothing in a partition that never had a record.
                None if end == Some(0) => {}
                // A negative lag would hide that of other partitions.
                _ => total.unknown_partitions += 1,
            }
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::Progress::*;
    use super::*;

    #[test]
    fn no_unknown_lag_counts_as_zero() {
        let known = [(Committed(3), Some(10)), (Unknown, Some(0)), (Shared { start: 0, lag: Some(2) }, Some(9))];
        let unknown = [
            (Unknown, Some(5)),
            (Committed(3), None),
            (Committed(9), Some(5)),
            (Shared { start: 0, lag: None }, Some(9)),
        ];
        assert_eq!(Total::of(known.into_iter().chain(unknown)), Total { known: 9, unknown_partitions: 4 });
    }
}
