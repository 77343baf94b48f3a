//! What a fetch brought: records out of batches, without control records and those of aborted transactions.

use crate::client::ClientError;
use bytes::{Buf, Bytes};
use corelog_base::{Offset, TopicPartition};
use corelog_protocol::messages::fetch_response::AbortedTransaction;
use corelog_record::records::{RecordError, first};
use corelog_record::{BatchHeader, FetchedBatch, FetchedBatches, Record, UnreadableBatch};
use std::sync::Arc;

/// Unpacked a batch may take this much.
const UNPACKED_MAX: usize = 1 << 30;

/// A record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// Its place there.
    pub offset: i64,
    /// Its time in ms since 1970; -1: none.
    pub timestamp: i64,
    /// True where the time is the broker's.
    pub log_append_time: bool,
    /// How often a share group has delivered it, this time included.
    pub delivery_count: Option<i16>,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
    /// Names and values.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// What a fetch brought of one partition. A batch is unpacked when its first record is asked for, so that memory holds
/// one of them unpacked, however many an answer has.
#[derive(Debug)]
pub struct Fetched {
    at: TopicPartition,
    /// The batches not begun yet.
    batches: FetchedBatches,
    /// The one that is opened next.
    upcoming: Option<Result<FetchedBatch, UnreadableBatch>>,
    /// Records before it were read earlier: a fetch begins with a whole batch.
    from: i64,
    /// The offset behind all that was handed out or left out.
    position: i64,
    /// Behind the last batch.
    end: i64,
    batch: Option<OpenBatch>,
}

/// A batch whose records are being handed out.
#[derive(Debug)]
struct OpenBatch {
    records: Bytes,
    left: i32,
    header: BatchHeader,
}

impl Fetched {
    /// The batches of an answer, from `offset` on. The last one may be cut off.
    pub fn new(at: TopicPartition, bytes: Bytes, from: i64, aborted: &[AbortedTransaction], check_crcs: bool) -> Self {
        let aborted = aborted.iter().map(|it| (it.first_offset, it.producer_id)).collect();
        let batches =
            FetchedBatches::new(bytes, Offset(from), UNPACKED_MAX).with_aborted(aborted).checking_crcs(check_crcs);
        let end = batches.end_offset().0;
        let mut fetched = Self { at, batches, upcoming: None, from, position: from, end, batch: None };
        fetched.pass_over();
        fetched
    }

    /// Whether there is neither a batch nor damage to report.
    pub fn is_empty(&self) -> bool {
        self.end <= self.from && !matches!(self.upcoming, Some(Err(_)))
    }

    /// The partition.
    pub fn at(&self) -> &TopicPartition {
        &self.at
    }

    /// Where the next fetch goes on.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// The offset behind the last record handed out, and behind what is never handed out.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// The next record.
    ///
    /// # Errors
    /// A batch that cannot be read.
    pub fn next(&mut self) -> Result<Option<ConsumedRecord>, ClientError> {
        loop {
            if self.batch.is_none() && !self.open()? {
                return Ok(None);
            }
            let record = self.next_of_batch()?;
            if self.batch.as_ref().is_none_or(|batch| batch.left == 0) {
                self.batch = None;
                self.pass_over();
            }
            if record.is_some() {
                return Ok(record);
            }
        }
    }

    /// Passes over batches that have no records for us, so that the position lies behind them.
    fn pass_over(&mut self) {
        self.upcoming = self.batches.next();
        while let Some(Ok(batch)) = &self.upcoming
            && (!batch.is_for_consumers() || batch.header.count() == 0)
        {
            self.position = self.position.max(self.batches.position().0);
            self.upcoming = self.batches.next();
        }
    }

    /// Unpacks the next batch; false when there is none.
    fn open(&mut self) -> Result<bool, ClientError> {
        let malformed =
            |it: &UnreadableBatch| ClientError::Malformed(format!("{} at offset {}: {}", self.at, it.offset, it.cause));
        let Some(batch) = &self.upcoming else { return Ok(false) };
        let batch = batch.as_ref().map_err(malformed)?;
        let records = batch.body().map_err(|error| malformed(&error))?;
        self.batch = Some(OpenBatch { records, left: batch.header.count(), header: batch.header });
        Ok(true)
    }

    /// The next record of the open batch that was not read earlier.
    fn next_of_batch(&mut self) -> Result<Option<ConsumedRecord>, ClientError> {
        let Some(OpenBatch { mut records, mut left, header }) = self.batch.take() else { return Ok(None) };
        let mut found = None;
        while found.is_none() && left > 0 {
            let (record, size) = first(&records).map_err(|e| self.malformed(&header, &e))?;
            let offset = header.base_offset().0 + i64::from(record.offset_delta);
            if offset >= self.from {
                found = Some(self.consumed(&records, &record, &header, offset));
                self.position = offset + 1;
            }
            records.advance(size);
            left -= 1;
        }
        if left == 0 {
            if !records.is_empty() {
                return Err(self.malformed(&header, &RecordError::Count));
            }
            self.position = self.position.max(header.next_offset().0);
        }
        self.batch = Some(OpenBatch { records, left, header });
        Ok(found)
    }

