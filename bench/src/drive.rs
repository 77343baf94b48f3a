//! `drive`: one run of a workload on an existing topic, for a caller that owns the broker and measures it.

use crate::schedule::Share;
use crate::target::{Gauge, Target};
use crate::workload::{Ground, NoGate, Workload};
use std::io;
use std::net::SocketAddr;

/// Arguments of `drive`.
#[derive(clap::Args)]
pub struct Args {
    #[arg(long)]
    address: SocketAddr,
    #[arg(long)]
    topic: String,
    /// Only write the records that the workload reads.
    #[arg(long)]
    fill: bool,
    /// The workload and its flags.
    #[arg(last = true, required = true)]
    workload: Vec<String>,
}

pub fn run(args: &Args) -> io::Result<()> {
    let workload = Workload::of(&args.workload).map_err(io::Error::other)?;
    let target = Target::at(args.address, Gauge::Nothing);
    if args.fill {
        return workload.work().fill(&target, &args.topic);
    }
    workload.work().load(&target, &Ground { topics: vec![args.topic.clone()] }, Share::WHOLE, &NoGate).map(drop)
}
