//! Finds the directories in which the other checks would hang.

use super::report::Report;
use corelog_config::Config;
use corelog_config::meta_properties::META_PROPERTIES;
use corelog_ring::{clock, fs, runtime};
use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Duration;

const HUNG_AFTER: Duration = Duration::from_secs(10);

/// `None` if all directories respond, also with an error.
pub fn report_hung_dirs(config: &Config) -> Option<Report> {
    let mut silent = BTreeSet::from_iter(config.log_dirs.iter().chain([&config.metadata_log_dir]));
    let (sender, answers) = mpsc::channel();
    for (dir, sender) in silent.iter().map(|dir| (dir.to_path_buf(), sender.clone())) {
        runtime::Disk::register(&dir);
        drop(runtime::Disk::of(&dir).run(move || {
            drop((fs::free_and_total_bytes(&dir), fs::read(&dir.join(META_PROPERTIES))));
            drop(sender.send(dir));
        }));
    }
    drop(sender);
    let deadline = clock::mono().plus(HUNG_AFTER);
    while let Ok(dir) = answers.recv_timeout(deadline.since(clock::mono())) {
        silent.remove(&dir);
    }
    let (mut report, now) =
        (Report::default(), format!("has not responded for {HUNG_AFTER:?}; nothing else was checked"));
    for dir in &silent {
        report.broken(&format!("log dir {}", dir.display()), "disk", &now, "a working disk");
    }
    (!silent.is_empty()).then_some(report)
}
