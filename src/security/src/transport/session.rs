//! A TLS session on rustls's unbuffered interface: received chunks in, plaintext and records out (pure).

use super::incoming::Incoming;
use crate::tls::TlsError;
use crate::tls::cipher::buffers::{self, KernelStep, Output};
use crate::tls::cipher::{OVERHEAD_BYTES_MAX, PLAINTEXT_BYTES_MAX};
use bytes::Bytes;
use corelog_ring::buffer::Buffer;
use corelog_ring::net::{LargeFrame, SendKey};
use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus, WriteTraffic};
use rustls::{CommonState, Error, InvalidMessage};
use std::{io, mem};

/// A handshake message of 64 KiB, which is rustls's limit, in records of ordinary size.
const HELD_BYTES_MAX: usize = 96 << 10;
/// rustls gets this much plaintext at once ...
const WRITTEN_AT_ONCE_BYTES: usize = 16 * PLAINTEXT_BYTES_MAX;
/// ... and this much room for the empty records that stand for it.
const EMPTY_RECORDS_BYTES_MAX: usize = 128;

/// Either side of a connection.
pub enum Connection {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// What is to be sent.
#[derive(Clone, Copy)]
pub enum Message<'a> {
    Data(&'a [u8]),
    KeyUpdate,
    CloseNotify,
}

/// All state of a connection but its socket. It moves between cores.
pub struct Session {
    connection: Connection,
    pub incoming: Incoming,
    output: Output,
    progress: Progress,
}

/// What rustls has come up with so far.
#[derive(Default)]
struct Progress {
    /// Records to send; `None` after the handshake, when the cipher writes them.
    handshake_records: Option<Vec<u8>>,
    /// Decrypted, and beyond what was asked for.
    plaintext: Vec<u8>,
    is_closed_by_peer: bool,
    /// rustls must not be called after an error.
    failure: Option<Error>,
}

impl Session {
    /// Begins the handshake.
    pub fn new(connection: Connection) -> Box<Self> {
        let progress = Progress { handshake_records: Some(Vec::new()), ..Progress::default() };
        Box::new(Self { connection, incoming: Incoming::default(), output: Output::Handshake(None), progress })
    }

    pub fn state(&self) -> &CommonState {
        self.connection.state()
    }

    pub fn is_closed_by_peer(&self) -> bool {
        self.progress.is_closed_by_peer
    }

    /// Goes on with the handshake. Records behind its end stay unseen.
    pub fn handshake(&mut self) -> io::Result<()> {
        self.call(None)?;
        while self.state().is_handshaking() && self.incoming.has_unseen() {
            self.read_record(&mut Buffer::default(), 0)?;
        }
        Ok(())
    }

    /// Ends the handshake, whose records have all been taken. The kernel encrypts from now on if `start_kernel` says so.
    pub fn establish(&mut self, start_kernel: impl FnOnce(&SendKey) -> bool) -> io::Result<()> {
        let Output::Handshake(Some(key)) = &self.output else {
            return Err(io::Error::other("the TLS configuration does not have corelog's ciphers"));
        };
        self.output = if start_kernel(key) { Output::Kernel(Vec::new()) } else { Output::Records(Buffer::default()) };
        self.progress.handshake_records = None;
        Ok(())
    }

    /// The plaintext of all records that were received; empty if there is none.
    pub fn read(&mut self) -> io::Result<Bytes> {
        if !self.progress.plaintext.is_empty() || !self.can_read() {
            return Ok(mem::take(&mut self.progress.plaintext).into());
        }
        let mut plaintext = Buffer::with_capacity(self.incoming.held_bytes() + self.incoming.unseen_bytes());
        while self.can_read() {
            self.read_record(&mut plaintext, usize::MAX)?;
        }
        Ok(if plaintext.is_empty() { Bytes::new() } else { plaintext.freeze() })
    }

