//! The floor of `steady`: the least that a broker must do for its producer and consumers. `bare` does the socket I/O.
//!
//! Each batch is checksummed, decompressed, written to its partition's file, and sent to every consumer from the receive
//! buffer. There are no offsets, indexes or producer state, and records are not parsed. A consumer gets all batches that
//! arrive after its first fetch, whatever it asks for.
//!
//! In a cluster, followers fetch, checksum and write each batch. Their next fetch acknowledges it, and only then do the
//! producer and the consumers get their responses. Nobody is told a high watermark.

use crate::bare_logs::Logs;
use crate::kafka::{self, invalid};
use bytes::{Buf, Bytes, BytesMut};
use corelog::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use corelog::protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use corelog::protocol::messages::{
    FetchRequest, FetchResponse, InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
    RequestHeader,
};
use corelog::protocol::{ApiKey, Decoder, Encoder, Message, Records, decode_all};
use corelog::record::{BatchView, Compression, compression};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::RawFd;

/// The bench sends only flexible versions of these requests.
const REQUEST_HEADER_VERSION: i16 = 2;
/// The correlation id and an empty set of tagged fields.
const RESPONSE_HEADER_BYTES: usize = 5;

/// One topic, and the consumers that read it.
pub struct BareBroker {
    logs: Logs,
    /// The replicas of each peer's partitions, by the connection to it. Each peer is also a follower of this broker.
    replicas: BTreeMap<RawFd, Logs>,
    /// The responses and batches of the produce requests that a follower has not acknowledged yet.
    uncommitted: VecDeque<(Response, Vec<PartitionData>)>,
    sessions: BTreeMap<RawFd, FetchSession>,
    decompressed: Vec<u8>,
}

/// Both count requests from the front of [`BareBroker::uncommitted`].
#[derive(Default)]
struct FollowerProgress {
    sent: usize,
    acknowledged: usize,
}

#[derive(Default)]
struct FetchSession {
    /// `None` for a consumer.
    follower: Option<FollowerProgress>,
    /// One entry per batch, so a partition may occur more than once.
    unsent: Vec<PartitionData>,
    waiting_fetch: Option<RequestHeader>,
}

/// A frame to send.
pub struct Response {
    /// The socket that the request came from.
    pub connection: RawFd,
    /// Large batches are slices of the produce request, not copies.
    pub parts: Vec<Bytes>,
}

impl BareBroker {
    pub fn new(logs: Logs) -> Self {
        let (replicas, uncommitted, sessions) = Default::default();
        Self { logs, replicas, uncommitted, sessions, decompressed: vec![0; 64 << 10] }
    }

    /// Replicates the partitions of the broker at the other end of `connection` to `logs`. Returns the first fetch.
    pub fn add_peer(&mut self, connection: RawFd, logs: Logs) -> io::Result<Response> {
        self.replicas.insert(connection, logs);
        replica_fetch(connection, &[])
    }

    /// Removes the complete requests from `received` and handles them. Returns the responses for all connections.
    ///
    /// # Errors
    /// An unsupported or malformed request, a wrong checksum, or a failed write.
    pub fn handle_requests(&mut self, connection: RawFd, received: &mut BytesMut) -> io::Result<Vec<Response>> {
        let mut responses = Vec::new();
        while let Some(frame) = next_frame(received) {
            if let Some(logs) = self.replicas.get_mut(&connection) {
                responses.push(replica_fetch(connection, &append_fetched(logs, frame)?)?);
                continue;
            }
            let mut decoder = Decoder::new(frame);
            let header = RequestHeader::decode(&mut decoder, REQUEST_HEADER_VERSION).map_err(invalid)?;
            let (body, version) = (decoder.rest(), header.request_api_version);
            match header.request_api_key {
                ProduceRequest::KEY => {
                    let (response, batches) = self.produce(&decode_all(body, version).map_err(invalid)?)?;
                    self.uncommitted.push_back((encode(connection, &header, &response)?, batches));
                }
                FetchRequest::KEY => {
                    let request: FetchRequest = decode_all(body, version).map_err(invalid)?;
                    let session = self.sessions.entry(connection).or_default();
                    session.waiting_fetch = Some(header);
                    if request.replica_id >= 0 {
                        let progress = session.follower.get_or_insert_default();
                        progress.acknowledged = progress.sent;
                    }
                    if request.max_wait_ms == 0 {
                        responses.extend(session.complete_fetch(connection).transpose()?);
                    }
                }
                InitProducerIdRequest::KEY => {
                    let response = InitProducerIdResponse { producer_id: connection.into(), ..Default::default() };
                    responses.push(encode(connection, &header, &response)?);
                }
                key => return Err(io::Error::other(format!("the floor does not support API key {key}"))),
            }
        }
        responses.extend(std::iter::from_fn(|| self.commit_next()));
        for session in self.sessions.values_mut().filter(|session| session.waiting_fetch.is_some()) {
            if let Some(progress) = &mut session.follower {
                let unsent = self.uncommitted.range(std::mem::replace(&mut progress.sent, self.uncommitted.len())..);
                unsent.for_each(|(_, batches)| session.unsent.extend_from_slice(batches));
            }
        }
        for (connection, session) in self.sessions.iter_mut().filter(|(_, session)| !session.unsent.is_empty()) {
            responses.extend(session.complete_fetch(*connection).transpose()?);
        }
        Ok(responses)
    }

