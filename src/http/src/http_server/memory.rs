//! Charges large bodies to a service's memory while they are received or sent.

use bytes::Bytes;
use corelog_base::services::BUDGET_KEY;
use corelog_base::state_budget::{Budget, Charge};

/// Smaller bodies are bounded by the number of connections.
const FREE_BYTES_MAX: usize = 64 << 10;

/// The memory for the bodies of one service.
pub struct BodyMemory(pub Budget);

/// The answer is 503.
#[derive(Debug)]
pub struct NoMemory;

impl std::fmt::Display for NoMemory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "There is no memory for such a large request or response. Try again, or raise {BUDGET_KEY}.")
    }
}

impl BodyMemory {
    /// For a request's body.
    pub fn charge(&self, bytes: usize) -> Result<Charge, NoMemory> {
        if bytes <= FREE_BYTES_MAX { Ok(Charge::default()) } else { self.0.try_charge(bytes).ok_or(NoMemory) }
    }

    /// A response's body, which stays charged until it is sent.
    pub fn hold(&self, body: Vec<u8>) -> Result<Bytes, NoMemory> {
        Ok(self.charge(body.len())?.attach(body.into_boxed_slice().into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_are_refused_until_others_are_dropped_and_small_ones_never() {
        let memory = BodyMemory(Budget::default().part("bodies", 3 << 20));
        let (_request, response) = (memory.charge(2 << 20), memory.hold(vec![0; 1 << 20]));
        assert!(response.is_ok() && memory.charge(1 << 20).is_err() && memory.charge(FREE_BYTES_MAX).is_ok());
        drop(response);
        assert!(memory.charge(1 << 20).is_ok());
    }
}