    /// Decrypts into `frame` until that is complete, or all that was received is used.
    pub fn read_into(&mut self, frame: &mut LargeFrame) -> io::Result<()> {
        let mut earlier = mem::take(&mut self.progress.plaintext);
        let taken = frame.fill(&earlier)?;
        self.progress.plaintext = earlier.split_off(taken);
        while frame.missing() > 0 && self.can_read() {
            let wanted = frame.missing();
            self.read_record(frame.buffer_for(PLAINTEXT_BYTES_MAX)?, wanted)?;
        }
        Ok(())
    }

    /// Makes `plaintext` the next to be read.
    pub fn put_back(&mut self, mut plaintext: Vec<u8>) {
        plaintext.append(&mut self.progress.plaintext);
        self.progress.plaintext = plaintext;
    }

    /// Makes room for the records of `plaintext_bytes`.
    pub fn reserve(&mut self, plaintext_bytes: usize) {
        if let Output::Records(records) = &mut self.output
            && records.is_empty()
        {
            let overhead = plaintext_bytes.div_ceil(PLAINTEXT_BYTES_MAX) * OVERHEAD_BYTES_MAX;
            *records = Buffer::with_capacity(plaintext_bytes + overhead);
        }
    }

    /// Encrypts `message` behind the records that wait.
    pub fn write(&mut self, message: Message<'_>) -> io::Result<()> {
        match message {
            Message::Data(data) => {
                data.chunks(WRITTEN_AT_ONCE_BYTES).try_for_each(|piece| self.call(Some(Message::Data(piece))))
            }
            other => self.call(Some(other)),
        }
    }

    pub fn has_records(&self) -> bool {
        matches!(&self.output, Output::Records(records) if !records.is_empty())
    }

    /// The records that wait to be sent.
    pub fn take_records(&mut self) -> Buffer {
        let mut records = match &mut self.output {
            Output::Records(records) => mem::take(records),
            _ => Buffer::default(),
        };
        if let Some(handshake_records) = &mut self.progress.handshake_records {
            records.extend(&mem::take(handshake_records));
        }
        records
    }

    /// What a socket with kernel TLS has to do before it sends more data.
    pub fn take_kernel_steps(&mut self) -> Vec<KernelStep> {
        let Output::Kernel(steps) = &mut self.output else { return Vec::new() };
        let steps = mem::take(steps);
        if !steps.is_empty() {
            // rustls answers no further KeyUpdate until it has seen data go out. The cipher drops this byte, and an error
            // comes again with the next read.
            let _ = self.write(Message::Data(&[0]));
        }
        steps
    }

    fn can_read(&self) -> bool {
        self.incoming.has_unseen() && !self.progress.is_closed_by_peer
    }

    /// Gives rustls the next record or a part of it. Up to `wanted` bytes of its data go to `plaintext`.
    fn read_record(&mut self, plaintext: &mut Buffer, wanted: usize) -> io::Result<()> {
        let Self { connection, incoming, output, progress } = self;
        let mut call = Call { progress, plaintext, wanted, message: None };
        buffers::with_output(output, || incoming.feed(|input| call.run(connection, input)));
        if self.incoming.held_bytes() > HELD_BYTES_MAX {
            self.progress.failure.get_or_insert(InvalidMessage::HandshakePayloadTooLarge.into());
        }
        self.check()
    }

    /// Calls rustls without new input.
    fn call(&mut self, message: Option<Message<'_>>) -> io::Result<()> {
        let Self { connection, incoming, output, progress } = self;
        let mut call = Call { progress, plaintext: &mut Buffer::default(), wanted: 0, message };
        buffers::with_output(output, || call.run(connection, incoming.held()));
        let is_unsent = call.message.is_some();
        self.check()?;
        if is_unsent { Err(io::ErrorKind::NotConnected.into()) } else { Ok(()) }
    }

