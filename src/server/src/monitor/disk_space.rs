//! The log directories that are short of space, and what fills them.

use super::{HEALTH_TIMEOUT, Monitor, within};
use crate::shard::call_all;
use crate::shard::log_dir_moves::logs_in_dirs;
use corelog_base::local::join_all;
use corelog_cluster::health::disk_space::{Remedies, Shortage, TopicUsage};
use corelog_log::directories::dir::LogDir;
use corelog_ring::fs;
use corelog_ring::runtime::{self, Disk};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A log directory that is short of space.
pub struct DiskWarning {
    pub dir: PathBuf,
    pub shortage: Shortage,
    /// Names topics regardless of ACLs.
    pub advice: String,
}

impl Monitor<'_> {
    /// The most urgent first. Cheap however many partitions there are.
    pub async fn disk_shortages(self) -> Vec<(Shortage, PathBuf)> {
        let dirs =
            self.0.shared.log_dirs.dirs().iter().filter(|it| !it.health().has_failed() && !it.health().is_hung());
        let checks = dirs.map(|dir| Box::pin(async move { Some((self.shortage(dir).await?, dir.path().to_owned())) }));
        let mut shortages = Vec::from_iter(join_all(checks.collect()).await.into_iter().flatten());
        shortages.sort();
        shortages
    }

    async fn shortage(self, dir: &LogDir) -> Option<Shortage> {
        if dir.health().is_full() {
            return Some(Shortage::Full);
        }
        let path = dir.path().to_owned();
        let space = Disk::of(&path).awaited(true).run(move || fs::free_and_total_bytes(&path));
        let (free, total) = within(HEALTH_TIMEOUT, space).await?.ok()?;
        let full_in = self.0.shared.fill_rates.full_in(dir.path(), free);
        full_in.map(|full_in| Shortage::Filling { full_in }).or(Shortage::of_space(free, total))
    }

    /// [`Self::disk_shortages`] with advice, for which it visits every log.
    pub async fn disk_warnings(self) -> Vec<DiskWarning> {
        let shortages = self.disk_shortages().await;
        if shortages.is_empty() {
            return Vec::new();
        }
        let logs = within(HEALTH_TIMEOUT, call_all(self.0, |shard| async move { logs_in_dirs(&shard) })).await;
        let (image, config, broker) = (self.0.image(), self.0.shared.config.clone(), self.0.shared.identity.node_id);
        runtime::blocking_for_requests(move || {
            let remedies = Remedies { image: &image, config: &config, broker };
            let logs = Vec::from_iter(logs.unwrap_or_default().into_iter().flatten().flatten());
            Vec::from_iter(shortages.into_iter().map(|(shortage, dir)| {
                let mut topics = BTreeMap::<&str, TopicUsage>::new();
                for log in logs.iter().filter(|log| log.dir == dir) {
                    let usage = topics.entry(&*log.name.topic).or_default();
                    *usage = usage.plus(log.bytes);
                }
                DiskWarning { dir, shortage, advice: remedies.advice(topics.into_iter()) }
            }))
        })
        .await
    }
}
