//! One connection: requests by corelog's codec, replies in order.

use crate::codec;
use crate::socket::Socket;
use corelog::protocol::{ApiKey, Message};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// A connection to a broker.
pub struct Connection {
    socket: Socket,
    /// What the next reply answers.
    asked: std::collections::VecDeque<(ApiKey, i16)>,
}

/// A reply, not read yet.
pub struct Reply {
    key: ApiKey,
    version: i16,
    bytes: Vec<u8>,
}

impl Connection {
    /// Opens one.
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::connect(address)?;
        socket.tcp().set_read_timeout(Some(Duration::from_secs(60)))?;
        socket.tcp().set_write_timeout(Some(Duration::from_secs(60)))?;
        Ok(Self { socket, asked: std::collections::VecDeque::new() })
    }

    /// Sends a request.
    pub fn send<M: Message>(&mut self, key: ApiKey, version: i16, request: &M) -> io::Result<()> {
        self.socket.write_parts(&codec::frame_parts(key, version, request)?)?;
        self.asked.push_back((key, version));
        Ok(())
    }

    /// Requests whose reply has not been taken.
    pub fn in_flight(&self) -> usize {
        self.asked.len()
    }

    /// Waits for the reply to the oldest request without one.
    pub fn receive(&mut self) -> io::Result<Reply> {
        let (key, version) = self.asked.pop_front().ok_or_else(|| io::Error::other("no request is in flight"))?;
        let bytes = self.socket.read_frame()?;
        Ok(Reply { key, version, bytes })
    }
}

impl Reply {
    /// Reads it.
    pub fn parse<M: Message>(self) -> io::Result<M> {
        codec::parse_owned(self.key, self.version, self.bytes.into())
    }
}
