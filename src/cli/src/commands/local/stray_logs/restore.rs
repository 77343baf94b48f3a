//! Produces the records of a stray log again. Their offsets may have been used since, so they cannot go back into the files.

use super::deletions::Deletions;
use super::history::History;
use super::{about, failed};
use crate::client::offsets::EARLIEST;
use crate::client::producer::{NewRecord, Producer, ProducerConfig};
use crate::client::{ClientError, Cluster, Options};
use crate::commands::records::console_producer::producer;
use crate::commands::{Streams, ToolError, connect};
use clap::Args;
use corelog_base::{Offset, ProducerId, TimestampMs};
use corelog_config::Config;
use corelog_config::meta_properties::{META_PROPERTIES, MetaProperties};
use corelog_log::format::files::read_partition_metadata;
use corelog_log::removal::comparison::{LogBatches, LogCursor};
use corelog_log::removal::stray::StrayLog;
use corelog_record::control::EndTxnMarker;
use corelog_record::{BatchView, Records};
use corelog_ring::fs;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, io};

const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// Why this node cannot tell which records were deleted since the stray log was set aside.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    NoReplica,
    OutOfSync,
    /// The cluster that is restored to does not show the partition.
    UnknownPartition,
}

impl fmt::Display for Doubt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::NoReplica => "This node has no replica of that partition",
            Self::OutOfSync => "This node's replica of that partition is not in sync",
            Self::UnknownPartition => "This node's replica of that partition may not be in sync",
        })
    }
}

#[derive(Debug, Args)]
pub struct Target {
    /// The topic to restore to. In another topic than their own, keys choose the records' partitions
    #[arg(long, requires = "restore")]
    topic: Option<String>,
    /// The brokers to restore to
    #[arg(long, value_name = "host:port,...", requires = "restore")]
    bootstrap_server: Option<String>,
    /// A file with producer properties, such as security.protocol
    #[arg(long, value_name = "FILE", requires = "restore")]
    command_config: Option<PathBuf>,
    /// Also restore records that were deleted or overwritten in the partition, or may have been
    #[arg(long, requires = "restore")]
    include_deleted: bool,
}

pub fn run(stray: &StrayLog, config: &Config, target: &Target, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let properties = target.command_config.as_deref().map(connect::load).transpose()?.unwrap_or_default();
    let options = Options::of(target.bootstrap_server.as_deref().unwrap_or_default(), "stray-logs", &properties)?;
    let (mut cluster, topic) = (Cluster::new(options.clone()), target.topic.as_deref().unwrap_or_default());
    let producer_config = ProducerConfig::of(&properties)?;
    let dirs = stray.path.parent().into_iter().chain(config.log_dirs.iter().map(PathBuf::as_path));
    let live = dirs.map(|dir| dir.join(stray.partition.to_string())).find(|path| fs::exists(path));
    let is_same_topic = |path: &&PathBuf| {
        stray.topic_id.is_none() || read_partition_metadata(path).is_ok_and(|id| id == stray.topic_id)
    };
    let replica = live.as_ref().filter(is_same_topic);
    let is_to_own_topic = topic == &*stray.partition.topic;
    let (mut doubt, mut log_start) = (replica.is_none().then_some(Doubt::NoReplica), Offset::ZERO);
    if let Some(replica) = replica.filter(|_| !target.include_deleted) {
        let meta = replica.with_file_name(META_PROPERTIES);
        let node = MetaProperties::parse(&fs::read(&meta).map_err(about(&meta))?).map_err(failed)?.node_id;
        match partition_state(&mut cluster, stray, node) {
            Ok(Some((is_in_sync, start))) => (doubt, log_start) = ((!is_in_sync).then_some(Doubt::OutOfSync), start),
            Err(error) if is_to_own_topic => return Err(error.into()),
            // The target may be another cluster.
            Ok(None) | Err(_) => doubt = Some(Doubt::UnknownPartition),
        }
    }
    if let Some(doubt) = doubt.filter(|it| *it != Doubt::UnknownPartition && is_to_own_topic && !target.include_deleted)
    {
        return Err(failed(format!(
            "{doubt}, so it cannot tell which records were deleted or overwritten since. Restore to another topic, or add \
             --include-deleted"
        )));
    }
    let deletions = replica
        .filter(|_| !target.include_deleted)
        .map(|path| Deletions::find(stray, path, log_start, config).map_err(about(path)));
    let (deletions, mut producer) = (deletions.transpose()?.unwrap_or_default(), producer(cluster, producer_config));
    let mut log = live.map(|path| LogCursor::open(&path).map_err(about(&path))).transpose()?;
    let unreadable = &about(&stray.path);
    let (outcomes, mut batches) =
        (outcomes(&stray.files).map_err(unreadable)?, LogBatches::open(&stray.files).map_err(unreadable)?);
    // The application may have another partitioner, and its tombstones would then miss the restored records.
    let partition = usize::try_from(stray.partition.partition).ok().filter(|_| is_to_own_topic);
    let mut history = History::read(&stray.files, Cluster::new(options), topic)?;
    let (mut restored, mut present, mut uncommitted, mut deleted, mut repeated) = (0, 0, 0, 0, 0);
    while let Some(batch) = batches.next_from(Offset::ZERO).map_err(unreadable)? {
        let header = batch
            .header
            .ok_or_else(|| failed("Message formats 0 and 1 cannot be restored; `corelog dump-log` prints them"))?;
        let (id, count) = (header.producer_id(), i64::from(header.count()));
        let outcome = outcomes.range((id, batch.offsets.start)..(id, Offset(i64::MAX))).next();
        if header.is_control() {
            continue;
        } else if log.as_mut().map_or(Ok(false), |log| log.contains(&batch)).map_err(failed)? {
            present += count;
        } else if header.is_transactional() && outcome.is_none_or(|(_, is_committed)| !is_committed) {
            uncommitted += count;
        } else {
            let is_wanted = |offset, key: Option<&[u8]>| {
                if history.contains(offset) {
                    repeated += 1;
                } else if deletions.contains(offset, key) {
                    deleted += 1;
                } else {
                    restored += 1;
                    history.add(offset);
                    return true;
                }
                false
            };
            send(&mut producer, (topic, partition), &batches.read(&batch).map_err(unreadable)?, is_wanted)?;
            if producer.buffered() > BUFFERED_BYTES_MAX {
                flush(&mut producer, &mut history)?;
            }
        }
    }
    flush(&mut producer, &mut history)?;
    writeln!(
        streams.document(),
        "Restored {restored} records to {topic}. Left out: {present} that {} has, and {uncommitted} without a commit marker. The \
         stray log stays until you drop it.",
        stray.partition
    )?;
    if repeated > 0 {
        writeln!(streams.document(), "Also left out: {repeated} that an earlier run restored to {topic}.")?;
    }
    if let Some(error) = history.error {
        writeln!(streams.document(), "Cannot record this restore, so another one would write duplicates: {error}")?;
    }
    if deleted > 0 {
        writeln!(
            streams.document(),
            "Also left out: {deleted} that were or may have been deleted or overwritten since. --include-deleted restores them."
        )?;
    }
    if let Some(doubt) = doubt {
        writeln!(streams.document(), "{doubt}, so it cannot tell which of them were deleted since.")?;
    }
    Ok(())
}