    fn consumed(&self, batch: &Bytes, record: &Record<'_>, header: &BatchHeader, offset: i64) -> ConsumedRecord {
        let part = |part: Option<&[u8]>| part.map(|part| batch.slice_ref(part));
        let timestamp = match header.is_log_append_time() {
            true => header.max_timestamp().0,
            false => header.base_timestamp().0.wrapping_add(record.timestamp_delta),
        };
        let headers = record.headers.iter().map(|(name, value)| (String::from_utf8_lossy(name).into(), part(value)));
        ConsumedRecord {
            topic: self.at.topic.clone(),
            partition: self.at.partition,
            offset,
            timestamp,
            log_append_time: header.is_log_append_time(),
            delivery_count: None,
            key: part(record.key),
            value: part(record.value),
            headers: headers.collect(),
        }
    }

    fn malformed(&self, header: &BatchHeader, why: &dyn std::fmt::Display) -> ClientError {
        ClientError::Malformed(format!("{} at offset {}: {why}", self.at, header.base_offset()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{Offset, ProducerEpoch, ProducerId, TimestampMs};
    use corelog_record::{BatchBuilder, ControlType};

    fn data(offset: i64, producer: i64, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new(Offset(offset));
        if producer >= 0 {
            builder = builder.producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
        }
        for value in values {
            builder.append(TimestampMs(5), None, Some(value.as_bytes()), &[("h", None)]);
        }
        builder.build()
    }

    fn marker(offset: i64, producer: i64, kind: ControlType) -> Bytes {
        let mut builder =
            BatchBuilder::new(Offset(offset)).producer(ProducerId(producer), ProducerEpoch(0), -1).transactional();
        builder.append_control(TimestampMs(5), kind, &[0; 6]);
        builder.build()
    }

    fn fetched(batches: &[Bytes], offset: i64, aborted: &[AbortedTransaction]) -> Fetched {
        Fetched::new(TopicPartition::new("t", 0), batches.concat().into(), offset, aborted, true)
    }

    /// The position before each record, then offset and value.
    fn all(mut fetched: Fetched) -> Vec<(i64, i64, String)> {
        let mut all = Vec::new();
        loop {
            let position = fetched.position();
            let Some(record) = fetched.next().unwrap() else { return all };
            let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
            all.push((position, record.offset, text));
        }
    }

    #[test]
    fn aborted_transactions_are_left_out_up_to_their_markers() {
        let parts = [
            data(0, 1, &["aborted"]),
            data(1, 2, &["committed"]),
            data(2, -1, &["plain"]),
            marker(3, 1, ControlType::Abort),
            marker(4, 2, ControlType::Commit),
            data(5, 1, &["later"]),
        ];
        let aborted = [AbortedTransaction { producer_id: 1, first_offset: 0 }];
        let mut read = fetched(&parts, 0, &aborted);
        assert_eq!((read.position(), read.end()), (1, 6), "what is never handed out is behind the position");
        read.next().unwrap();
        assert_eq!(read.position(), 2);
        read.next().unwrap();
        assert_eq!(read.position(), 5, "markers are passed over with the record before them");
        assert_eq!(all(read), [(5, 5, "later".to_owned())]);
        assert_eq!(all(fetched(&parts, 0, &[])).len(), 4);
    }

    #[test]
    fn reading_begins_inside_a_batch_and_ends_before_a_cut_one() {
        let cut = data(3, -1, &["d"]);
        let read = fetched(&[data(0, -1, &["a", "b", "c"]), cut.slice(..cut.len() - 1)], 1, &[]);
        assert_eq!(read.end(), 3);
        assert_eq!(all(read), [(1, 1, "b".to_owned()), (2, 2, "c".to_owned())]);
    }

    #[test]
    fn a_batch_is_unpacked_when_its_turn_comes() {
        let mut wrong = data(1, -1, &["never reached"]).to_vec();
        let last = wrong.len() - 2;
        wrong[last] ^= 1;
        let mut read = fetched(&[data(0, -1, &["a"]), wrong.into()], 0, &[]);
        assert_eq!(read.next().unwrap().unwrap().offset, 0);
        assert_eq!(read.position(), 1);
        assert!(read.next().unwrap_err().to_string().contains("t-0 at offset 1"));
    }
}