    /// Answers all waiting fetches.
    pub fn expire_fetches(&mut self) -> io::Result<Vec<Response>> {
        self.sessions.iter_mut().filter_map(|(connection, session)| session.complete_fetch(*connection)).collect()
    }

    /// Drops the session of a closed connection.
    pub fn disconnect(&mut self, connection: RawFd) {
        self.sessions.remove(&connection);
    }

    fn produce(&mut self, request: &ProduceRequest) -> io::Result<(ProduceResponse, Vec<PartitionData>)> {
        let (mut appended, mut batches) = (Vec::new(), Vec::new());
        for topic in &request.topic_data {
            batches.reserve(topic.partition_data.len());
            for partition in &topic.partition_data {
                let (partition_index, batch) = (partition.index, partition.records.unwrap_or_default());
                decompress(&append(&mut self.logs, partition_index, &batch)?, &mut self.decompressed)?;
                appended.push(PartitionProduceResponse { index: partition_index, ..Default::default() });
                batches.push(PartitionData {
                    partition_index,
                    records: Some(Records::Bytes(batch)),
                    ..Default::default()
                });
            }
        }
        let topic = TopicProduceResponse { partition_responses: appended, ..Default::default() };
        Ok((ProduceResponse { responses: vec![topic], ..Default::default() }, batches))
    }

    /// The response to the oldest produce request, if all followers have its batches. Those then go to the consumers.
    fn commit_next(&mut self) -> Option<Response> {
        let followers = self.sessions.values().filter_map(|session| session.follower.as_ref());
        if followers.filter(|progress| progress.acknowledged > 0).count() < self.replicas.len() {
            return None;
        }
        let (response, batches) = self.uncommitted.pop_front()?;
        for session in self.sessions.values_mut() {
            match &mut session.follower {
                Some(progress) => {
                    (progress.sent, progress.acknowledged) = (progress.sent - 1, progress.acknowledged - 1)
                }
                None => session.unsent.extend_from_slice(&batches),
            }
        }
        Some(response)
    }
}

/// Checks the batch's checksum and writes it.
fn append<'a>(logs: &mut Logs, partition: i32, batch: &'a [u8]) -> io::Result<BatchView<'a>> {
    let view = BatchView::parse_checked(batch).map_err(invalid)?;
    logs.append(partition, batch).map(|()| view)
}

/// Appends the batches of a leader's response, and returns them.
fn append_fetched(logs: &mut Logs, mut frame: Bytes) -> io::Result<Vec<PartitionData>> {
    frame.advance(RESPONSE_HEADER_BYTES);
    let mut response: FetchResponse = decode_all(frame, kafka::FETCH_VERSION).map_err(invalid)?;
    let batches = response.responses.pop().unwrap_or_default().partitions;
    for data in &batches {
        if let Some(Records::Bytes(batch)) = &data.records {
            append(logs, data.partition_index, batch)?;
        }
    }
    Ok(batches)
}

