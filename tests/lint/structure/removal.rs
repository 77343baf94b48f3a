//! Only `log/removal/disk.rs` deletes, cuts or renames the files of logs and journals.

use crate::source::{Source, has_word, sources};

const CALLS: [&str; 7] =
    ["remove_file", "remove_dir", "remove_dir_all", "rename", "rename_unsynced", "set_len", "clear_first_block"];

/// Who makes such calls, and on which files.
const ALLOWED: [(&str, &str); 12] = [
    ("src/ring", "it implements them"),
    ("src/log/src/removal/disk.rs", "logs and journals"),
    ("src/log/src/directories/reserve.rs", "reserved space"),
    ("src/metadata/src/store/disk_marker.rs", "its marker"),
    ("src/metadata/src/store/retention.rs", "metadata snapshots"),
    ("src/metadata/src/store/snapshots.rs", "metadata snapshots"),
    ("src/remote_storage/src/store/directory.rs", "unfinished uploads"),
    ("src/cli/src/backup/create.rs", "the hard links of a backup in progress"),
    ("src/cli/src/bucket_restore/write.rs", "meta.properties"),
    ("src/cli/src/deployment/cluster_setup/directory.rs", "properties and certificates"),
    ("src/cli/src/doctor/sync_probe.rs", "its probe file"),
    (
        "src/cli/src/deployment/strimzi/volumes.rs",
        "the metadata log, once its copy on another volume is durable and compared",
    ),
];

fn calls(code: &str) -> Vec<&'static str> {
    // The second is an attribute of serde.
    let code = code.replace("disk::rename(", "").replace("rename =", "");
    CALLS.into_iter().filter(|call| has_word(&code, call)).collect()
}

#[test]
fn nothing_goes_around_the_removal_module() {
    let callers = Vec::from_iter(sources().into_iter().filter(|source| !calls(&source.code()).is_empty()));
    let is_allowed = |source: &&Source| ALLOWED.iter().any(|(path, _)| source.path.starts_with(path));
    let others = Vec::from_iter(callers.iter().filter(|it| !is_allowed(it)).map(|it| (&it.path, calls(&it.code()))));
    assert!(others.is_empty(), "use corelog_log::removal::disk: {others:?}");
    for (path, _) in ALLOWED {
        assert!(callers.iter().any(|source| source.path.starts_with(path)), "{path} needs no exception");
    }
}

#[test]
fn imported_and_qualified_calls_are_found() {
    assert_eq!(
        calls("use fs::{remove_file as gone}; fs::rename(a, b); file.set_len(0)"),
        ["remove_file", "rename", "set_len"]
    );
    assert!(calls("disk::rename(a, b); remove_dir_after(a, b)").is_empty());
}

/// Each reason for deleting records, and the files below `src/log/src` whose checks establish it.
const REASONS: [(&str, &[&str]); 11] = [
    ("Retention", &["removal/retention.rs"]),
    (
        "BelowLogStart",
        &["recovery/recover.rs", "removal/retention.rs", "removal/stray_evidence.rs", "removal/truncate.rs"],
    ),
    ("Uploaded", &["removal/retention.rs", "removal/truncate.rs"]),
    ("ReplicaDeleted", &["directories/dirs.rs", "removal/stray_evidence.rs"]),
    ("Compacted", &["recovery/found.rs", "removal/replace.rs"]),
    ("Diverged", &["removal/truncate.rs"]),
    ("TornEnd", &["appending/write_job.rs", "recovery/recover.rs", "recovery/segments.rs", "removal/stray.rs"]),
    (
        "Copied",
        &[
            "directories/log_copy.rs",
            "journal/file.rs",
            "journal/replay.rs",
            "recovery/repair.rs",
            "recovery/segments.rs",
            "removal/comparison.rs",
            "removal/disk.rs",
            "removal/stray.rs",
            "removal/stray_evidence.rs",
        ],
    ),
    ("UnusedCopy", &["directories/log_copy.rs", "removal/stray.rs"]),
    ("Operator", &["removal/stray.rs"]),
    ("UncleanElection", &["removal/stray_evidence.rs"]),
];

#[test]
fn only_the_check_that_establishes_a_reason_constructs_it() {
    let sources = sources();
    for (reason, checks) in REASONS {
        let users = sources.iter().filter(|source| source.code().contains(&format!("Reason::{reason}")));
        let mut files =
            Vec::from_iter(users.filter_map(|source| Some(source.path.to_str()?.split_once("log/src/")?.1)));
        files.sort_unstable();
        assert_eq!(files, checks, "{reason}");
    }
}
