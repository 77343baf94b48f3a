//! The decisions about a cluster: its nodes, voters, replicas and paths. They are saved for later commands. Pure.

use super::arguments::CreateArguments;
use super::directory::SECRETS;
use super::node::{self, Host, Node, Roles};
use super::properties_text::PropertiesText;
use super::secrets;
use corelog_base::Uuid;
use corelog_config::properties;
use std::collections::BTreeMap;

pub const NODES_MAX: usize = 500;
/// The paths of the Debian package.
pub const PACKAGE_CONFIG_DIR: &str = "/etc/corelog";
pub const PACKAGE_LOG_DIR: &str = "/var/lib/corelog";
const ID_PLACEHOLDER: &str = "{id}";
const VOTER_COUNTS: [usize; 3] = [1, 3, 5];
/// Of the saved file.
const VERSION: &str = "1";
/// Of a saved file whose secrets are in a second file. Earlier releases would write nodes without them.
const VERSION_WITH_SECRETS_FILE: &str = "2";
const TOKEN_KEY: &str = "metrics.token";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    Plaintext,
    /// TLS and SCRAM.
    Logins,
    /// TLS, SCRAM and ACLs.
    Acls,
}

impl Security {
    fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "plaintext",
            Self::Logins => "logins",
            Self::Acls => "acls",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    pub id: Uuid,
    pub nodes: Vec<Node>,
    pub security: Security,
    /// The client listener presents the operator's certificates.
    pub has_supplied_certificates: bool,
    pub alternative_names: Vec<Host>,
    /// The default replication factor. It stays when nodes are added, so that all nodes agree.
    pub replicas: usize,
    /// The token for `/metrics`, if the admin listener is open to other machines. Plaintext does not use it.
    pub metrics_token: Option<String>,
    /// The nodes run from their folders in the setup directory.
    pub is_in_place: bool,
    /// False for clusters of earlier releases: a new node needs the timeouts that the others have.
    pub has_short_timeouts: bool,
    /// False for a cluster without secrets in its properties, and for those of earlier releases, which have them inline.
    pub has_secrets_file: bool,
    /// False for clusters of earlier releases, whose token users keep their names.
    pub has_token_prefix: bool,
    /// The highest id of a removed node. No id is given out twice.
    removed_id_max: i32,
    config_dir: String,
    log_dirs: String,
    pub overrides: BTreeMap<String, String>,
}

impl Cluster {
    /// Plans a new cluster. `setup_dir` is absolute.
    pub fn new(given: &CreateArguments, setup_dir: &str, id: Uuid, metrics_token: String) -> Result<Self, String> {
        let nodes = initial_nodes(given)?;
        let is_one_machine = nodes.len() > 1 && nodes.iter().all(|node| node.host.is_same_machine(&nodes[0].host));
        let is_in_place = given.in_place || is_one_machine && given.config_dir.is_none();
        let (config_dir, log_dirs) = if is_in_place {
            let folder = format!("{setup_dir}/node-{ID_PLACEHOLDER}");
            (folder.clone(), format!("{folder}/data"))
        } else {
            (given.config_dir.clone().unwrap_or_else(|| PACKAGE_CONFIG_DIR.into()), PACKAGE_LOG_DIR.to_owned())
        };
        if is_in_place && (setup_dir.contains(',') || setup_dir.contains(ID_PLACEHOLDER)) {
            return Err(format!("Nodes cannot run in {setup_dir}: choose a --dir without a comma or {ID_PLACEHOLDER}"));
        }
        let cluster = Self {
            id,
            security: match (given.plaintext, given.no_acls) {
                (true, _) => Security::Plaintext,
                (false, true) => Security::Logins,
                (false, false) => Security::Acls,
            },
            has_supplied_certificates: given.certificate.certificates.is_some(),
            alternative_names: given.alternative_names.clone(),
            replicas: nodes.iter().filter(|node| node.is_broker()).count().min(3),
            metrics_token: given.remote_metrics.then_some(metrics_token),
            is_in_place,
            has_short_timeouts: true,
            has_token_prefix: true,
            has_secrets_file: given.remote_metrics
                || given.overrides.iter().any(|(key, value)| secrets::is_secret(key, value)),
            removed_id_max: 0,
            config_dir: config_dir.strip_suffix('/').unwrap_or(&config_dir).to_owned(),
            log_dirs: given.log_dirs.clone().unwrap_or(log_dirs),
            overrides: given.overrides.iter().cloned().collect(),
            nodes,
        };
        cluster.check().map(|()| cluster)
    }