    fn check(&self) -> io::Result<()> {
        match (&self.progress.failure, &self.connection) {
            (None, _) => Ok(()),
            (Some(error), Connection::Server(_)) => Err(TlsError::of_server(error.clone()).into()),
            (Some(error), Connection::Client(_)) => Err(TlsError::of_client(error.clone()).into()),
        }
    }
}

impl Connection {
    fn state(&self) -> &CommonState {
        match self {
            Self::Server(connection) => connection,
            Self::Client(connection) => connection,
        }
    }
}

/// Drives rustls until it has nothing more to do.
struct Call<'a, 'm> {
    progress: &'a mut Progress,
    plaintext: &'a mut Buffer,
    wanted: usize,
    /// `None` once it is encrypted.
    message: Option<Message<'m>>,
}

impl Call<'_, '_> {
    /// Says how many bytes of `input` rustls is done with.
    fn run(&mut self, connection: &mut Connection, input: &mut [u8]) -> usize {
        let mut used = 0;
        while self.progress.failure.is_none() {
            let (discard, outcome) = self.step(connection, &mut input[used..]);
            used += discard;
            match outcome {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    self.progress.failure = Some(error);
                    // rustls hands out its alert before it looks at any input.
                    while connection.state().wants_write() && self.step(connection, &mut []).1.is_ok() {}
                }
            }
        }
        used
    }

    /// The bytes to discard, and whether rustls has more to do.
    fn step(&mut self, connection: &mut Connection, input: &mut [u8]) -> (usize, Result<bool, Error>) {
        match connection {
            Connection::Server(connection) => self.process(move || connection.process_tls_records(input)),
            Connection::Client(connection) => self.process(move || connection.process_tls_records(input)),
        }
    }

    fn process<'c, 'i, Side: 'c>(
        &mut self,
        process: impl FnOnce() -> UnbufferedStatus<'c, 'i, Side>,
    ) -> (usize, Result<bool, Error>) {
        let (status, decrypted) = match self.wanted {
            0 => (process(), 0),
            wanted => buffers::with_destination(self.plaintext, wanted, process),
        };
        (status.discard, status.state.and_then(|state| self.handle(state, decrypted)))
    }

    fn handle<Side>(&mut self, state: ConnectionState<'_, '_, Side>, decrypted: usize) -> Result<bool, Error> {
        match state {
            ConnectionState::ReadTraffic(mut traffic) => {
                self.plaintext.advance(decrypted);
                self.wanted -= decrypted;
                while let Some(record) = traffic.next_record().transpose()? {
                    let (wanted, beyond) = record.payload.split_at(record.payload.len().min(self.wanted));
                    self.plaintext.extend(wanted);
                    self.wanted -= wanted.len();
                    self.progress.plaintext.extend_from_slice(beyond);
                }
                // The input had one new record.
                return Ok(false);
            }
            ConnectionState::EncodeTlsData(record) => {
                if let Some(records) = &mut self.progress.handshake_records {
                    append(record, records)?;
                }
            }
            ConnectionState::TransmitTlsData(transmit) => transmit.done(),
            ConnectionState::PeerClosed => self.progress.is_closed_by_peer = true,
            ConnectionState::WriteTraffic(traffic) => {
                return self.message.take().map_or(Ok(()), |message| write(traffic, message)).map(|()| false);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn append<Side>(mut record: EncodeTlsData<'_, Side>, records: &mut Vec<u8>) -> Result<(), Error> {
    let start = records.len();
    if let Err(EncodeError::InsufficientSize(size)) = record.encode(&mut []) {
        records.resize(start + size.required_size, 0);
    }
    record.encode(&mut records[start..]).map(drop).map_err(|error| Error::General(error.to_string()))
}

fn write<Side>(mut traffic: WriteTraffic<'_, Side>, message: Message<'_>) -> Result<(), Error> {
    let empty_records = &mut [0; EMPTY_RECORDS_BYTES_MAX];
    let written = match message {
        Message::Data(data) => traffic.encrypt(data, empty_records),
        Message::CloseNotify => traffic.queue_close_notify(empty_records),
        Message::KeyUpdate => return traffic.refresh_traffic_keys(),
    };
    written.map(drop).map_err(|error| match error {
        rustls::unbuffered::EncryptError::EncryptExhausted => Error::General(KEY_EXHAUSTED.into()),
        other => Error::General(other.to_string()),
    })
}

/// Why a connection ends that cannot update its key.
pub const KEY_EXHAUSTED: &str = "its TLS 1.2 key has encrypted as many records as its cipher allows";