/// Names the partitions that were appended to, as an incremental fetch has to.
fn replica_fetch(connection: RawFd, appended: &[PartitionData]) -> io::Result<Response> {
    let offsets = appended.iter().map(|data| (data.partition_index, 0));
    let request = FetchRequest { replica_id: 0, ..kafka::fetch_request("", offsets, i32::MAX) };
    Ok(Response { connection, parts: vec![kafka::frame(ApiKey::Fetch, kafka::FETCH_VERSION, &request)?.into()] })
}

impl FetchSession {
    /// `None` if no fetch is waiting.
    fn complete_fetch(&mut self, connection: RawFd) -> Option<io::Result<Response>> {
        let header = self.waiting_fetch.take()?;
        let partitions = std::mem::take(&mut self.unsent);
        let topic = FetchableTopicResponse { partitions, ..Default::default() };
        let response = FetchResponse { session_id: connection, responses: vec![topic], ..Default::default() };
        Some(encode(connection, &header, &response))
    }
}

/// A broker cannot validate records without this. What comes out is discarded.
fn decompress(batch: &BatchView<'_>, buffer: &mut [u8]) -> io::Result<()> {
    if let Some(codec) = batch.header().compression().filter(|codec| *codec != Compression::None) {
        let mut records = compression::reader(codec, batch.body()).map_err(invalid)?;
        while records.read(buffer)? > 0 {}
    }
    Ok(())
}

/// The first frame without its size, if it is complete.
fn next_frame(received: &mut BytesMut) -> Option<Bytes> {
    let size = u32::from_be_bytes(*received.first_chunk()?) as usize;
    (received.len() >= 4 + size).then(|| {
        received.advance(4);
        received.split_to(size).freeze()
    })
}

fn encode(connection: RawFd, request: &RequestHeader, body: &impl Message) -> io::Result<Response> {
    let mut encoder = Encoder::with_capacity(16 << 10);
    encoder.i32(request.correlation_id);
    // No tagged fields in the header.
    encoder.i8(0);
    body.encode(&mut encoder, request.request_api_version).map_err(invalid)?;
    Ok(Response { connection, parts: kafka::sized_parts(encoder) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logs(partitions: usize) -> Logs {
        Logs::create(&std::env::temp_dir(), partitions).unwrap()
    }

    #[test]
    fn a_produce_request_is_answered_only_after_the_follower_has_written_its_batch() {
        const PRODUCER: RawFd = 7;
        const REPLICATION: RawFd = 8;
        let (mut leader, mut follower) = (BareBroker::new(logs(1)), BareBroker::new(logs(0)));
        leader.add_peer(9, logs(0)).unwrap();
        let fetch = follower.add_peer(REPLICATION, logs(1)).unwrap();
        let batch = kafka::batch(3, 100);
        let produce = kafka::produce("t", 0, -1, batch.clone()).unwrap();
        assert!(leader.handle_requests(PRODUCER, &mut produce[..].into()).unwrap().is_empty());

        let deliver = |to: &mut BareBroker, frame: Response| {
            assert_eq!(frame.connection, REPLICATION);
            let mut sent = to.handle_requests(REPLICATION, &mut frame.parts.concat()[..].into()).unwrap();
            assert_eq!(sent.len(), 1);
            sent.remove(0)
        };
        let next_fetch = deliver(&mut follower, deliver(&mut leader, fetch));
        assert_eq!(leader.logs.contents(), [batch.to_vec()]);
        assert_eq!(follower.replicas[&REPLICATION].contents(), [batch.to_vec()]);
        assert_eq!(deliver(&mut leader, next_fetch).connection, PRODUCER);
    }

    #[test]
    fn a_batch_is_written_to_its_partition_once_complete_and_only_if_its_checksum_is_right() {
        let mut broker = BareBroker::new(logs(2));
        let batch = kafka::batch(3, 100);
        let frame = kafka::produce("t", 1, -1, batch.clone()).unwrap();
        let mut received = BytesMut::from(&frame[..50]);
        assert!(broker.handle_requests(7, &mut received).unwrap().is_empty());
        received.extend([&frame[50..], &frame].concat());
        assert_eq!(broker.handle_requests(7, &mut received).unwrap().len(), 2);

        received.extend(&frame);
        received[frame.len() - 20] ^= 1;
        assert!(broker.handle_requests(7, &mut received).is_err());
        assert_eq!(broker.logs.contents(), [Vec::new(), batch.repeat(2)]);
    }
}