    /// Adds a node with the next id.
    pub fn add(&mut self, text: &str, roles: Roles) -> Result<Node, String> {
        let id = self.nodes.iter().map(|node| node.id).fold(self.removed_id_max, i32::max).saturating_add(1);
        let node = Node::parse(text, id, roles, &self.nodes)?;
        self.nodes.push(node.clone());
        self.check().map(|()| node)
    }

    /// `None` if there is no such node.
    pub fn remove(&mut self, id: i32) -> Result<Option<Node>, String> {
        let Some(position) = self.nodes.iter().position(|node| node.id == id) else { return Ok(None) };
        let node = self.nodes.remove(position);
        self.removed_id_max = self.removed_id_max.max(id);
        self.check().map(|()| Some(node))
    }

    fn check(&self) -> Result<(), String> {
        check_count(self.nodes.len())?;
        let (Some(first), Some(_)) = (self.brokers().next(), self.controllers().next()) else {
            return Err("A cluster needs a broker and a controller".into());
        };
        if self.brokers().any(|node| node.rack.is_some() != first.rack.is_some()) {
            return Err("Give a rack to every broker or to none".into());
        }
        let mut paths = self.log_dirs(first).into_iter().chain([self.config_dir(first)]);
        if let Some(path) = paths.find(|path| !path.starts_with('/') || path.contains(char::is_control)) {
            return Err(format!("The nodes need absolute paths without control characters, not {path:?}"));
        }
        if self.has_secrets_file && !secrets::can_refer_to(&self.config_dir(first)) {
            let dir = self.config_dir(first);
            return Err(format!("Properties cannot refer to {SECRETS} in {dir}: choose a path without : and }}"));
        }
        let has_own_paths = self.config_dir.contains(ID_PLACEHOLDER)
            && self.log_dirs.split(',').all(|dir| dir.contains(ID_PLACEHOLDER));
        for (at, node) in self.nodes.iter().enumerate() {
            let (host, other) = (&node.host, &first.host);
            if host.is_loopback() != other.is_loopback() {
                return Err(format!("{host} and {other} cannot reach each other: one is a loopback address"));
            }
            if self.is_in_place && !host.is_same_machine(other) {
                return Err(format!("Nodes that run in place need one host, not {other} and {host}"));
            }
            if !has_own_paths && self.nodes[..at].iter().any(|other| other.host.is_same_machine(host)) {
                return Err(format!(
                    "{host} has several nodes, which cannot share their directories. For that, a cluster must be \
                     created with {ID_PLACEHOLDER} in --config-dir and --log-dirs"
                ));
            }
        }
        Ok(())
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_broker())
    }

    pub fn controllers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_controller())
    }

    pub fn is_secured(&self) -> bool {
        self.security != Security::Plaintext
    }

    pub fn config_dir(&self, node: &Node) -> String {
        self.config_dir.replace(ID_PLACEHOLDER, &node.id.to_string())
    }

    pub fn log_dirs(&self, node: &Node) -> Vec<String> {
        self.log_dirs.split(',').map(|dir| dir.trim().replace(ID_PLACEHOLDER, &node.id.to_string())).collect()
    }

    /// `bootstrap.servers` for clients.
    pub fn bootstrap_servers(&self) -> String {
        self.brokers().take(3).map(Node::client_address).collect::<Vec<_>>().join(",")
    }

    /// `controller.quorum.bootstrap.servers`.
    pub fn controller_addresses(&self) -> String {
        self.controllers().map(Node::controller_address).collect::<Vec<_>>().join(",")
    }

    /// The names in a node's certificate, its host first.
    pub fn certificate_names(&self, node: &Node) -> Vec<Host> {
        let loopback = ["localhost", "127.0.0.1", "::1"].into_iter().filter(|_| node.host.is_loopback());
        let given = [&node.host, &node.advertised].into_iter().chain(&self.alternative_names).cloned();
        let mut names = Vec::new();
        for name in given.chain(loopback.flat_map(Host::parse)) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// The overrides whose values belong into the secrets file.
    pub fn secret_overrides(&self) -> impl Iterator<Item = (&String, &String)> {
        self.overrides.iter().filter(|(key, value)| self.is_in_secrets_file(key, value))
    }

    fn is_in_secrets_file(&self, key: &str, value: &str) -> bool {
        self.has_secrets_file && secrets::is_secret(key, value)
    }

    /// What [`Self::text`] leaves out.
    pub fn secrets_text(&self) -> Option<String> {
        let mut text = PropertiesText::default();
        text.comment("The secrets of setup.properties.");
        text.set(TOKEN_KEY, self.metrics_token.as_deref().unwrap_or_default());
        self.secret_overrides().for_each(|(key, value)| text.set(&format!("override.{key}"), value));
        self.has_secrets_file.then(|| text.to_string())
    }

    /// The saved form.
    pub fn text(&self) -> String {
        let mut text = PropertiesText::default();
        text.comment("corelog cluster-setup reads this file to add nodes and users and to renew certificates.");
        text.set("version", if self.has_secrets_file { VERSION_WITH_SECRETS_FILE } else { VERSION });
        text.set("cluster.id", self.id);
        text.set("security", self.security.name());
        text.set("supplied.certificates", self.has_supplied_certificates);
        text.set("alternative.names", self.alternative_names.iter().map(Host::to_string).collect::<Vec<_>>().join(","));
        text.set("replicas", self.replicas);
        if !self.has_secrets_file {
            text.set(TOKEN_KEY, self.metrics_token.as_deref().unwrap_or_default());
        }
        text.set("in.place", self.is_in_place);
        text.set("short.timeouts", self.has_short_timeouts);
        text.set("token.prefix", self.has_token_prefix);
        text.set("removed.id.max", self.removed_id_max);
        text.set("config.dir", &self.config_dir);
        text.set("log.dirs", &self.log_dirs);
        for node in &self.nodes {
            text.set(&format!("node.{}", node.id), node.text());
            text.set(&format!("roles.{}", node.id), node.roles.name());
        }
        for (key, value) in self.overrides.iter().filter(|(key, value)| !self.is_in_secrets_file(key, value)) {
            text.set(&format!("override.{key}"), value);
        }
        text.to_string()
    }

    /// Reads the saved form, followed by its secrets.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let saved = properties::parse(bytes).map_err(|error| error.to_string())?;
        let invalid = |key: &str| format!("{key} is missing or invalid");
        let get = |key: &str| saved.get(key).map(|value| value.trim()).ok_or_else(|| invalid(key));
        let flag = |key: &str| get(key)?.parse::<bool>().map_err(|_| invalid(key));
        let below = |prefix: &'static str| {
            saved.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())))
        };
        let has_secrets_file = match get("version")? {
            VERSION => false,
            VERSION_WITH_SECRETS_FILE if saved.contains_key(TOKEN_KEY) => true,
            VERSION_WITH_SECRETS_FILE => return Err(format!("it needs {SECRETS}, which is not in git. Restore that")),
            _ => return Err("it was written by a later version of corelog".into()),
        };
        check_count(below("node.").count())?;
        let mut nodes = Vec::new();
        for (id, text) in below("node.") {
            let roles = Roles::parse(get(&format!("roles.{id}"))?)?;
            let id = id.parse().ok().filter(|id| *id >= 0).ok_or_else(|| invalid("a node's id"))?;
            nodes.push(Node::parse(&text, id, roles, &nodes)?);
        }
        nodes.sort_by_key(|node| node.id);
        let (security, names) = (get("security")?, get("alternative.names")?.split(','));
        let cluster = Self {
            id: Uuid::parse(get("cluster.id")?).ok_or_else(|| invalid("cluster.id"))?,
            nodes,
            security: [Security::Plaintext, Security::Logins, Security::Acls]
                .into_iter()
                .find(|known| known.name() == security)
                .ok_or_else(|| invalid("security"))?,
            has_supplied_certificates: flag("supplied.certificates")?,
            alternative_names: names.filter(|name| !name.is_empty()).map(Host::parse).collect::<Result<_, _>>()?,
            replicas: get("replicas")?.parse().map_err(|_| invalid("replicas"))?,
            metrics_token: Some(get(TOKEN_KEY)?.to_owned()).filter(|token| !token.is_empty()),
            is_in_place: flag("in.place")?,
            has_short_timeouts: saved.contains_key("short.timeouts") && flag("short.timeouts")?,
            has_secrets_file,
            has_token_prefix: saved.contains_key("token.prefix") && flag("token.prefix")?,
            removed_id_max: get("removed.id.max").unwrap_or("0").parse().map_err(|_| invalid("removed.id.max"))?,
            config_dir: saved.get("config.dir").ok_or_else(|| invalid("config.dir"))?.clone(),
            log_dirs: saved.get("log.dirs").ok_or_else(|| invalid("log.dirs"))?.clone(),
            overrides: below("override.").collect(),
        };
        cluster.check().map(|()| cluster)
    }
}

