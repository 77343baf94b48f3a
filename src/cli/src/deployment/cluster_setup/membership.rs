//! What `corelog node` and profiles read and change in the setup directory. Blocking.

use super::client_properties::ADMIN;
use super::directory::{Directory, File, SERVER_PROPERTIES, USERS, read_text, saved_files};
use corelog_base::file_text::Comments;
use corelog_ring::fs;
use std::path::{Path, PathBuf};

/// A client property: the admin listeners that `corelog top` reads.
pub(crate) const ADMIN_SERVERS: &str = "corelog.admin.servers";
const CONTROLLERS_KEY: &str = "controller.quorum.bootstrap.servers";

pub(crate) fn admin_properties(dir: &Path) -> PathBuf {
    dir.join(format!("{ADMIN}.properties"))
}

/// The properties with which `corelog top` reads all nodes. Without `--remote-metrics` it can read only those of this machine.
pub(crate) fn admin_listeners(dir: &Path) -> Result<Vec<(String, String)>, String> {
    let cluster = Directory::read(dir)?;
    let token = cluster.metrics_token.clone().filter(|_| cluster.is_secured());
    let scheme = if token.is_some() { "https" } else { "http" };
    let reachable = cluster.nodes.iter().filter_map(|node| {
        let local = || node.host.is_loopback().then(|| "127.0.0.1".to_owned());
        let host = cluster.metrics_token.as_ref().map(|_| node.host.bracketed()).or_else(local)?;
        Some(format!("{scheme}://{host}:{}", node.admin_port))
    });
    let servers = Some(Vec::from_iter(reachable).join(",")).filter(|list| !list.is_empty());
    let properties = [(ADMIN_SERVERS, servers), ("corelog.admin.token", token)];
    Ok(properties.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect())
}

pub(crate) fn cluster_id(dir: &Path) -> Result<String, String> {
    Ok(Directory::read(dir)?.id.to_string())
}

pub(crate) fn check_cluster_id(dir: &Path, connected: &str) -> Result<(), String> {
    match cluster_id(dir)? {
        own if own == connected => Ok(()),
        own => Err(format!("{} belongs to cluster {own}, and the brokers to {connected:?}", dir.display())),
    }
}

/// Whether the node is a broker, and whether it is a controller. One that the files lack is neither.
pub(crate) fn roles(dir: &Path, id: i32) -> Result<(bool, bool), String> {
    let node = Directory::read(dir)?.nodes.into_iter().find(|node| node.id == id);
    Ok(node.map_or((false, false), |node| (node.is_broker(), node.is_controller())))
}

/// Returns what to print. The node's folder stays, because it may hold the node's data.
pub(crate) fn remove_node(dir: &Path, id: i32) -> Result<String, String> {
    let (directory, mut cluster) = Directory::open(dir)?;
    let Some(node) = cluster.remove(id)? else { return Ok(format!("{} has no node {id}.", dir.display())) };
    let users = fs::read_dir(&dir.join(USERS)).unwrap_or_default().into_iter().map(|it| format!("{USERS}/{}", it.name));
    let mut files = Vec::new();
    for name in users.chain([format!("{ADMIN}.properties"), format!("{ADMIN}.kcat")]) {
        if name.ends_with(".properties") || name.ends_with(".kcat") {
            files.extend(without_address(
                dir,
                name,
                "bootstrap.servers",
                &node.client_address(),
                &cluster.bootstrap_servers(),
            )?);
        }
    }
    let controllers = cluster.controller_addresses();
    for name in cluster.nodes.iter().map(|other| format!("{}/{SERVER_PROPERTIES}", other.folder())) {
        files.extend(without_address(dir, name, CONTROLLERS_KEY, &node.controller_address(), &controllers)?);
    }
    // Last, so that a repeated command finishes the other files.
    files.extend(saved_files(&cluster));
    directory.write(&[], &files)?;
    let mut text = format!("Updated the files in {}. You can delete {} there.", dir.display(), node.folder());
    if node.is_controller() && !cluster.is_in_place {
        text += &format!(
            "\nBefore the other nodes next restart, set this in their {SERVER_PROPERTIES}:\n{CONTROLLERS_KEY}={controllers}"
        );
    }
    Ok(text)
}

/// The file with `key` set to `list`, if that key has the `removed` address. The operator's other edits stay.
fn without_address(dir: &Path, name: String, key: &str, removed: &str, list: &str) -> Result<Option<File>, String> {
    if !fs::exists(&dir.join(&name)) {
        return Ok(None);
    }
    let (old, prefix) = (read_text(&dir.join(&name), Comments::Lines)?, format!("{key}="));
    let lines = old.split_inclusive('\n').map(|line| match line.trim_end().strip_prefix(&prefix) {
        Some(value) if !value.ends_with('\\') && value.split(',').any(|it| it.trim() == removed) => {
            line.replacen(value, list, 1)
        }
        _ => line.to_owned(),
    });
    let new = String::from_iter(lines);
    Ok((new != old).then_some((name, new)))
}
