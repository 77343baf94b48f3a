//! What the operator does with the files. Commands are indented and run as printed; none holds a secret. Pure.

use super::client_properties::ADMIN;
use super::cluster::{Cluster, PACKAGE_CONFIG_DIR, PACKAGE_LOG_DIR, Security};
use super::directory::{ADMIN_CREDENTIAL, SERVER_PROPERTIES, USERS};
use super::node::Node;
use corelog_base::{TimestampMs, Uuid};
use corelog_log_dirs::pasted::quoted;

pub struct Steps<'a> {
    pub cluster: &'a Cluster,
    /// The setup directory, as the operator named it.
    pub dir: &'a str,
}

/// How a node's files get to where it reads them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// They are there.
    InPlace,
    /// The service `corelog` reads them from `/etc/corelog`.
    Service,
    /// Another directory, and the operator starts the node.
    Custom,
}

impl Steps<'_> {
    /// For a new cluster. `voters` has each controller's directory id.
    pub fn create(&self, voters: &[(&Node, Uuid)]) -> String {
        let mut parts: Vec<String> = self.copy(&self.cluster.nodes, "").into_iter().collect();
        parts.extend(self.cluster.nodes.iter().map(|node| self.start(node, &self.first_format_flags(node, voters))));
        parts.push(self.check("The cluster serves once most of its controllers run. Check it from this machine"));
        parts.join("\n\n")
    }

    /// The steps of [`Self::create`] as one script that runs them over ssh. `None` unless the nodes are services.
    pub fn install_script(&self, voters: &[(&Node, Uuid)]) -> Option<String> {
        let call = |node: &Node| {
            (self.layout(node) == Layout::Service).then_some(())?;
            let flags = [self.first_format_flags(node, voters), vec!["--ignore-formatted".into()]].concat();
            // The script installs the package itself.
            let commands = quoted(&self.start_commands(node, &flags)[1..].join(" &&\n  "));
            let (host, scp_host) = (quoted(&node.host.to_string()), quoted(&node.host.bracketed()));
            Some(format!("install_node {} {host} {scp_host} {commands}\n", node.folder()))
        };
        let calls: Option<String> = self.cluster.nodes.iter().map(call).collect();
        Some(format!("{}\n{}", include_str!("install.sh"), calls?))
    }

    fn first_format_flags(&self, node: &Node, voters: &[(&Node, Uuid)]) -> Vec<String> {
        if !node.is_controller() {
            return Vec::new();
        }
        let voters = voters.iter().map(|(node, id)| format!("{}@{}:{id}", node.id, node.controller_address()));
        let voters = format!("--initial-controllers {}", quoted(&voters.collect::<Vec<_>>().join(",")));
        let credential = || format!("--add-scram-file {}", self.on_node(node, ADMIN_CREDENTIAL));
        [voters].into_iter().chain(self.cluster.is_secured().then(credential)).collect()
    }

    /// For a node that joins the running cluster.
    pub fn add_node(&self, node: &Node) -> String {
        let flags = Vec::from_iter(node.is_controller().then(|| "--no-initial-controllers".to_owned()));
        let mut parts: Vec<String> = self.copy(std::slice::from_ref(node), "").into_iter().collect();
        parts.extend([self.start(node, &flags), self.check("Check from this machine that it has joined")]);
        if node.is_controller() {
            parts.push(format!(
                "It makes itself a voter. Before the other nodes next restart, set this in their {SERVER_PROPERTIES}:\n\
                 controller.quorum.bootstrap.servers={}",
                self.cluster.controller_addresses()
            ));
        }
        if node.is_broker() {
            let command = format!("corelog node add {} --dir {}", node.id, self.here(""));
            parts.push(format!("To give it its share of the replicas, run `{command}`."));
        }
        parts.join("\n\n")
    }

    pub fn add_user(&self, name: &str) -> String {
        let (admin, credential) = (self.connect(), self.here(&format!("{USERS}/{name}.scram")));
        let create = format!("corelog configs {admin} \\\n    --alter --user {name} --add-config-file {credential}");
        let mut parts = vec![paragraph("Create the user in the cluster", &[create])];
        if self.cluster.security == Security::Acls {
            let allow = format!(
                "corelog acls {admin} \\\n    --add --allow-principal User:{name} --producer --consumer --topic TOPIC \
                 --group GROUP"
            );
            parts.push(paragraph(
                "The user may do nothing without ACLs. To allow a topic and a consumer group",
                &[allow],
            ));
        }
        parts.join("\n\n")
    }

    pub fn renew(&self, expiry: TimestampMs) -> String {
        let mut parts = vec![format!("The nodes' new certificates are valid until {}.", expiry.utc())];
        if let Some(copy) = self.copy(&self.cluster.nodes, "/*.pem") {
            parts.push(copy);
            for node in &self.cluster.nodes {
                parts.push(paragraph(&format!("On {}", node.host), &self.install(node, "")));
            }
        }
        parts.push("corelog uses them within 10 seconds, without a restart.".into());
        parts.join("\n\n")
    }

    fn layout(&self, node: &Node) -> Layout {
        match self.cluster.config_dir(node).as_str() {
            _ if self.cluster.is_in_place => Layout::InPlace,
            PACKAGE_CONFIG_DIR => Layout::Service,
            _ => Layout::Custom,
        }
    }

    /// Copies each node's folder, or only the files that `pattern` selects, into a folder that only its user can enter.
    fn copy(&self, nodes: &[Node], pattern: &str) -> Option<String> {
        let command = |node: &Node| {
            let (from, folder) = (self.here(&node.folder()), node.folder());
            let to = quoted(&format!("{}:", node.host.bracketed()));
            match pattern {
                "" => format!("scp -rp {from} {to}"),
                _ => format!("ssh {} mkdir -p -m 700 {folder} && scp -p {from}{pattern} {to}{folder}", node.host),
            }
        };
        let commands: Vec<String> = nodes.iter().map(command).collect();
        (!self.cluster.is_in_place).then(|| paragraph("On this machine, copy each node's files", &commands))
    }

    fn install(&self, node: &Node, flags: &str) -> Vec<String> {
        let (folder, dir) = (node.folder(), quoted(&self.cluster.config_dir(node)));
        let install = match self.layout(node) {
            Layout::InPlace => return Vec::new(),
            Layout::Service => format!("sudo install {flags}-m 640 -g corelog -t {dir} {folder}/*"),
            Layout::Custom => format!("install {flags}-D -m 600 -t {dir} {folder}/*"),
        };
        vec![format!("{install} && rm -r {folder}")]
    }

    fn start_commands(&self, node: &Node, format_flags: &[String]) -> Vec<String> {
        let (layout, file) = (self.layout(node), self.on_node(node, SERVER_PROPERTIES));
        let format =
            [&[format!("corelog storage format --config {file} --cluster-id {}", self.cluster.id)], format_flags];
        let format = format.concat().join(" \\\n    ");
        let mut commands = self.install(node, "--backup=numbered ");
        if layout == Layout::Service {
            commands.insert(0, "sudo CORELOG_SETUP=no apt install ./corelog_*.deb".into());
            let metadata_dir = self.cluster.overrides.get("metadata.log.dir").cloned();
            let dirs = self.cluster.log_dirs(node).into_iter().chain(metadata_dir).filter(|dir| dir != PACKAGE_LOG_DIR);
            commands.extend(dirs.map(|dir| format!("sudo install -d -m 750 -o corelog -g corelog {}", quoted(&dir))));
            // Without --no-block, the first node would wait for the others.
            commands
                .extend([format!("sudo -u corelog {format}"), "sudo systemctl enable --now --no-block corelog".into()]);
        } else {
            let log = if layout == Layout::InPlace {
                format!(" >>{} 2>&1 &", self.on_node(node, "log"))
            } else {
                String::new()
            };
            commands.extend([format, format!("corelog {file}{log}")]);
        }
        commands
    }

    fn start(&self, node: &Node, format_flags: &[String]) -> String {
        let commands = self.start_commands(node, format_flags);
        let place = match self.layout(node) {
            Layout::InPlace => "this machine".to_owned(),
            Layout::Service => node.host.to_string(),
            Layout::Custom => format!("{}, as the user that runs it", node.host),
        };
        paragraph(&format!("Node {} ({}), on {place}", node.id, node.roles.name()), &commands)
    }

    fn check(&self, heading: &str) -> String {
        paragraph(heading, &[format!("corelog metadata-quorum {} describe --replication", self.connect())])
    }

    /// The administrator's flags for a tool.
    fn connect(&self) -> String {
        let first = self.cluster.brokers().next().map(Node::client_address).unwrap_or_default();
        format!("--bootstrap-server {} --command-config {}", quoted(&first), self.here(&format!("{ADMIN}.properties")))
    }

    /// A file of the setup directory. scp would take `a:b` for a host, and any command `-a` for a flag.
    pub fn here(&self, name: &str) -> String {
        let is_ambiguous = self.dir.starts_with('-') || self.dir.contains(':') && !self.dir.starts_with('/');
        quoted(&format!("{}{}/{name}", if is_ambiguous { "./" } else { "" }, self.dir.trim_end_matches('/')))
    }

    fn on_node(&self, node: &Node, name: &str) -> String {
        quoted(&format!("{}/{name}", self.cluster.config_dir(node)))
    }
}