fn check_count(nodes: usize) -> Result<(), String> {
    if nodes > NODES_MAX { Err(format!("At most {NODES_MAX} nodes are supported, not {nodes}")) } else { Ok(()) }
}

/// The brokers in their order from id 1, then the dedicated controllers.
fn initial_nodes(given: &CreateArguments) -> Result<Vec<Node>, String> {
    let (brokers, dedicated) = (node::split_list(&given.nodes), node::split_list(&given.controllers));
    check_count(brokers.len() + dedicated.len())?;
    let voters = match dedicated.len() {
        0 => given.voters.unwrap_or(if brokers.len() < 3 { 1 } else { 3 }),
        count => count,
    };
    if !VOTER_COUNTS.contains(&voters) {
        return Err(format!(
            "A cluster takes 1, 3 or 5 controllers, not {voters}. An even number survives no more failures than the \
             odd number below it"
        ));
    }
    let with_roles = brokers.iter().map(|text| (text, Roles::Broker));
    let mut nodes = Vec::new();
    for (id, (text, roles)) in (1..).zip(with_roles.chain(dedicated.iter().map(|text| (text, Roles::Controller)))) {
        nodes.push(Node::parse(text, id, roles, &nodes)?);
    }
    if nodes.len() < voters {
        return Err(format!("There are fewer nodes than controllers: {} and {voters}", nodes.len()));
    }
    if dedicated.is_empty() {
        choose_voters(&mut nodes, voters);
    }
    Ok(nodes)
}

/// Takes the first nodes, but spreads them over racks and machines.
fn choose_voters(nodes: &mut [Node], count: usize) {
    for _ in 0..count {
        let voters_beside = |node: &Node| {
            let voters = nodes.iter().filter(|voter| voter.is_controller());
            let in_rack = voters.clone().filter(|voter| voter.rack == node.rack).count();
            (in_rack, voters.filter(|voter| voter.host.is_same_machine(&node.host)).count())
        };
        let candidates = (0..nodes.len()).filter(|at| !nodes[*at].is_controller());
        if let Some(at) = candidates.min_by_key(|at| voters_beside(&nodes[*at])) {
            nodes[at].roles = Roles::Combined;
        }
    }
}
