//! What a handler gives back.

use bytes::Bytes;
use corelog_base::request_budget::OverLimit;
use corelog_log::FileRange;
use corelog_protocol::{self as protocol, DecodeError, EncodeError, Encoder};
pub use corelog_security::transport::Part;

/// Holds the produce or fetch response for a few partitions.
const USUAL_BYTES: usize = 256;
/// What such a response has for a partition beside its records.
const PARTITION_BYTES: usize = 48;

/// The outcome of one request.
pub enum Reply {
    /// Send this, in its turn.
    Send(Response),
    /// Nothing is sent (produce with acks=0).
    Silent,
    /// Close the connection: the request cannot be answered.
    Close(Close),
}

impl Reply {
    /// The memory that it holds until it is sent. File ranges take none.
    pub fn memory_bytes(&self) -> usize {
        let of_part = |part: &Part| size_of::<Part>() + if let Part::Bytes(bytes) = part { bytes.len() } else { 0 };
        match self {
            Self::Send(Response::Memory(bytes)) => bytes.len(),
            Self::Send(Response::Parts(parts)) => parts.iter().map(of_part).sum(),
            Self::Silent | Self::Close(_) => 0,
        }
    }
}

/// The body of a response after the response header.
pub enum Response {
    /// In memory, in one piece.
    Memory(Bytes),
    /// Memory and file ranges, in the order in which they leave.
    Parts(Vec<Part>),
}

/// Why a connection is closed without an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Close {
    /// The frame or its body cannot be read.
    Malformed(DecodeError),
    /// The API key does not exist or is not served.
    UnknownApi(i16),
    /// The version is not served (only ApiVersions answers those).
    UnsupportedVersion {
        /// The API's number.
        key: i16,
        /// The version asked for.
        version: i16,
    },
    /// A produce request with acks=0 failed: closing is the only way to tell the client.
    FailedWithoutAcks,
    /// A producer asks for the leader while this broker has no session: closing makes it ask another broker.
    StaleMetadata,
    /// The response could not be encoded: a defect of ours.
    Unencodable(EncodeError),
    /// What the request waited for went away (the broker stops).
    Stopping,
    /// It can be read, and means nothing: what Apache Kafka refuses while it reads a request.
    Unanswerable(&'static str),
    /// The request is over a limit. It gets an error instead where its response has a code for the whole request.
    OverLimit(OverLimit),
}

impl From<OverLimit> for Close {
    fn from(over: OverLimit) -> Self {
        Self::OverLimit(over)
    }
}

impl std::fmt::Display for Close {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Malformed(e) => write!(f, "malformed request: {e}"),
            Self::UnknownApi(key) => write!(f, "API key {key} is not supported"),
            Self::UnsupportedVersion { key, version } => {
                write!(f, "version {version} of API key {key} is not supported")
            }
            Self::FailedWithoutAcks => f.write_str("a produce request with acks=0 failed"),
            Self::StaleMetadata => {
                f.write_str("the session with the controller has expired; the client has to ask another broker")
            }
            Self::Unencodable(e) => write!(f, "response cannot be encoded: {e}"),
            Self::Stopping => f.write_str("the broker is stopping"),
            Self::Unanswerable(what) => write!(f, "a request with {what}"),
            Self::OverLimit(over) => over.fmt(f),
        }
    }
}

impl Response {
    /// Encodes a message without file ranges.
    pub fn of<M: protocol::Message>(message: &M, version: i16) -> Result<Self, Close> {
        Self::of_size(message, version, message.size(version).map_err(Close::Unencodable)?)
    }

    /// The same for a message that has been measured.
    pub fn of_size<M: protocol::Message>(message: &M, version: i16, size: usize) -> Result<Self, Close> {
        let mut encoder = Encoder::contiguous(size);
        message.encode(&mut encoder, version).map_err(Close::Unencodable)?;
        encoder.into_bytes().map(Self::Memory).map_err(Close::Unencodable)
    }

    /// The same in one pass, with a size that is estimated from the number of partitions.
    pub fn of_partitions<M: protocol::Message>(message: &M, version: i16, partitions: usize) -> Result<Self, Close> {
        Self::of_size(message, version, USUAL_BYTES + partitions * PARTITION_BYTES)
    }

    /// Encodes a message whose records are file ranges, in the order of the message's gaps.
    pub fn with_files<M: protocol::Message>(message: &M, version: i16, files: Vec<FileRange>) -> Result<Self, Close> {
        let mut encoder = Encoder::with_gaps(USUAL_BYTES + files.len() * PARTITION_BYTES, files.len());
        message.encode(&mut encoder, version).map_err(Close::Unencodable)?;
        let (mut parts, mut files) = (Vec::with_capacity(files.len() * 2 + 1), files.into_iter());
        for part in encoder.finish() {
            match part {
                protocol::Part::Bytes(bytes) => parts.push(Part::Bytes(bytes)),
                protocol::Part::Gap(len) => {
                    if let Some(FileRange { file, position, .. }) = files.next() {
                        parts.push(Part::File { file, position, len });
                    }
                }
            }
        }
        Ok(Self::Parts(parts))
    }

    /// Length of all parts in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::Parts(parts) => parts.iter().map(Part::len).sum(),
        }
    }
}
