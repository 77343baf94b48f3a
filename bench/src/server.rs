//! Starts a broker for a workload, with default settings except for ports, directories and replication.

use crate::cpu;
use crate::disks::Disks;
use crate::nodes::CLUSTER_ID;
use crate::security::Security;
use crate::target::{Gauge, MetricsServers, Target};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::borrow::Cow;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

const ADMIN_LISTENER: &str = "corelog.admin.listener";

/// Which server.
#[derive(Clone)]
pub enum Kind {
    /// corelog's binary.
    Corelog(PathBuf),
    /// The directory of Apache Kafka's jars.
    Kafka(PathBuf),
    /// The program in `bench/kfake`.
    Kfake(PathBuf),
}

impl Kind {
    /// For tables.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Corelog(_) => "corelog",
            Self::Kafka(_) => "Kafka",
            Self::Kfake(_) => "kfake",
        }
    }

    /// The command that starts it, without arguments.
    pub fn command(&self) -> Command {
        match self {
            Self::Kafka(libs) => java(libs)(&["kafka.Kafka"]),
            Self::Corelog(binary) | Self::Kfake(binary) => Command::new(binary),
        }
    }
}

/// The servers that are measured in turn.
#[derive(clap::Args, Clone, Debug)]
pub struct Servers {
    /// Path of the corelog binary; by default the one beside the bench.
    #[arg(long, hide_default_value = true, default_value_os_t = std::env::current_exe().unwrap_or_default().with_file_name("corelog"))]
    pub binary: PathBuf,
    /// Directory with Apache Kafka's jars; if given, Apache Kafka is measured too.
    #[arg(long)]
    pub kafka_libs: Option<PathBuf>,
    /// The program built from bench/kfake; if given, kfake is measured too. It takes no properties and no security.
    #[arg(long)]
    kfake: Option<PathBuf>,
    /// Directory in which log dirs are created.
    #[arg(long, default_value = ".")]
    pub dir: PathBuf,
}

impl Servers {
    /// corelog, then the others that are wanted.
    pub fn kinds(&self) -> Vec<Kind> {
        let kafka = self.kafka_libs.clone().map(Kind::Kafka);
        std::iter::once(Kind::Corelog(self.binary.clone()))
            .chain(kafka)
            .chain(self.kfake.clone().map(Kind::Kfake))
            .collect()
    }
}

/// A running server with a fresh directory; ended and removed on drop.
pub struct Server {
    child: Child,
    command: Box<dyn Fn() -> Command>,
    setup: Setup,
    dir: PathBuf,
    metrics: Option<SocketAddr>,
    /// Where it listens.
    pub address: SocketAddr,
    /// From the start of the process to the first connection.
    pub until_listening: Duration,
}

