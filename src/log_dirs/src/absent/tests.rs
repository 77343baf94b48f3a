use super::*;
use corelog_base::Offset;
use corelog_config::meta_properties::MetaProperties;
use corelog_log::directories::dir::{LogDir, format};
use corelog_metadata::image::Provenance;
use corelog_metadata::loader::Loader;
use corelog_protocol::messages::{FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord};

const NODE: BrokerId = BrokerId(1);
const TOPIC: Uuid = Uuid([7; 16]);
const A: Uuid = Uuid([0xa; 16]);
const B: Uuid = Uuid([0xb; 16]);
const C: Uuid = Uuid([0xc; 16]);

/// A node that registered `dirs`, and a topic with a partition in each of `partitions`.
fn image(dirs: &[Uuid], partitions: &[Uuid]) -> MetadataImage {
    let mut records = vec![
        FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 }.into(),
        RegisterBrokerRecord { broker_id: NODE.0, log_dirs: dirs.to_vec(), ..Default::default() }.into(),
        TopicRecord { name: "t".into(), topic_id: TOPIC }.into(),
    ];
    for (index, directory) in partitions.iter().enumerate() {
        let record = PartitionRecord {
            partition_id: index as i32,
            topic_id: TOPIC,
            replicas: vec![NODE.0],
            isr: vec![NODE.0],
            leader: NODE.0,
            directories: vec![*directory],
            ..Default::default()
        };
        records.push(record.into());
    }
    let mut loader = Loader::default();
    loader.apply(&records, Provenance { offset: Offset(9), ..Provenance::default() }).unwrap();
    loader.image().clone()
}

/// Where a directory is in these tests.
fn at(id: Uuid) -> PathBuf {
    PathBuf::from(format!("/disks/{}", id.to_hex()))
}

/// What a start misses that finds the directories `formatted`, each at its path, and nothing usable at `others`.
fn absent(image: &MetadataImage, known: &mut KnownDirs, formatted: &[Uuid], others: &[Uuid]) -> AbsentDirs {
    let formatted: Vec<_> = formatted.iter().map(|id| (*id, at(*id))).collect();
    let others: Vec<_> = others.iter().map(|id| at(*id)).collect();
    AbsentDirs::of(image, NODE, known, FoundDirs { formatted: &formatted, others: &others }, |name| name.partition == 0)
}

#[test]
fn a_directory_that_the_metadata_knows_is_missed() {
    let may_be_at_b =
        |image, formatted: &[Uuid]| absent(&image, &mut KnownDirs::default(), formatted, &[B]).may_be_at(&at(B));
    assert!(!may_be_at_b(MetadataImage::default(), &[A]), "a new node misses nothing");
    assert!(!may_be_at_b(image(&[A], &[A, A]), &[A]));
    assert!(!may_be_at_b(image(&[A, C], &[A, C]), &[A, C]));
    assert!(may_be_at_b(image(&[A, B], &[A]), &[A]), "registered, though no partition is in it");
    assert!(may_be_at_b(image(&[A], &[A, B]), &[A]), "a start without it registered the others");
    // An old metadata.version names no directories: partitions are looked for by their names.
    assert!(!may_be_at_b(image(&[], &[Uuid::ZERO]), &[A]));
    assert!(may_be_at_b(image(&[], &[Uuid::ZERO, Uuid::ZERO]), &[A]));
}

#[test]
fn a_directory_that_was_there_before_is_missed_at_its_path_alone_and_by_every_start() {
    let mut known = KnownDirs::default();
    absent(&image(&[], &[]), &mut known, &[A, B], &[]);
    for _ in 0..2 {
        // A start without B registers A alone.
        let missed = absent(&image(&[A], &[A]), &mut known, &[A], &[B, C]);
        assert!(missed.may_be_at(&at(B)) && !missed.may_be_at(&at(C)));
        assert!(missed.describe(&at(B)).contains(&B.to_string()));
    }
    let back = absent(&image(&[A], &[A]), &mut known, &[A, B], &[C]);
    assert!(!back.may_be_at(&at(C)));
}

#[test]
fn a_directory_is_given_up_where_a_new_one_is_at_its_path() {
    let (new, both) = (Uuid([0xd; 16]), image(&[A, B, C], &[A, B, C]));
    let mut known = KnownDirs::default();
    absent(&both, &mut known, &[A, B, C], &[]);
    let found = [(A, at(A)), (new, at(B))];
    // C is away as well: that B was replaced is known nevertheless, and C is still waited for when it is named no more.
    AbsentDirs::of(&both, NODE, &mut known, FoundDirs { formatted: &found, others: &[at(C)] }, |_| true);
    assert_eq!((known.is_given_up(&B), known.is_given_up(&C)), (true, false));
    AbsentDirs::of(&both, NODE, &mut known, FoundDirs { formatted: &found, others: &[] }, |_| true);
    assert_eq!((known.is_given_up(&B), known.is_given_up(&C)), (true, false));
}