/// Whether the replica of `node` is in sync, and where the partition starts. `None` if the cluster does not have it.
fn partition_state(cluster: &mut Cluster, stray: &StrayLog, node: i32) -> Result<Option<(bool, Offset)>, ClientError> {
    let name = &stray.partition;
    let topics = cluster.topics()?;
    let topic = topics.get(&*name.topic).filter(|it| stray.topic_id.is_none_or(|id| id == it.id));
    let Some(partition) = topic.and_then(|it| it.partitions.iter().find(|it| it.index == name.partition)) else {
        return Ok(None);
    };
    if partition.leader.is_none() {
        return Ok(Some((false, Offset::ZERO)));
    }
    let start = cluster.offsets_at(&BTreeSet::from([name.clone()]), EARLIEST)?.into_values().next();
    Ok(Some((partition.isr.contains(&node), Offset(start.unwrap_or(0)))))
}

/// Whether each transaction was committed, by producer and the offset of its marker.
fn outcomes(dir: &Path) -> io::Result<BTreeMap<(ProducerId, Offset), bool>> {
    let (mut batches, mut outcomes) = (LogBatches::open(dir)?, BTreeMap::new());
    while let Some(batch) = batches.next_from(Offset::ZERO)? {
        let Some(header) = batch.header.filter(|header| header.is_control()) else { continue };
        let bytes = batches.read(&batch)?;
        let marker = BatchView::parse(&bytes).ok().and_then(|view| EndTxnMarker::of(&view.records().next()?.ok()?));
        outcomes.insert((header.producer_id(), batch.offsets.start), marker.is_some_and(|marker| marker.commit));
    }
    Ok(outcomes)
}

fn send(
    producer: &mut Producer,
    (topic, partition): (&str, Option<usize>),
    batch: &[u8],
    mut is_wanted: impl FnMut(Offset, Option<&[u8]>) -> bool,
) -> Result<(), ToolError> {
    let batch = BatchView::parse(batch).map_err(failed)?;
    let (header, body) = (batch.header(), batch.unpacked(DECOMPRESSED_BYTES_MAX).map_err(failed)?);
    for record in Records::new(&body, header.count()) {
        let record = record.map_err(failed)?;
        if !is_wanted(header.base_offset().plus(record.offset_delta.into()), record.key) {
            continue;
        }
        let headers =
            record.headers.iter().map(|(name, value)| (String::from_utf8_lossy(name).into(), value.map(Vec::from)));
        let copy = NewRecord {
            key: record.key.map(Vec::from),
            value: record.value.map(Vec::from),
            headers: headers.collect(),
        };
        let created = TimestampMs(header.base_timestamp().0.saturating_add(record.timestamp_delta));
        producer.send_to_partition(
            topic,
            partition,
            &copy,
            if header.is_log_append_time() { header.max_timestamp() } else { created },
        )?;
    }
    Ok(())
}

fn flush(producer: &mut Producer, history: &mut History) -> Result<(), ToolError> {
    producer.flush()?;
    drop(producer.written());
    producer.failures().pop().map_or(Ok(()), |failure| Err(failure.error))?;
    history.save();
    Ok(())
}
