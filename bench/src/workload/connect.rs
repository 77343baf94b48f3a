//! `connect`: what a new connection costs, with its TLS handshake and its login.

use super::idle::open_and_ask;
use super::{Ground, Measured, Unit, Work};
use crate::load::{Gate, histogram};
use crate::schedule::Share;
use crate::target::Target;
use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

/// Flags of `connect`.
#[derive(clap::Args, Clone, Debug)]
pub struct Connect {
    /// Number of sequential connections; each sends ApiVersions and closes.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    connections: u64,
}

impl Work for Connect {
    fn load(&self, on: &Target, _: &Ground, share: Share, gate: &dyn Gate) -> io::Result<Measured> {
        let ((_, requests), mut latency) = (share.part(self.connections), histogram()?);
        gate.connected()?;
        gate.measuring()?;
        let begun = Instant::now();
        for _ in 0..requests {
            open_and_ask(on, &mut latency)?;
        }
        let seconds = begun.elapsed().as_secs_f64();
        Ok(Measured { requests, records: 0, bytes: 0, seconds, latency, figures: BTreeMap::new() })
    }

    fn unit(&self) -> Unit {
        Unit::Requests
    }

    fn divides(&self) -> bool {
        true
    }

    fn open_loop(&self) -> bool {
        false
    }
}
