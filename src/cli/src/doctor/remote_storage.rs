//! Tries the object store of tiered storage, and asks a running broker how it fares with it.

use super::Report;
use corelog_config::{Config, Role};
use corelog_remote_storage::{RemoteStorage, StorageConfig, block_on};
use corelog_ring::process::control;
use std::time::Duration;

/// Asks on the control socket for the lag and the error of tiered storage. The answer is a JSON object, as in `/health`.
pub const REMOTE_STORAGE: &str = "remote-storage";
const AREA: &str = "tiered storage";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// It uses the credentials of the user who runs it. A node starts without its store, so that only deviates.
pub fn examine_remote_storage(report: &mut Report, config: &Config) {
    if config.remote_log.is_none() || config.role == Role::Controller {
        return;
    }
    let started = StorageConfig::from_settings(&config.settings).and_then(|store| {
        store.warnings.iter().for_each(|warning| report.note(AREA, "configuration", warning, ""));
        block_on(RemoteStorage::start(store))
    });
    match started {
        Ok(storage) => {
            let failure = block_on(storage.probe()).err().map(|error| error.to_string());
            let now = failure.as_deref().unwrap_or("an object was written, read, listed and deleted");
            let fix = "until then nothing is uploaded, and the local disks fill";
            report.compare(AREA, &storage.location(), now, "a store that works", failure.is_none(), fix);
        }
        Err(error) => error.sentences.iter().for_each(|sentence| report.broken(AREA, "configuration", sentence, "")),
    }
    examine_broker(report, config);
}

/// The broker may have other credentials than this user, and has errors that a probe does not meet.
fn examine_broker(report: &mut Report, config: &Config) {
    let Ok((answer, _)) = control::request(&config.metadata_log_dir, REMOTE_STORAGE, ANSWER_TIMEOUT) else { return };
    let Ok(facts) = serde_json::from_str::<serde_json::Value>(&answer) else {
        return report.note(AREA, "the running broker", &format!("not checked: {answer}"), "");
    };
    let lag = format!("{} segment(s) with {} bytes", facts["copy_lag_segments"], facts["copy_lag_bytes"]);
    report.note(AREA, "waiting for upload", &lag, "");
    let (error, fix) = (facts["error"].as_str(), "see the broker's log; it retries by itself");
    report.compare(AREA, "the broker's last error", error.unwrap_or("none"), "none", error.is_none(), fix);
}
