//! The floor of `steady`: the least that a broker must do for its producer and consumers. `bare` does the socket I/O.
//!
//! Each batch is checksummed, decompressed, written to its partition's file, and sent to every consumer from the receive
//! buffer. There are no offsets, indexes or producer state, and records are not parsed. A consumer gets all batches that
//! arrive after its first fetch, whatever it asks for.

use crate::kafka::invalid;
use bytes::{Buf, Bytes, BytesMut};
use corelog::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use corelog::protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use corelog::protocol::messages::{
    FetchRequest, FetchResponse, InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
    RequestHeader,
};
use corelog::protocol::{Decoder, Encoder, Message, Part, Records, decode_all};
use corelog::record::{BatchView, Compression, compression};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::RawFd;
use std::os::unix::fs::FileExt;

/// The bench sends only flexible versions of these requests.
const REQUEST_HEADER_VERSION: i16 = 2;

/// One topic, and the consumers that read it.
pub struct BareBroker {
    /// The file of each partition, and its length.
    logs: Vec<(File, u64)>,
    sessions: BTreeMap<RawFd, FetchSession>,
    decompressed: Vec<u8>,
}

#[derive(Default)]
struct FetchSession {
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
    /// A broker with one partition for each of these empty files.
    pub fn new(files: Vec<File>) -> Self {
        let logs = files.into_iter().map(|file| (file, 0)).collect();
        Self { logs, sessions: BTreeMap::new(), decompressed: vec![0; 64 << 10] }
    }

    /// Removes the complete requests from `received` and handles them. Returns the responses for all connections.
    ///
    /// # Errors
    /// An unsupported or malformed request, a wrong checksum, or a failed write.
    pub fn handle_requests(&mut self, connection: RawFd, received: &mut BytesMut) -> io::Result<Vec<Response>> {
        let mut responses = Vec::new();
        while let Some(frame) = next_frame(received) {
            let mut decoder = Decoder::new(frame);
            let header = RequestHeader::decode(&mut decoder, REQUEST_HEADER_VERSION).map_err(invalid)?;
            let (body, version) = (decoder.rest(), header.request_api_version);
            match header.request_api_key {
                ProduceRequest::KEY => {
                    let response = self.produce(&decode_all(body, version).map_err(invalid)?)?;
                    responses.push(encode(connection, &header, &response)?);
                }
                FetchRequest::KEY => {
                    let request: FetchRequest = decode_all(body, version).map_err(invalid)?;
                    let session = self.sessions.entry(connection).or_default();
                    session.waiting_fetch = Some(header);
                    if request.max_wait_ms == 0 {
                        responses.extend(session.complete_fetch(connection).transpose()?);
                    }
                }
                InitProducerIdRequest::KEY => {
                    let response = InitProducerIdResponse { producer_id: 0, ..Default::default() };
                    responses.push(encode(connection, &header, &response)?);
                }
                key => return Err(io::Error::other(format!("the floor does not support API key {key}"))),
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

    fn produce(&mut self, request: &ProduceRequest) -> io::Result<ProduceResponse> {
        let mut appended = Vec::new();
        for topic in &request.topic_data {
            for partition in &topic.partition_data {
                self.append(partition.index, partition.records.unwrap_or_default())?;
                appended.push(PartitionProduceResponse { index: partition.index, ..Default::default() });
            }
        }
        let topic = TopicProduceResponse { partition_responses: appended, ..Default::default() };
        Ok(ProduceResponse { responses: vec![topic], ..Default::default() })
    }

    fn append(&mut self, partition_index: i32, batch: Bytes) -> io::Result<()> {
        let log = self.logs.get_mut(partition_index as usize);
        let (file, position) = log.ok_or_else(|| io::Error::other(format!("unknown partition {partition_index}")))?;
        decompress(&BatchView::parse_checked(&batch).map_err(invalid)?, &mut self.decompressed)?;
        file.write_all_at(&batch, *position)?;
        *position += batch.len() as u64;
        for session in self.sessions.values_mut() {
            let records = Some(Records::Bytes(batch.clone()));
            session.unsent.push(PartitionData { partition_index, records, ..Default::default() });
        }
        Ok(())
    }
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
    let mut parts = vec![Bytes::copy_from_slice(&(encoder.len() as u32).to_be_bytes())];
    parts.extend(encoder.finish().into_iter().filter_map(|part| match part {
        Part::Bytes(bytes) => Some(bytes),
        Part::Gap(_) => None,
    }));
    Ok(Response { connection, parts })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka;

    #[test]
    fn a_batch_is_written_to_its_partition_once_complete_and_only_if_its_checksum_is_right() {
        let paths = [0, 1].map(|n| std::env::temp_dir().join(format!("bench-bare-{}-{n}", std::process::id())));
        let mut broker = BareBroker::new(paths.iter().map(|path| File::create(path).unwrap()).collect());
        let batch = kafka::batch(3, 100);
        let frame = kafka::produce("t", 1, -1, batch.clone()).unwrap();
        let mut received = BytesMut::from(&frame[..50]);
        assert!(broker.handle_requests(7, &mut received).unwrap().is_empty());
        received.extend([&frame[50..], &frame].concat());
        assert_eq!(broker.handle_requests(7, &mut received).unwrap().len(), 2);

        received.extend(&frame);
        received[frame.len() - 20] ^= 1;
        assert!(broker.handle_requests(7, &mut received).is_err());
        assert_eq!(paths.each_ref().map(|path| std::fs::read(path).unwrap()), [Vec::new(), batch.repeat(2)]);
        paths.iter().for_each(|path| std::fs::remove_file(path).unwrap());
    }
}
