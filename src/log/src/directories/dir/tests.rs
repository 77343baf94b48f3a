use super::*;
use crate::format::checkpoint::RECOVERY_POINTS;

fn meta() -> MetaProperties {
    MetaProperties { cluster_id: "MkU3OEVBNTcwNTJENDM2Qg".into(), node_id: 1, directory_id: Some(Uuid([7; 16])) }
}

#[test]
fn a_directory_is_formatted_once_locked_and_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    assert!(matches!(LogDir::open(&path), Err(LogDirError::NotFormatted(_))));
    format(&path, &meta()).unwrap();
    assert!(matches!(format(&path, &meta()), Err(LogDirError::AlreadyFormatted(_))));
    let open = LogDir::open(&path).unwrap();
    assert_eq!(open.meta(), &meta());
    assert!(!open.was_clean());
    assert!(matches!(LogDir::open(&path), Err(LogDirError::Locked(_))));
    open.write_clean_shutdown(42).unwrap();
    drop(open);
    let open = LogDir::open(&path).unwrap();
    assert_eq!(open.clean_broker_epoch(), Some(42));
    drop(open);
    assert!(!LogDir::open(&path).unwrap().was_clean(), "the file is gone once it was read");
}

#[test]
fn a_directory_with_topics_is_never_formatted() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("lost+found")).unwrap();
    assert_eq!(state_of(dir.path()).unwrap(), DirState::Empty);
    std::fs::create_dir(dir.path().join("topic-0")).unwrap();
    assert_eq!(state_of(dir.path()).unwrap(), DirState::HoldsTopics);
    assert!(matches!(format(dir.path(), &meta()), Err(LogDirError::HoldsTopics(_))));
    assert!(matches!(LogDir::open(dir.path()), Err(LogDirError::HoldsTopics(_))));
}

#[test]
fn javas_clean_file_is_read_whatever_it_carries() {
    let dir = tempfile::tempdir().unwrap();
    for (text, epoch) in
        [("{\"version\":0,\"brokerEpoch\":7}", 7), ("{\"version\":0,\"brokerEpoch\":null}", -1), ("", -1)]
    {
        std::fs::write(dir.path().join(CLEAN_SHUTDOWN), text).unwrap();
        assert_eq!(take_clean_shutdown(dir.path()).unwrap(), Some(epoch), "{text}");
    }
    assert_eq!(take_clean_shutdown(dir.path()).unwrap(), None);
}

#[test]
fn checkpoints_survive_and_deleted_directories_go() {
    let dir = tempfile::tempdir().unwrap();
    format(dir.path(), &meta()).unwrap();
    for name in ["t-0", "t-1.0123456789abcdef0123456789abcdef-delete", "__cluster_metadata-0", "notes"] {
        std::fs::create_dir(dir.path().join(name)).unwrap();
    }
    let partition = TopicPartition::new("t", 0);
    let entry = CheckpointEntry {
        partition: partition.clone(),
        recovery_point: Offset(5),
        log_start: Offset(2),
        high_watermark: Offset(4),
    };
    let open = LogDir::open(dir.path()).unwrap();
    assert_eq!(open.partitions().unwrap().iter().map(|d| &d.partition).collect::<Vec<_>>(), [&partition]);
    assert!(!dir.path().join("t-1.0123456789abcdef0123456789abcdef-delete").exists());
    open.set_checkpoint(entry.clone());
    open.write_checkpoints().unwrap();
    drop(open);
    let open = LogDir::open(dir.path()).unwrap();
    assert_eq!(open.checkpoint(&partition), entry);
    let path = dir.path().join(RECOVERY_POINTS);
    std::fs::remove_file(&path).unwrap();
    open.set_checkpoint(entry);
    open.write_checkpoints().unwrap();
    assert!(!path.exists(), "what did not change is not written");
    open.forget(&partition);
    open.write_checkpoints().unwrap();
    assert!(path.exists());
    drop(open);
    assert_eq!(LogDir::open(dir.path()).unwrap().checkpoint(&partition).recovery_point, Offset::ZERO);
}

#[test]
fn checkpoint_files_that_could_not_be_written_are_written_the_next_time() {
    use corelog_ring::fault::{Op, inject};
    let (dir, partition) = (tempfile::tempdir().unwrap(), TopicPartition::new("t", 0));
    format(dir.path(), &meta()).unwrap();
    let open = LogDir::open(dir.path()).unwrap();
    inject(dir.path(), Op::Sync, libc::ENOSPC, 1);
    assert!(open.set_cleaned(&partition, Offset(9)).is_err());
    open.write_checkpoints().unwrap();
    drop(open);
    assert_eq!(LogDir::open(dir.path()).unwrap().cleaned(&partition), Some(Offset(9)));
}
