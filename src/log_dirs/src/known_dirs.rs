//! The log directories that this node has used, noted beside its metadata log. The metadata knows them by their ids alone; their
//! paths tell a mount point from a new directory, and which directory a new one replaces.

use corelog_base::Uuid;
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// One line a directory: id, standing, path. Apache Kafka passes the file over.
pub const KNOWN_DIRS: &str = ".corelog-log-dirs";

/// What became of a log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// In use, or missed: its records may come back.
    Used,
    /// An operator formatted it while others were missed, and it is not known yet which of them it replaces.
    New,
    /// Another one took its place: its partitions began anew.
    GivenUp,
}

impl Standing {
    const ALL: [(Self, &'static str); 3] = [(Self::Used, "used"), (Self::New, "new"), (Self::GivenUp, "given-up")];
}

/// A log directory that was used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDir {
    /// What became of it.
    pub standing: Standing,
    /// Where it was last, absolute. `None` where only the metadata tells of it.
    pub path: Option<PathBuf>,
}

/// All of them, by `directory.id`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownDirs(BTreeMap<Uuid, KnownDir>);

impl KnownDirs {
    /// Reads the file beside the metadata log; without one nothing is known. Blocking.
    pub fn read(metadata_log_dir: &Path) -> Self {
        let text = fs::read(&metadata_log_dir.join(KNOWN_DIRS)).unwrap_or_default();
        let line = |line: &str| {
            let mut words = line.splitn(3, ' ');
            let id = Uuid::parse(words.next()?)?;
            let word = words.next()?;
            let (standing, _) = Standing::ALL.into_iter().find(|(_, name)| *name == word)?;
            let path = words.next().filter(|path| !path.is_empty()).map(PathBuf::from);
            Some((id, KnownDir { standing, path }))
        };
        Self(String::from_utf8_lossy(&text).lines().filter_map(line).collect())
    }

    /// Replaces the file. Blocking.
    pub fn write(&self, metadata_log_dir: &Path) -> io::Result<()> {
        let line = |(id, dir): (&Uuid, &KnownDir)| {
            let name =
                Standing::ALL.into_iter().find(|(standing, _)| *standing == dir.standing).map_or("", |(_, name)| name);
            let path = dir.path.as_deref().unwrap_or(Path::new(""));
            format!("{id} {name} {}\n", path.display())
        };
        let text: String = self.0.iter().map(line).collect();
        fs::write_atomic(&metadata_log_dir.join(KNOWN_DIRS), text.as_bytes())
    }

    /// A directory.
    pub fn get(&self, id: &Uuid) -> Option<&KnownDir> {
        self.0.get(id)
    }

    /// Notes what became of a directory; without a path it is where it was.
    pub fn set(&mut self, id: Uuid, standing: Standing, path: Option<&Path>) {
        let known = self.0.entry(id).or_insert(KnownDir { standing, path: None });
        known.standing = standing;
        if let Some(path) = path {
            known.path = Some(fs::absolute(path));
        }
    }

    /// True for a directory whose partitions began anew.
    pub fn is_given_up(&self, id: &Uuid) -> bool {
        self.0.get(id).is_some_and(|dir| dir.standing == Standing::GivenUp)
    }

    /// The directory in use, or missed, that was last at a path.
    pub fn at(&self, path: &Path) -> Option<&Uuid> {
        let path = fs::absolute(path);
        self.awaited().find(|(_, dir)| dir.path.as_ref() == Some(&path)).map(|(id, _)| id)
    }

    /// True while nothing is known.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The directories whose records may come back, if they are not here.
    pub fn awaited(&self) -> impl Iterator<Item = (&Uuid, &KnownDir)> {
        self.0.iter().filter(|(_, dir)| dir.standing != Standing::GivenUp)
    }
}
