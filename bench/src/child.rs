//! Servers under measurement run as processes of their own, so that all of them are measured alike.

use crate::serve_args::{Kind, ServeArgs};
use crate::target::{Gauge, Target};
use crate::{bare, ring_echo};
use std::io::{self, BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Serves until killed. Prints the address first.
pub fn serve(args: &ServeArgs) -> io::Result<()> {
    if args.kind == Kind::RingEcho {
        return ring_echo::serve(args.core);
    }
    core_affinity::set_for_current(core_affinity::CoreId { id: args.core });
    bare::serve(args)
}

/// A server running in its own process; killed on drop.
pub struct Server {
    child: Child,
    /// Where it listens.
    pub address: SocketAddr,
}

impl Server {
    /// Starts one of our own servers.
    pub fn start(args: &ServeArgs) -> io::Result<Self> {
        Self::spawn(args, Stdio::null())
    }

    /// Starts `count` bare brokers, each of which replicates the partitions of all others. They share the first CPU.
    pub fn start_brokers(count: usize, partitions: u32, dir: &Path) -> io::Result<(Vec<Self>, Target)> {
        let args = &ServeArgs { kind: Kind::Broker, core: 0, size: partitions as usize, dir: dir.to_owned() };
        let mut servers = (0..count).map(|_| Self::spawn(args, Stdio::piped())).collect::<io::Result<Vec<_>>>()?;
        let addresses: Vec<_> = servers.iter().map(|server| server.address).collect();
        for server in &mut servers {
            let mut input = server.child.stdin.take().ok_or_else(|| io::Error::other("no stdin"))?;
            addresses.iter().filter(|peer| **peer != server.address).try_for_each(|peer| writeln!(input, "{peer}"))?;
        }
        let target = Target::at(addresses[0], Gauge::Processes(servers.iter().map(Self::pid).collect()));
        Ok((servers, Target { floors: addresses, ..target }))
    }

    fn spawn(args: &ServeArgs, input: Stdio) -> io::Result<Self> {
        let kind = format!("{:?}", args.kind);
        let kind =
            kind.chars().flat_map(|c| if c.is_uppercase() { vec!['-', c.to_ascii_lowercase()] } else { vec![c] });
        let mut child = Command::new(std::env::current_exe()?)
            .args(["serve", "--kind", kind.collect::<String>().trim_start_matches('-')])
            .args(["--core", &args.core.to_string(), "--size", &args.size.to_string()])
            .arg("--dir")
            .arg(&args.dir)
            .stdin(input)
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        let stdout = child.stdout.take().ok_or_else(|| io::Error::other("no stdout"))?;
        BufReader::new(stdout).read_line(&mut line)?;
        let address =
            line.trim().parse().map_err(|_| io::Error::other(format!("unexpected server output {line:?}")))?;
        Ok(Self { child, address })
    }

    /// Its process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
