//! The command line of `corelog cluster-setup`.

use super::node::{Host, Roles};
use crate::arguments::key_value;
use clap::{Args, Subcommand, value_parser};
use std::path::{Path, PathBuf};

const NODE_HELP: &str = "A node is HOST[:PORT][,rack=RACK][,advertise=HOST][,admin-port=PORT].
  HOST        the name or IP address by which the other nodes reach it; [IPv6]:PORT takes brackets
  PORT        for clients, 9092 by default. The next two ports are for controllers and for replication
  rack        broker.rack
  advertise   the name or address for clients, if it is not HOST
  admin-port  for /health, /metrics and the console, 9644 by default

Examples:
  corelog cluster-setup create kafka1.example.com kafka2.example.com kafka3.example.com
  corelog cluster-setup create 10.0.1.5,rack=a 10.0.2.5,rack=b 10.0.3.5,rack=c
  corelog cluster-setup create localhost localhost localhost

See docs/secure/SECURED_CLUSTER.md.";

/// What `cluster-setup` takes.
#[derive(Debug, Args)]
#[command(after_help = NODE_HELP)]
pub struct SetupArguments {
    /// The directory for the cluster's files; keep it, and keep it secret
    #[arg(long, global = true, default_value = "cluster")]
    pub(super) dir: PathBuf,
    #[command(subcommand)]
    pub(super) command: SetupCommand,
}

impl SetupArguments {
    /// The directory, if the command creates it.
    pub(crate) fn new_dir(&self) -> Option<&Path> {
        matches!(self.command, SetupCommand::Create(_)).then_some(&self.dir)
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum SetupCommand {
    /// Write the files of a new cluster, with TLS, SCRAM and ACLs
    #[command(after_help = NODE_HELP)]
    Create(Box<CreateArguments>),
    /// Write the files of one more node
    #[command(after_help = NODE_HELP)]
    AddNode(AddNodeArguments),
    /// Take a node that has left the cluster out of the files; `corelog node remove --dir` does this too
    RemoveNode {
        /// Its node.id
        id: i32,
    },
    /// Write a password and client properties for a new user
    AddUser {
        /// The user's name
        name: String,
    },
    /// Replace the nodes' keys and certificates, with the same certificate authority
    Renew(CertificateArguments),
}

#[derive(Debug, Args)]
pub(super) struct CreateArguments {
    /// The brokers; the first ones are also the controllers
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
    /// How many of the brokers are controllers: 1, 3 or 5 [default: 3, or 1 for fewer nodes]
    #[arg(long, value_name = "COUNT")]
    pub voters: Option<usize>,
    /// A node that is only a controller; give 1, 3 or 5. The other nodes are then only brokers
    #[arg(long = "controller", value_name = "NODE", conflicts_with = "voters")]
    pub controllers: Vec<String>,
    /// Every user who logs in may do everything
    #[arg(long)]
    pub no_acls: bool,
    /// No TLS, no logins and no ACLs: whoever reaches a node may do everything
    #[arg(long, conflicts_with_all = ["no_acls", "ca_certificate", "certificates", "alternative_names"])]
    pub plaintext: bool,
    /// Sign with this certificate authority instead of a new one: its PEM certificate, followed by its issuers
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    pub ca_certificate: Option<PathBuf>,
    /// Its unencrypted PEM key, which is copied into --dir
    #[arg(long, value_name = "FILE", requires = "ca_certificate")]
    pub ca_key: Option<PathBuf>,
    #[command(flatten)]
    pub certificate: CertificateArguments,
    /// A further name or address in every node's certificate, such as a load balancer's; may be repeated
    #[arg(long = "alternative-name", value_name = "HOST", value_parser = Host::parse)]
    pub alternative_names: Vec<Host>,
    /// Serve /health and /metrics to other machines, with TLS and a token for /metrics
    #[arg(long)]
    pub remote_metrics: bool,
    /// Where a node keeps its files; {id} stands for its id [default: /etc/corelog]
    #[arg(long, value_name = "DIR")]
    pub config_dir: Option<String>,
    /// log.dirs of every node; {id} stands for its id [default: /var/lib/corelog]
    #[arg(long, value_name = "DIR,...")]
    pub log_dirs: Option<String>,
    /// The nodes run on this machine, from their directories in --dir. The default if they all have one host
    #[arg(long, conflicts_with = "config_dir")]
    pub in_place: bool,
    /// A further property of every node; may be repeated
    #[arg(long = "override", value_name = "key=value", value_parser = key_value)]
    pub overrides: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(super) struct AddNodeArguments {
    /// The new node
    pub node: String,
    /// Its process.roles: broker, controller or broker,controller
    #[arg(long, default_value = "broker", value_parser = Roles::parse)]
    pub roles: Roles,
    #[command(flatten)]
    pub certificate: CertificateArguments,
}

#[derive(Debug, Args)]
pub(super) struct CertificateArguments {
    /// How long the nodes' certificates are valid
    #[arg(long, default_value_t = 730, value_parser = value_parser!(u16).range(1..=3650))]
    pub days: u16,
    /// Your own certificates for the client listener: HOST.pem, or HOST.crt and HOST.key, for each broker, and ca.pem
    #[arg(long, value_name = "DIR")]
    pub certificates: Option<PathBuf>,
}
