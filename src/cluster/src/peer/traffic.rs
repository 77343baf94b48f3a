//! What a connection has exchanged, for metrics.

/// Counts of requests and their bytes, with size fields and without TLS's overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Requests sent.
    pub requests: u64,
    /// Their bytes.
    pub bytes_out: u64,
    /// Responses received.
    pub responses: u64,
    /// Their bytes.
    pub bytes_in: u64,
}

impl Traffic {
    /// Both together.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            requests: self.requests + other.requests,
            bytes_out: self.bytes_out + other.bytes_out,
            responses: self.responses + other.responses,
            bytes_in: self.bytes_in + other.bytes_in,
        }
    }
}
