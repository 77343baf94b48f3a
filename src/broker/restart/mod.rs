//! `corelog restart`: the broker tries its program file and properties in a child, stops cleanly and executes the file.
//!
//! A member hands its session over in an environment variable, so the session can outlive neither the process nor the page
//! cache. That variable, the requests and the answers pass between releases: add to them, never change them.

mod trial;

pub use trial::try_start;

use super::{Failure, Handle, Session};
use corelog_base::Uuid;
use corelog_cli::backup::STAGE;
use corelog_cli::control::{READY, RESTART, RESTARTING, STATUS, STEP_TIMEOUT};
use corelog_ring::process::{self, control, exec};
use corelog_server::shard::{Ending, Shard};
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;
use std::sync::mpsc;

/// Process id, incarnation id and broker epoch, separated by spaces.
const SESSION_VARIABLE: &str = "CORELOG_SESSION";

/// Answers the command from now on. `ports` are those of the listeners; `session` is what this process inherited.
pub(super) fn listen(handle: &Handle, ports: Vec<u16>, session: Option<Session>) {
    let (node, first_core) = (handle.clone(), handle.first_core.clone());
    let answer = move |request: &str| {
        ControlFlow::Continue(match request {
            _ if !node.ready.load(Ordering::Acquire) => "the broker is still starting".into(),
            STATUS => status(&node, session),
            _ if request.starts_with(STAGE) => super::backup::stage(&node, &request[STAGE.len()..]),
            RESTART => match prepare(&node, &ports) {
                Ok(()) => return ControlFlow::Break(RESTARTING.into()),
                Err(why) => {
                    tracing::warn!("restart refused: {}", why.replace(char::is_control, " "));
                    why
                }
            },
            _ => "unknown request".into(),
        })
    };
    let restart = move || {
        tracing::info!("restarting in place");
        let _ = first_core.send(Box::new(|shard| shard.end(Ending::Restart)));
    };
    if let Err(error) = control::serve(&handle.shared.config.metadata_log_dir, answer, restart) {
        tracing::warn!(%error, "cannot open the control socket; `corelog restart` will not reach this broker");
    }
}

fn status(node: &Handle, session: Option<Session>) -> String {
    let identity = &node.shared.identity;
    let registration = match session.filter(|session| session.incarnation_id == identity.incarnation_id) {
        Some(session) => format!(" and kept broker epoch {}", session.broker_epoch),
        None if node.shared.config.is_member() => " and registered again".into(),
        None => String::new(),
    };
    format!("{READY}node {} runs corelog {}{registration}", identity.node_id, env!("CARGO_PKG_VERSION"))
}

/// Everything that can be done while clients are still served.
fn prepare(node: &Handle, ports: &[u16]) -> Result<(), String> {
    trial::run(&node.shared.config, ports)?;
    // Leaves the stop little to flush.
    for dir in node.shared.log_dirs.dirs().iter().filter(|dir| !dir.health().has_failed()) {
        // The kernel reports an error only once, so the stop would not see it.
        let flushed = dir.sync_file_system().inspect_err(|_| dir.leave_unclean());
        flushed.map_err(|error| format!("log dir {} cannot be flushed: {error}", dir.path().display()))?;
    }
    let (sender, receiver) = mpsc::channel();
    let _ = node.first_core.send(Box::new(move |shard| _ = sender.send(obstacle(shard))));
    let obstacle = receiver.recv_timeout(STEP_TIMEOUT).unwrap_or(Some("the broker is stopping"));
    obstacle.map_or(Ok(()), |why| Err(why.into()))
}

/// Why a restart now would leave partitions without a leader.
fn obstacle(shard: &Shard) -> Option<&'static str> {
    if shard.is_ending() {
        return Some("the broker is stopping");
    }
    let (facts, member) = (shard.membership_facts()?, shard.shared.config.member.as_ref()?);
    let has_session = facts.last_heartbeat.is_some_and(|at| shard.now().mono.since(at) < member.session_timeout);
    if facts.fenced || facts.active_controller.is_none() || !has_session {
        return Some("the broker is fenced or has no active controller, so it could not resume serving immediately");
    }
    (!shard.shared.log_dirs.are_all_online())
        .then_some("a directory of log.dirs is offline: stop the broker and start it")
}

/// The session that this very process had before it executed the program again.
pub(super) fn inherited_session() -> Option<Session> {
    parse_session(&std::env::var(SESSION_VARIABLE).ok()?, process::id())
}

fn parse_session(text: &str, own_pid: u32) -> Option<Session> {
    let mut words = text.split(' ');
    let (pid, incarnation_id) = (words.next()?.parse::<u32>().ok()?, Uuid::parse(words.next()?)?);
    let broker_epoch = words.next()?.parse().ok()?;
    (pid == own_pid && broker_epoch >= 0).then_some(Session { incarnation_id, broker_epoch })
}

/// Executes the program again. Returns only if that fails, or if a signal has asked for a stop meanwhile.
pub(super) fn execute(session: Option<Session>) -> Result<(), Failure> {
    let text = session.map(|session| format!("{} {} {}", process::id(), session.incarnation_id, session.broker_epoch));
    exec::replace_process(SESSION_VARIABLE, &text.unwrap_or_default())
        .map_err(|error| Failure(format!("{} cannot be executed: {error}", exec::program().display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_session_of_this_process_is_inherited() {
        let session = Session { incarnation_id: Uuid([7; 16]), broker_epoch: 5 };
        let text = format!("42 {} 5", session.incarnation_id);
        assert_eq!(parse_session(&format!("{text} added-later"), 42), Some(session));
        assert_eq!(parse_session(&text, 43), None);
        assert_eq!(parse_session(&text.replace(" 5", " -1"), 42), None);
        assert!((0..text.len()).all(|end| parse_session(&text[..end], 42).is_none()));
    }
}