/// What a server is started in.
#[derive(Clone, Default)]
pub struct Setup {
    /// The entrance of a memory group.
    pub group: Option<PathBuf>,
    /// It may use the first so many cores; `None`: all.
    pub cores: Option<usize>,
    /// `corelog.shards`; `None`: one per core.
    pub shards: Option<u32>,
    /// How the load connects.
    pub security: Security,
    /// Where its log directories are; none: in its own directory.
    pub disks: Arc<Disks>,
    /// Lines of its file, beside ports and dirs.
    pub properties: Vec<(Cow<'static, str>, String)>,
}

impl Setup {
    pub fn confine(&self, command: &mut Command) {
        use std::os::unix::process::CommandExt;
        let group = self.group.clone();
        let set = match self.cores {
            None => Ok(cpu::allowed()),
            Some(cores) => {
                let mut set = nix::sched::CpuSet::new();
                (0..cores).try_for_each(|id| set.set(id)).map(|()| set)
            }
        };
        let enter = move || {
            group.as_ref().map_or(Ok(()), |entrance| std::fs::write(entrance, "0"))?;
            Ok(nix::sched::sched_setaffinity(Pid::from_raw(0), &set?)?)
        };
        // SAFETY: between fork and exec it only writes two bytes to a file and makes one system call.
        unsafe { command.pre_exec(enter) };
    }
}

/// All are held until the last is chosen, or the kernel could choose one twice.
fn free_ports<const N: usize>() -> io::Result<[u16; N]> {
    let (mut ports, mut held) = ([0; N], Vec::new());
    for port in &mut ports {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        *port = listener.local_addr()?.port();
        held.push(listener);
    }
    Ok(ports)
}

impl Server {
    /// Starts one below `parent`; what `setup` confines it to holds until it is stopped.
    pub fn start_in(kind: &Kind, parent: &Path, setup: &Setup) -> io::Result<Self> {
        let [port, secured_port, admin_port, controller_port] = free_ports()?;
        let dir = parent.join(format!("bench-server-{port}"));
        std::fs::create_dir_all(&dir)?;
        let plain = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let (mut address, mut listeners, mut properties) = (plain, format!("PLAINTEXT://{plain}"), Vec::new());
        if setup.security != Security::Plaintext {
            address.set_port(secured_port);
            listeners = format!("{listeners},SECURED://{address}");
            properties = setup.security.listen(&dir, &[address])?;
        }
        properties.extend(setup.properties.clone());
        let log_dirs = setup.disks.log_dirs("data", dir.join("data"));
        properties.push(("log.dirs".into(), crate::nodes::comma_separated(&log_dirs)));
        let mut metrics = None;
        let command: Box<dyn Fn() -> Command> = match kind {
            Kind::Corelog(binary) => {
                let binary = binary.clone();
                properties.extend(setup.cores.map(|cores| ("corelog.cores".into(), cores.to_string())));
                properties.extend(setup.shards.map(|shards| ("corelog.shards".into(), shards.to_string())));
                // The default port may belong to another broker on this machine.
                if !properties.iter().any(|(key, _)| key == ADMIN_LISTENER) {
                    let admin = SocketAddr::from((Ipv4Addr::LOCALHOST, admin_port));
                    properties.push((ADMIN_LISTENER.into(), admin.to_string()));
                    metrics = Some(admin);
                }
                Box::new(move || {
                    let mut command = Command::new(&binary);
                    for (key, value) in &properties {
                        command.args(["--override", &format!("{key}={value}")]);
                    }
                    command.args(["--override", &format!("listeners={listeners}")]);
                    command
                })
            }
            Kind::Kafka(libs) => {
                let java = java(libs);
                let config = kafka_properties(&dir, &listeners, controller_port, &properties)?;
                let format = java(&["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", &config]).output()?;
                if !format.status.success() {
                    return Err(io::Error::other(String::from_utf8_lossy(&format.stderr).into_owned()));
                }
                Box::new(move || java(&["kafka.Kafka", &config]))
            }
            Kind::Kfake(_) => {
                let (kind, data) = (kind.clone(), dir.join("data"));
                Box::new(move || {
                    let mut command = kind.command();
                    command.arg(port.to_string()).arg(&data);
                    command
                })
            }
        };
        let mut first = command();
        setup.confine(&mut first);
        let child = first.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let mut server =
            Self { child, command, setup: setup.clone(), dir, metrics, address, until_listening: Duration::ZERO };
        server.until_listening = server.await_listening(address)?;
        if setup.security.has_login() {
            server.await_listening(plain)?;
            setup.security.create_users_and_acls(plain, &[address])?;
        }
        Ok(server)
    }

    fn await_listening(&mut self, address: SocketAddr) -> io::Result<Duration> {
        let began = Instant::now();
        while TcpStream::connect(address).is_err() {
            if began.elapsed() > Duration::from_secs(60) || self.child.try_wait()?.is_some() {
                return Err(io::Error::other("the server did not start"));
            }
            std::thread::sleep(Duration::from_micros(500));
        }
        Ok(began.elapsed())
    }

    /// Its first log dir.
    pub fn data(&self) -> PathBuf {
        self.setup.disks.log_dirs("data", self.dir.join("data")).remove(0)
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// As what is loaded.
    pub fn target(&self) -> Target {
        let (gauge, until_listening) = (Gauge::Process(self.pid()), Some(self.until_listening));
        Target {
            metrics: self.metrics.map(MetricsServers::at),
            data: Some(self.data()),
            until_listening,
            ..Target::at(self.address, gauge)
        }
    }

    /// Stops it and starts it on the same directory. Returns when the new process was started.
    pub fn restart(&mut self) -> io::Result<Instant> {
        self.stop();
        let mut again = (self.command)();
        self.setup.confine(&mut again);
        self.child = again.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let started = Instant::now();
        self.until_listening = self.await_listening(self.address)?;
        Ok(started)
    }

    fn stop(&mut self) {
        let _ = kill(Pid::from_raw(self.child.id() as i32), Signal::SIGTERM);
        let _ = self.child.wait();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        crate::socket::forget(self.address);
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Kafka's own heap and collector settings.
pub fn java(libs: &Path) -> impl Fn(&[&str]) -> Command + use<> {
    let class_path = format!("{}/*", libs.display());
    move |arguments| {
        let mut command = Command::new("java");
        command.args(["-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]);
        // The time of a compiler thread that has ended could not be told from the broker's.
        command.arg("-XX:-UseDynamicNumberOfCompilerThreads");
        command.args(["-XX:InitiatingHeapOccupancyPercent=35", "-cp", &class_path]).args(arguments);
        command
    }
}

fn kafka_properties(
    dir: &Path,
    listeners: &str,
    controller: u16,
    more: &[(Cow<'static, str>, String)],
) -> io::Result<String> {
    let mut text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n\
         listeners={listeners},CONTROLLER://127.0.0.1:{controller}\n\
         advertised.listeners={listeners}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n"
    );
    more.iter().for_each(|(key, value)| text.push_str(&format!("{key}={value}\n")));
    let path = dir.join("server.properties");
    std::fs::write(&path, text)?;
    Ok(path.display().to_string())
}
