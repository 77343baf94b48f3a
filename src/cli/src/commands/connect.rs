//! What all tools are told: which brokers, which properties, which form of output.

use super::member_doctor::client_options;
use super::{Output, Streams, ToolError, profile};
use crate::client::{Cluster, Endpoint, Options};
use crate::profile::BOOTSTRAP_SERVERS;
use crate::registry_client::URL_KEY;
use crate::service;
use clap::{ArgAction, Args, Command};
use corelog_config::{Outside, expand_providers, properties};
use corelog_ring::fs;
use corelog_security::Principal;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Marks client properties that may hold a profile's login.
const FROM_PROFILE: &str = "corelog.profile.merged";

/// Client properties by key.
pub type Properties = BTreeMap<String, String>;

/// The arguments of every tool.
#[derive(Clone, Debug, Args)]
pub struct Connect {
    /// The brokers to connect to; one reachable broker is enough: host1:9092,host2:9092
    #[arg(long, visible_alias = "broker-list", value_name = "host:port,...")]
    pub bootstrap_server: Option<String>,
    /// A file with client properties, such as security.protocol
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// A saved connection, instead of the selected one; see corelog profile
    #[arg(long, value_name = "NAME", conflicts_with = "bootstrap_server")]
    pub profile: Option<String>,
    /// On a broker's machine: connect with its own login, from its properties file
    #[arg(long, value_name = "server.properties", conflicts_with_all = ["bootstrap_server", "profile", "command_config"])]
    pub via_node: Option<PathBuf>,
    /// Removed in Kafka 3.0: use --bootstrap-server
    #[arg(long, hide = true)]
    pub zookeeper: Option<String>,
    /// Text or JSON.
    #[command(flatten)]
    pub output: Output,
    /// Print the Kafka version that this tool follows, and corelog's version
    #[arg(long, action = ArgAction::SetTrue)]
    pub version: bool,
}

/// The arguments of a tool that can also connect to the controllers (KIP-919).
#[derive(Clone, Debug, Args)]
pub struct ConnectAnyNode {
    /// The arguments of every tool.
    #[command(flatten)]
    pub common: Connect,
    /// The controllers to connect to, instead of brokers
    #[arg(long, value_name = "host:port,...", conflicts_with_all = ["bootstrap_server", "profile", "via_node"])]
    pub bootstrap_controller: Option<String>,
}

impl ConnectAnyNode {
    /// Whether to print JSON.
    pub fn json(&self) -> bool {
        self.common.json()
    }

    /// The brokers or the controllers.
    ///
    /// # Errors
    /// No address is given, or the properties are invalid.
    pub fn cluster(&self, client_id: &str) -> Result<Cluster, ToolError> {
        match &self.bootstrap_controller {
            Some(list) => Ok(Cluster::of_controllers(Options::of(list, client_id, &self.common.properties()?)?)),
            None => self.common.cluster(client_id),
        }
    }
}

/// For tools in which `--broker-list` takes broker ids and is not the old name of `--bootstrap-server`.
pub fn without_broker_list_alias(command: Command) -> Command {
    command.mut_arg("bootstrap_server", |argument| argument.visible_alias(None))
}

impl Connect {
    /// Whether to print JSON.
    pub fn json(&self) -> bool {
        self.output.is_json()
    }

    /// The properties of `--command-config`.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn properties(&self) -> Result<Properties, ToolError> {
        self.command_config.as_deref().map_or(Ok(BTreeMap::new()), load)
    }

    /// The cluster to ask.
    ///
    /// # Errors
    /// No brokers given, or properties that cannot work.
    pub fn cluster(&self, client_id: &str) -> Result<Cluster, ToolError> {
        self.cluster_with(client_id, &self.properties()?)
    }

    /// The cluster to ask, with these properties.
    ///
    /// # Errors
    /// As of [`Self::cluster`].
    pub fn cluster_with(&self, client_id: &str, properties: &Properties) -> Result<Cluster, ToolError> {
        if let Some(file) = &self.via_node {
            return options_of_node(file, client_id, properties).map(Cluster::new);
        }
        let options = match self.with_profile(properties)? {
            Some(merged) => Options::of(&merged[BOOTSTRAP_SERVERS], client_id, &merged)?,
            None => Options::of(self.servers(properties)?, client_id, properties)?,
        };
        Ok(Cluster::new(options))
    }

    /// `properties` over those of the profile, if the cluster is taken from one.
    ///
    /// # Errors
    /// The profile cannot be read.
    pub fn with_profile(&self, properties: &Properties) -> Result<Option<Properties>, ToolError> {
        if self.bootstrap_server.is_some() || self.via_node.is_some() || self.zookeeper.is_some() {
            return profile::refuse_flag(self.profile.as_deref(), BOOTSTRAP_SERVERS).map(|()| None);
        }
        profile::merge(self.profile.as_deref(), BOOTSTRAP_SERVERS, properties)
    }

    /// The properties of `file` over those of the profile, for a tool that reads keys of its own from them.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn client_properties(&self, file: Option<&Path>) -> Result<Properties, ToolError> {
        let given = file.map_or(Ok(BTreeMap::new()), load)?;
        let Some(mut merged) = self.with_profile(&given)? else { return Ok(given) };
        // Nobody should join an application's group unawares.
        merged.retain(|key, _| key != BOOTSTRAP_SERVERS && (key != "group.id" || given.contains_key(key)));
        // The default registry is this machine's, which may be of another cluster.
        merged.entry(URL_KEY.to_owned()).or_default();
        merged.insert(FROM_PROFILE.to_owned(), true.to_string());
        Ok(merged)
    }

    /// These arguments, with `servers` where `--bootstrap-server` is not given.
    #[must_use]
    pub fn or_servers(&self, servers: Option<&str>) -> Self {
        Self { bootstrap_server: self.bootstrap_server.as_deref().or(servers).map(str::to_owned), ..self.clone() }
    }

    /// The properties of `--command-config`, or of the deprecated `flag` that gave `file`.
    ///
    /// # Errors
    /// A file that cannot be read.
    pub fn properties_or(
        &self,
        flag: &str,
        file: Option<&Path>,
        streams: &mut Streams<'_>,
    ) -> Result<Properties, ToolError> {
        let Some(file) = file else { return self.properties() };
        print_deprecation(flag, "--command-config", streams)?;
        load(file)
    }

    fn servers<'a>(&'a self, properties: &'a Properties) -> Result<&'a str, ToolError> {
        if self.zookeeper.is_some() {
            return Err(ToolError::Usage(
                "--zookeeper was removed in Kafka 3.0: name a broker with --bootstrap-server host:port".into(),
            ));
        }
        let missing = || ToolError::Usage("--bootstrap-server must be specified".into());
        // A profile's login must not go to an address that a `--command-property` has added.
        let in_properties = properties.get(BOOTSTRAP_SERVERS).filter(|_| !properties.contains_key(FROM_PROFILE));
        self.bootstrap_server.as_ref().or(in_properties).map(String::as_str).ok_or_else(missing)
    }
}

