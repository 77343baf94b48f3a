//! DescribeLogDirs (key 35, v0-5): the partitions and space of each log directory (KIP-113, KIP-827).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::local_services::node_report;
use crate::shard::log_dir_moves::{is_cordoned, logs_in_dirs};
use crate::shard::{LogInDir, Shard, ShardIndex, remote, usage};
use bytes::Bytes;
use corelog_base::ErrorCode;
use corelog_base::local::join_all;
use corelog_cluster::peer::before;
use corelog_cluster::usage::{UsageQuery, UsageReport, UsageRow};
use corelog_log::directories::dir::LogDir;
use corelog_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use corelog_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic, HeldLog,
};
use corelog_ring::{clock, fs, runtime};
use corelog_security::acl::{Operation, ResourceType};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// metadata.version 4.3-IV0.
const CORDONS_VERSION: i16 = 30;

/// Which partitions are asked for; `None` is all.
type Wanted = Option<HashMap<String, HashSet<i32>>>;

const LOGS_ON_CORE_MAX: usize = 2_000;
const UNKNOWN_SPACE: (i64, i64) = (-1, -1);
const SPACE_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: DescribeLogDirsRequest) -> Result<DescribeLogDirsResponse, Close> {
    let shard = &ctx.shard;
    let wants_logs = request.topics.as_ref().is_none_or(|topics| !topics.is_empty());
    let by_core = if wants_logs { logs_by_core(shard).await } else { Vec::new() };
    let dirs = &shard.shared.log_dirs;
    // Where the metadata cannot say it, nobody is told (`isCordonedLogDirsSupported`).
    let knows_cordons = shard.image().metadata_version() >= CORDONS_VERSION;
    let mut results = Vec::new();
    for path in &shard.shared.config.log_dirs {
        let described = match dirs.dirs().iter().find(|dir| dir.path() == path && !dir.health().has_failed()) {
            Some(dir) => space_of(dir).await.map(|space| DescribeLogDirsResult {
                is_cordoned: knows_cordons && is_cordoned(&shard.live(), path),
                log_dir: shown(path),
                total_bytes: space.0,
                usable_bytes: space.1,
                ..DescribeLogDirsResult::default()
            }),
            None => Err(io::Error::other("the log directory is offline")),
        };
        results.push(described.unwrap_or_else(|_| DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError.code(),
            log_dir: shown(path),
            total_bytes: -1,
            usable_bytes: -1,
            ..DescribeLogDirsResult::default()
        }));
    }
    let held_logs = if request.include_held_logs { remote::held_logs(shard, true).await } else { Vec::new() };
    let node_report = if request.include_node_report { node_report(shard).await } else { Bytes::new() };
    let usage = if request.usage.kinds == 0 {
        UsageReport::default()
    } else {
        usage_report(ctx, request.usage.clone()).await?
    };
    let paths = shard.shared.config.log_dirs.clone();
    let is_large = by_core.iter().map(Vec::len).sum::<usize>()
        + request.topics.iter().flatten().map(|it| 1 + it.partitions.len()).sum::<usize>()
        > LOGS_ON_CORE_MAX;
    // Visits every log once for each directory.
    let list_logs = move || {
        let (wanted, logs) = (wanted(&request), Vec::from_iter(by_core.into_iter().flatten()));
        for (result, path) in results.iter_mut().zip(&paths).filter(|(result, _)| result.error_code == 0) {
            result.topics = topics_in(path, &logs, &wanted);
        }
        let held_logs = held_logs.iter().map(describe_held).collect();
        DescribeLogDirsResponse { results, held_logs, node_report, usage, ..DescribeLogDirsResponse::default() }
    };
    Ok(if is_large { runtime::blocking_for_requests(list_logs).await } else { list_logs() })
}

async fn usage_report(ctx: &RequestContext, query: UsageQuery) -> Result<UsageReport, Close> {
    let (requester, image) = (ctx.acl_requester().filter(|_| ctx.has_authorizer()), ctx.shard.image());
    let is_visible = move |topic: &str| {
        requester
            .as_ref()
            .is_none_or(|it| it.authorizer(image.acls()).allows(Operation::Describe, ResourceType::Topic, topic))
    };
    let report = usage::report(&ctx.shard, query, is_visible).await.map_err(|_| Close::Stopping)?;
    ctx.charge_memory(report.rows.len() * 2 * size_of::<UsageRow>()).await?;
    Ok(report)
}

async fn logs_by_core(shard: &Rc<Shard>) -> Vec<Vec<LogInDir>> {
    let _held = shard.placement.locations.hold().await;
    let cores = (0..shard.shard_count()).map(ShardIndex);
    let asked = cores.map(|core| shard.call(core, |owner| async move { logs_in_dirs(&owner) }));
    join_all(asked.collect()).await.into_iter().flatten().collect()
}

fn describe_held(log: &remote::HeldLog) -> HeldLog {
    HeldLog {
        topic: (*log.name.topic).into(),
        partition: log.name.partition,
        bytes: log.bytes.cast_signed(),
        expired_bytes: log.expired_bytes.cast_signed(),
        next_log_start_offset: log.next_start.0,
        is_incomplete: log.is_incomplete,
        unserved: log.unserved.as_deref().unwrap_or_default().into(),
    }
}

fn wanted(request: &DescribeLogDirsRequest) -> Wanted {
    let mut wanted: Wanted = request.topics.as_ref().map(|_| HashMap::new());
    for topic in request.topics.iter().flatten() {
        let of_topic = wanted.get_or_insert_default().entry(topic.topic.to_string()).or_default();
        of_topic.extend(&topic.partitions);
    }
    wanted
}

/// Bytes in all and usable ones. A directory that has gone away, or is unreadable, is an error.
/// Those of a disk that does not respond are unknown.
async fn space_of(dir: &LogDir) -> io::Result<(i64, i64)> {
    if dir.health().is_hung() {
        return Ok(UNKNOWN_SPACE);
    }
    let path: PathBuf = dir.path().to_owned();
    let job = runtime::Disk::of(&path).awaited(true).run(move || fs::free_and_total_bytes(&path));
    let Some((free, total)) = before(clock::mono().plus(SPACE_TIMEOUT), job).await.transpose()? else {
        return Ok(UNKNOWN_SPACE);
    };
    Ok((i64::try_from(total).unwrap_or(i64::MAX), i64::try_from(free).unwrap_or(i64::MAX)))
}

fn shown(path: &Path) -> corelog_protocol::Str {
    fs::absolute(path).display().to_string().into()
}

fn topics_in(path: &Path, logs: &[LogInDir], wanted: &Wanted) -> Vec<DescribeLogDirsTopic> {
    let is_wanted = |log: &&LogInDir| match wanted {
        None => true,
        Some(wanted) => wanted.get(&*log.name.topic).is_some_and(|p| p.contains(&log.name.partition)),
    };
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in logs.iter().filter(|log| log.dir == path).filter(is_wanted) {
        topics.entry(&log.name.topic).or_default().push(DescribeLogDirsPartition {
            partition_index: log.name.partition,
            partition_size: i64::try_from(log.bytes).unwrap_or(i64::MAX),
            offset_lag: log.offset_lag,
            is_future_key: log.is_future,
        });
    }
    let topic = |(name, mut partitions): (&str, Vec<DescribeLogDirsPartition>)| {
        partitions.sort_by_key(|p| p.partition_index);
        DescribeLogDirsTopic { name: name.into(), partitions }
    };
    topics.into_iter().map(topic).collect()
}
