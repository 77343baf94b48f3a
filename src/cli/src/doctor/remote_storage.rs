//! Tries the object store of tiered storage.

use super::Report;
use corelog_config::{Config, Role};
use corelog_remote_storage::{RemoteStorage, StorageConfig, block_on};

const AREA: &str = "tiered storage";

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
}
