//! `node`: runs its share of a load for one caller at a time.

use super::SILENCE_MAX;
use super::message::{Line, Measurement, Said, Task};
use crate::load::{Gate, on_last_core};
use crate::target::{Gauge, Target};
use crate::workload::{Ground, Workload};
use std::cell::RefCell;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};

/// Arguments of `node`.
#[derive(clap::Args)]
pub struct Args {
    /// Address to listen on. Anyone who can connect can direct load at any host: use a private network.
    #[arg(long, default_value = "127.0.0.1:9700")]
    listen: SocketAddr,
    /// The core to run on; default: the last.
    #[arg(long)]
    core: Option<usize>,
    /// Client properties file with the TLS and SASL settings for the brokers.
    #[arg(long)]
    command_config: Option<std::path::PathBuf>,
}

/// `node`: until it is ended.
pub fn run(args: &Args) -> io::Result<()> {
    match args.core {
        Some(id) if core_affinity::set_for_current(core_affinity::CoreId { id }) => {}
        Some(id) => return Err(io::Error::other(format!("core {id} is not available"))),
        None => on_last_core(),
    }
    if let Some(path) = &args.command_config {
        crate::socket::secure(None, &crate::socket::read_properties(path)?)?;
    }
    let listener = TcpListener::bind(args.listen)?;
    println!("{}", listener.local_addr()?);
    loop {
        let (socket, caller) = listener.accept()?;
        if let Err(error) = serve(socket) {
            eprintln!("{caller}: {error}");
        }
    }
}

/// One task.
pub fn serve(socket: TcpStream) -> io::Result<()> {
    let mut line = Line::of(socket, SILENCE_MAX)?;
    let task: Task = line.receive()?;
    let line = RefCell::new(line);
    let said = match drive(&task, &Caller(&line)) {
        Ok(measured) => Said::Measured(Box::new(measured)),
        Err(error) => Said::Failed(error.to_string()),
    };
    line.borrow_mut().send(&said)?;
    match said {
        Said::Failed(why) => Err(io::Error::other(why)),
        _ => Ok(()),
    }
}

fn drive(task: &Task, gate: &Caller<'_>) -> io::Result<Measurement> {
    let workload = Workload::of(&task.args).map_err(io::Error::other)?;
    let target = Target::at(task.address, Gauge::Nothing);
    let ground = Ground { topics: task.topics.clone() };
    workload.work().load(&target, &ground, task.share, gate).map(Measurement::of)
}

/// The one who called.
struct Caller<'a>(&'a RefCell<Line>);

impl Gate for Caller<'_> {
    /// Tells, and waits until all nodes are connected.
    fn connected(&self) -> io::Result<()> {
        let mut line = self.0.borrow_mut();
        line.send(&Said::Connected)?;
        match line.receive()? {
            Said::Connected => Ok(()),
            other => Err(io::Error::other(format!("unexpected message from the caller: {other:?}"))),
        }
    }

    fn measuring(&self) -> io::Result<()> {
        self.0.borrow_mut().send(&Said::Measuring)
    }
}