#[test]
fn where_paths_are_not_known_a_new_directory_replaces_the_others_once_none_is_awaited() {
    let (new, taken_over) = (Uuid([0xd; 16]), image(&[A, B, C], &[A, B, C]));
    let mut known = KnownDirs::default();
    let find = |known: &mut KnownDirs, formatted: &[Uuid], others: &[Uuid]| {
        absent(&taken_over, known, formatted, others);
        [B, C].map(|id| known.is_given_up(&id))
    };
    assert_eq!(find(&mut known, &[A, new], &[C]), [false, false], "it may replace either");
    assert_eq!(find(&mut known, &[A, new, C], &[]), [true, false]);
}

#[test]
fn what_is_known_survives() {
    let dir = tempfile::tempdir().unwrap();
    let mut known = KnownDirs::default();
    known.set(A, Standing::Used, Some(Path::new("/a path/with words")));
    known.set(B, Standing::GivenUp, None);
    known.set(C, Standing::New, Some(Path::new("/c")));
    known.write(dir.path()).unwrap();
    assert_eq!(KnownDirs::read(dir.path()), known);
    std::fs::write(dir.path().join(".corelog-log-dirs"), "x\n\nused /a\n").unwrap();
    assert_eq!(KnownDirs::read(dir.path()), KnownDirs::default());
}

/// Log directories with the ids and the partitions given.
fn dirs(below: &Path, of: &[(Uuid, &[i32])], offline: bool) -> LogDirs {
    let mut open = Vec::new();
    for (id, partitions) in of {
        let path = below.join(id.to_hex());
        if !path.exists() {
            let meta = MetaProperties { cluster_id: "c".into(), node_id: NODE.0, directory_id: Some(*id) };
            format(&path, &meta).unwrap();
        }
        for partition in *partitions {
            std::fs::create_dir_all(path.join(format!("t-{partition}"))).unwrap();
        }
        open.push(LogDir::open(&path).unwrap());
    }
    LogDirs::new(open, if offline { vec![below.join("offline")] } else { Vec::new() }).unwrap()
}

/// The partitions that are missing, and how many begin anew because B was given up.
fn find(image: &MetadataImage, of: &[(Uuid, &[i32])], offline: bool, is_given_up: bool) -> (Vec<i32>, usize) {
    let dir = tempfile::tempdir().unwrap();
    let mut known = KnownDirs::default();
    known.set(B, if is_given_up { Standing::GivenUp } else { Standing::Used }, None);
    let found = MissingPartitions::find(image, NODE, &dirs(dir.path(), of, offline), &known);
    let mut missing: Vec<i32> = found.missing.iter().map(|id| id.partition).collect();
    missing.sort_unstable();
    (missing, found.begun_anew.values().sum())
}

#[test]
fn partitions_begin_anew_only_where_their_directory_was_given_up() {
    let both = image(&[A, B], &[A, B, B]);
    assert_eq!(find(&both, &[(A, &[0]), (B, &[1, 2])], false, false), (vec![], 0));
    assert_eq!(find(&both, &[(A, &[0])], true, false), (vec![1, 2], 0), "unmounted");
    assert_eq!(find(&both, &[(A, &[0])], false, false), (vec![1, 2], 0), "no longer in log.dirs");
    assert_eq!(find(&both, &[(A, &[0]), (C, &[])], false, true), (vec![], 2), "replaced");
    assert_eq!(find(&image(&[A, B, C], &[A, B, C]), &[(A, &[0])], true, true), (vec![2], 1), "C is away");
    assert_eq!(find(&both, &[(A, &[0, 1, 2])], false, false), (vec![], 0), "they lie elsewhere than recorded");
}

#[test]
fn a_partition_that_a_crash_left_without_a_log_is_created_while_every_directory_is_here() {
    let one = image(&[A], &[A]);
    assert_eq!(find(&one, &[(A, &[])], false, false), (vec![], 0));
    assert_eq!(
        find(&one, &[(A, &[])], true, false),
        (vec![0], 0),
        "its move to another directory may not have been recorded"
    );
    assert_eq!(find(&image(&[], &[Uuid::ZERO]), &[(A, &[])], false, false), (vec![], 0));
}
