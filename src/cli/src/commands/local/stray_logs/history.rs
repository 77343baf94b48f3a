//! Remembers which records of a stray log were restored to which topic. They have new offsets there, and a user may have deleted
//! them since, so the topic cannot tell.

use super::about;
use crate::client::Cluster;
use crate::commands::ToolError;
use corelog_base::Offset;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Beside the segments. A line has a topic's name and id, and the start and end of offsets in the stray log.
const RESTORED_FILE: &str = "corelog-restored";

pub(super) struct History {
    path: PathBuf,
    cluster: Cluster,
    topic: String,
    /// The ends of the ranges that earlier runs restored, by their starts.
    earlier: BTreeMap<Offset, Offset>,
    unsaved: Vec<Range<Offset>>,
    /// Why this run's records are not all in the file. A stray log on a full disk must still be restorable.
    pub error: Option<String>,
}

impl History {
    pub fn read(stray: &Path, mut cluster: Cluster, topic: &str) -> Result<Self, ToolError> {
        let (path, mut earlier) = (stray.join(RESTORED_FILE), BTreeMap::new());
        if fs::exists(&path)
            && let Some(target) = cluster.topics()?.get(topic)
        {
            let (bytes, prefix) = (fs::read(&path).map_err(about(&path))?, format!("{topic} {} ", target.id));
            earlier.extend(String::from_utf8_lossy(&bytes).lines().filter_map(|line| {
                let (start, end) = line.strip_prefix(&prefix)?.split_once(' ')?;
                Some((Offset(start.parse().ok()?), Offset(end.parse().ok()?)))
            }));
        }
        Ok(Self { path, cluster, topic: topic.to_owned(), earlier, unsaved: Vec::new(), error: None })
    }

    /// Whether an earlier run has restored the record.
    pub fn contains(&self, offset: Offset) -> bool {
        self.earlier.range(..=offset).next_back().is_some_and(|(_, end)| offset < *end)
    }

    pub fn add(&mut self, offset: Offset) {
        match self.unsaved.last_mut() {
            Some(last) if last.end == offset => last.end = offset.plus(1),
            _ => self.unsaved.push(offset..offset.plus(1)),
        }
    }

    /// For when the topic has acknowledged all that was added.
    pub fn save(&mut self) {
        if !self.unsaved.is_empty() {
            self.error = self.append().err().map(|error| format!("{}: {error}", self.path.display()));
        }
    }

    fn append(&mut self) -> io::Result<()> {
        // The first record may have created the topic.
        let topics = self.cluster.topics_named(&[&self.topic]).map_err(|error| io::Error::other(error.to_string()))?;
        let id = topics.get(&self.topic).ok_or(io::ErrorKind::NotFound)?.id;
        // The line break comes first, because the last line may be torn.
        let lines = self.unsaved.iter().map(|it| format!("\n{} {id} {} {}", self.topic, it.start, it.end));
        let file = File::open(&self.path, OpenMode::Create)?;
        file.write_at(String::from_iter(lines).as_bytes(), file.len()?)?;
        file.sync_data()?;
        self.unsaved.clear();
        self.path.parent().map_or(Ok(()), fs::sync_dir)
    }
}