fn paragraph(heading: &str, commands: &[String]) -> String {
    format!("{heading}:\n  {}", commands.join("\n  "))
}

/// What the cluster does not survive or protect.
pub fn limits(cluster: &Cluster) -> Vec<String> {
    let voters: Vec<&Node> = cluster.controllers().collect();
    let is_needed = |count: usize| (voters.len() - count) * 2 <= voters.len();
    let mut limits = Vec::new();
    if !cluster.is_secured() {
        limits.push("Whoever reaches a node can read and change everything.".to_owned());
    }
    match voters.len() {
        1 => limits
            .push(format!("Node {} is the only controller. It takes three to survive the loss of one.", voters[0].id)),
        count if count % 2 == 0 => {
            limits.push(format!("{count} controllers survive no more failures than {}.", count - 1))
        }
        _ => {
            let in_rack = |rack: &&String| voters.iter().filter(|voter| voter.rack.as_ref() == Some(*rack)).count();
            let rack = voters.iter().filter_map(|voter| voter.rack.as_ref()).find(|rack| is_needed(in_rack(rack)));
            limits
                .extend(rack.map(|rack| format!("Rack {rack:?} has most controllers, so the quorum is lost with it.")));
        }
    }
    if cluster.replicas < 3 && !cluster.overrides.contains_key("default.replication.factor") {
        limits.push(format!(
            "The replication factor is {} and min.insync.replicas is 1, so one lost disk can lose records. See \"Add a \
             node\" in docs/secure/SECURED_CLUSTER.md.",
            cluster.replicas
        ));
    }
    limits
}
