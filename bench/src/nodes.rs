//! The processes and directories of a cluster on this machine.

use crate::poll::wait_until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::{fs, io};

/// Of every cluster.
pub const CLUSTER_ID: &str = "ZGVmYXVsdC1iZW5jaC1pZA";

/// As `log.dirs` takes them.
pub fn comma_separated(paths: &[PathBuf]) -> String {
    Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(",")
}

/// Runs a program to its end, and returns its output.
pub fn run_to_end(command: &mut Command) -> io::Result<String> {
    let output = command.output().map_err(|error| io::Error::other(format!("{command:?}: {error}")))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(io::Error::other(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)))),
    }
}

/// Killed and removed on drop.
pub struct Nodes {
    /// By node id.
    pub addresses: Vec<SocketAddr>,
    /// Holds all their files.
    pub dir: PathBuf,
    processes: BTreeMap<usize, Child>,
}

impl Nodes {
    /// Ports and a directory below `parent` for `count` nodes.
    pub fn new(parent: &Path, count: usize) -> io::Result<Self> {
        // Below the ephemeral range, where no connection takes the port of a broker that is restarting.
        let ports = (10_000 + (std::process::id() % 2000) as u16 * 4..).map(|port| (Ipv4Addr::LOCALHOST, port).into());
        let addresses: Vec<_> =
            ports.filter(|address: &SocketAddr| TcpListener::bind(address).is_ok()).take(count).collect();
        let dir =
            std::path::absolute(parent)?.join(format!("bench-cluster-{}-{}", std::process::id(), addresses[0].port()));
        fs::create_dir_all(&dir)?;
        Ok(Self { addresses, dir, processes: BTreeMap::new() })
    }

    /// Writes a node's properties, and formats its directories with `format_command`.
    pub fn format(&self, node: usize, properties: &str, format_command: &mut Command) -> io::Result<()> {
        let common = format!(
            "node.id={node}\nlog.dirs={}\ncontroller.listener.names=CONTROLLER\ncorelog.admin.listener=\n",
            self.data(node).display()
        );
        fs::write(self.properties(node), common + properties)?;
        run_to_end(format_command.args(["-t", CLUSTER_ID, "-c"]).arg(self.properties(node))).map(drop)
    }

    /// Starts `command` with the node's properties.
    pub fn spawn(&mut self, node: usize, mut command: Command) -> io::Result<()> {
        let log = fs::File::options().create(true).append(true).open(self.log(node))?;
        self.processes.insert(node, command.arg(self.properties(node)).stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }

    /// An error if a node has exited by itself.
    pub fn check_running(&mut self) -> io::Result<()> {
        if self.processes.values_mut().any(|process| !matches!(process.try_wait(), Ok(None))) {
            return Err(io::Error::other(format!("a node exited{}", self.log_tails())));
        }
        Ok(())
    }

    /// Of a running node.
    pub fn pid(&self, node: usize) -> u32 {
        self.processes[&node].id()
    }

    /// Returns at once.
    pub fn signal(&self, node: usize, signal: Signal) -> io::Result<()> {
        Ok(kill(Pid::from_raw(self.pid(node) as i32), signal)?)
    }

    /// A node's properties file.
    pub fn properties(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{node}.properties"))
    }

    /// Its log directory.
    pub fn data(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{node}.data"))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{node}.log"))
    }

    /// Returns when the process has ended.
    pub fn stop(&mut self, node: usize, signal: Signal) -> io::Result<()> {
        let Some(process) = self.processes.get_mut(&node) else { return Ok(()) };
        kill(Pid::from_raw(process.id() as i32), signal)?;
        wait_until("the broker exits", || Ok(process.try_wait()?.is_some()))?;
        self.processes.remove(&node);
        Ok(())
    }

    /// The last lines of each node's log, for an error.
    pub fn log_tails(&self) -> String {
        let tail = |node: usize| {
            let log = fs::read_to_string(self.log(node)).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            format!("\nnode {node}: {}", lines[lines.len().saturating_sub(5)..].join("\n"))
        };
        (0..self.addresses.len()).map(tail).collect()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for process in self.processes.values_mut() {
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = fs::remove_dir_all(&self.dir);
    }
}
