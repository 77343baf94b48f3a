//! The running node's side of `corelog backup`, on the thread of the control socket.

use corelog_base::Uuid;
use corelog_cli::backup::STAGED;
use corelog_server::node::Handle;

/// Stages the backup and returns the answer. `arguments` are its id and the number of directories that the command knows.
pub fn stage(node: &Handle, arguments: &str) -> String {
    let (id, known) = arguments.split_once(' ').unwrap_or_default();
    let dirs = corelog_log_dirs::all_dirs(&node.shared().config).len();
    if known.parse() != Ok(dirs) {
        return format!("the node uses {dirs} directories; give the command the node's own log.dirs");
    }
    let Some(id) = Uuid::parse(id) else { return "the backup id is malformed".into() };
    match node.stage_backup(id) {
        Ok(instant) => {
            tracing::info!("captured all logs for a backup as of {}", instant.utc());
            format!("{STAGED}{}", instant.0)
        }
        Err(why) => {
            tracing::warn!("backup failed: {why}");
            why.to_string()
        }
    }
}