/// For the inter-broker listener of the node that `file` configures.
fn options_of_node(file: &Path, client_id: &str, properties: &Properties) -> Result<Options, ToolError> {
    let config = service::load(Some(file.to_owned())).map_err(|error| ToolError::Failed(error.to_string()))?;
    let listener = config.listeners.advertised.iter().find(|it| it.name == config.listeners.inter_broker);
    let listener = listener.ok_or_else(|| ToolError::Failed(format!("{} is not a broker's file.", file.display())))?;
    let login = client_options(&config, listener, "sasl.mechanism.inter.broker.protocol")?;
    let address = Endpoint { host: listener.host.clone(), port: listener.port };
    Ok(Options { tls: login.tls, sasl: login.sasl, ..Options::of(&address.to_string(), client_id, properties)? })
}

/// Reads a client's properties file, and resolves its references to config providers.
///
/// # Errors
/// A sentence that names the file.
pub fn load(path: &Path) -> Result<Properties, ToolError> {
    let mut properties = load_verbatim(path)?;
    let outside =
        Outside { read_file: &|path| fs::read(path), env: &|name| std::env::var(name).ok(), ..Outside::NOTHING };
    expand_providers(&mut properties, &outside)
        .map_err(|why| ToolError::Failed(format!("{}: {why}", path.display())))?;
    Ok(properties)
}

/// As [`load`], for a file that is not a client's: references to config providers stay as they are.
pub fn load_verbatim(path: &Path) -> Result<Properties, ToolError> {
    let told = |why: String| ToolError::Failed(format!("{}: {why}", path.display()));
    let bytes = fs::read(path).map_err(|e| told(e.to_string()))?;
    properties::parse(&bytes).map_err(|error| told(error.to_string()))
}

/// Reads `User:alice` arguments.
pub fn principals(arguments: &[String]) -> Result<Vec<Principal>, ToolError> {
    let malformed = |text| format!("expected a string in format principalType:principalName but got {text}");
    let parse = |text| Principal::parse(text).ok_or_else(|| ToolError::Failed(malformed(text)));
    arguments.iter().map(|text| parse(text.trim())).collect()
}

/// Reads `key=value` arguments; a key alone has the empty value (`CommandLineUtils.parseKeyValueArgs`).
pub fn key_values(arguments: &[String]) -> Properties {
    let pair = |argument: &String| {
        let (key, value) = argument.split_once('=').unwrap_or((argument, ""));
        (key.to_owned(), value.to_owned())
    };
    arguments.iter().map(pair).collect()
}

/// Sets a property.
pub fn set(properties: &mut Properties, key: &str, value: impl std::fmt::Display) {
    properties.insert(key.to_owned(), value.to_string());
}

/// Kafka's note on a deprecated flag.
pub fn print_deprecation(flag: &str, successor: &str, streams: &mut Streams<'_>) -> std::io::Result<()> {
    writeln!(
        streams.out,
        "Option {flag} has been deprecated and will be removed in a future version. Use {successor} instead."
    )
}

/// The value of a required flag. clap does not check these, so that `--version` works alone.
pub fn required<T>(value: Option<T>, flag: &str) -> Result<T, ToolError> {
    value.ok_or_else(|| ToolError::Usage(format!("Missing required argument \"[{flag}]\"")))
}

/// A usage error if `is_wrong`.
pub fn refuse_if(is_wrong: bool, why: &str) -> Result<(), ToolError> {
    if is_wrong { Err(ToolError::Usage(why.into())) } else { Ok(()) }
}

/// How many of the flags are given.
pub fn count_given(flags: &[bool]) -> usize {
    flags.iter().filter(|given| **given).count()
}
