//! Tries the object store of tiered storage, and asks a running broker how it fares with it.

use super::Report;
use crate::remote_ownership::warn_of_missing_keys;
use corelog_config::{Config, Role};
use corelog_log_dirs::read_meta;
use corelog_log_dirs::remote_owner::OwnerFile;
use corelog_remote_storage::ownership::{self, Standing};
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
            if failure.is_none() {
                examine_rules(report, &storage);
            }
            examine_owner(report, config, &storage);
        }
        Err(error) => error.sentences.iter().for_each(|sentence| report.broken(AREA, "configuration", sentence, "")),
    }
    examine_broker(report, config);
}

fn examine_rules(report: &mut Report, storage: &RemoteStorage) {
    const WHAT: &str = "the bucket's rules";
    let rules = block_on(storage.bucket_rules()).unwrap_or_default();
    let problems = rules.problems();
    if rules.are_known() || !problems.is_empty() {
        let now = if problems.is_empty() { "none removes or keeps segments".into() } else { problems.join("; ") };
        report.compare(
            AREA,
            WHAT,
            &now,
            "only the brokers remove segments",
            problems.is_empty(),
            "change the rules in the store",
        );
    } else if !storage.location().starts_with("file:") {
        report.note(AREA, WHAT, "not readable from here: make sure that none deletes or archives objects", "");
    }
    if let Some(retention) = rules.default_retention() {
        report.note(AREA, "Object Lock", &format!("{retention}: deleted segments are billed until then"), "");
    }
}

/// A node that is not formatted, or a store that does not answer, has its finding elsewhere.
fn examine_owner(report: &mut Report, config: &Config, storage: &RemoteStorage) {
    let Ok(meta) = read_meta(&config.metadata_log_dir) else { return };
    if let Some(warning) = block_on(warn_of_missing_keys(storage, &meta.cluster_id)) {
        report.note(AREA, "encryption", &warning, "keep a key pair until its segments have expired");
    }
    let generation = config.log_dirs.iter().filter_map(|dir| Some(OwnerFile::read(dir).ok()??.generation)).max();
    let (now, fits) = match block_on(ownership::examine(storage, &meta.cluster_id, generation)) {
        Ok(Standing::Owner { generation }) => (format!("this cluster, in generation {generation}"), true),
        Ok(Standing::Unclaimed) if generation.is_none() => ("none yet".into(), true),
        Ok(Standing::Unclaimed) => ("none, although this broker has used a store before".into(), false),
        Ok(Standing::ReadOnly(why)) => (format!("not this broker: {why}"), false),
        Err(_) => return,
    };
    report.compare(AREA, "the store's owner", &now, "this cluster", fits, "see docs/recover/TIERED_DISASTERS.md");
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
