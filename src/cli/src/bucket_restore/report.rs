//! What the operator is told.

use super::plan::Plan;
use corelog_base::TimestampMs;
use corelog_base::topic::SCHEMAS_TOPIC;
use corelog_base::topic::{REMOTE_LOG_METADATA_TOPIC, is_internal};
use corelog_config::{Config, Role};
use corelog_remote_storage::URL_KEY;

pub(super) fn describe(plan: &Plan, now: TimestampMs) -> String {
    let mut lines = vec![match &plan.source {
        Some((id, time)) => format!("Cluster {}, with its topics as of {}.", id.escape_debug(), time.utc()),
        None => "The bucket has no catalog, so it holds no configuration and no group offsets.".to_owned(),
    }];
    for (name, topic) in plan.topics.iter().filter(|(name, _)| !is_internal(name) && *name != REMOTE_LOG_METADATA_TOPIC)
    {
        if name == SCHEMAS_TOPIC && !topic.is_tiered() {
            lines.push(format!("{name}: {} record(s) from the catalog", plan.schemas.len()));
            continue;
        }
        if !topic.is_tiered() {
            lines.push(format!("{name}: empty, because it was not tiered"));
            continue;
        }
        let retention_ms = topic.configs.get("retention.ms").and_then(|text| text.trim().parse::<i64>().ok());
        let kept_from = retention_ms.filter(|ms| *ms >= 0).map_or(i64::MIN, |ms| now.0.saturating_sub(ms));
        for index in 0..topic.partitions {
            let Some(log) = topic.logs.get(&index) else {
                lines.push(format!("{name}-{index}: empty, because no segment is in the bucket"));
                continue;
            };
            let first_stored = log.missing_start.end;
            let mut line = match first_stored < log.end {
                true => format!("{name}-{index}: offsets {first_stored} to {}", log.end.plus(-1)),
                false => format!("{name}-{index}: empty at offset {}, because its records were deleted", log.end),
            };
            if !log.missing_start.is_empty() {
                let remedy = match log.awaits_first_segments() {
                    true => "put their objects back, and they are served",
                    false => "complete the bucket before you start the node, and restore again",
                };
                line += &format!(
                    "; offsets {} to {} are not in the bucket, and no deletion is recorded: unless retention took them, {remedy}",
                    log.missing_start.start,
                    log.missing_start.end.plus(-1)
                );
            }
            for hole in &log.holes {
                line += &format!("; offsets {} to {} are lost, and consumers skip them", hole.start, hole.end.plus(-1));
            }
            if log.segments_before_gap > 0 {
                line += &format!("; {} older segment(s) left out, because one is missing", log.segments_before_gap);
            }
            if let kept @ 1.. = log.segments_before_start {
                line += &format!("; {kept} segment(s) before its start stay in the bucket, for --catalog-before");
            }
            let expired = log.segments.iter().take_while(|segment| segment.max_timestamp.0 < kept_from).count();
            if expired > 0 {
                line += &format!(
                    "; {expired} segment(s) are past retention.ms, and are deleted once the recovery is accepted"
                );
            }
            if !log.open_transactions.is_empty() {
                line += &format!("; {} transaction(s) aborted whose outcome is unknown", log.open_transactions.len());
            }
            lines.push(line);
        }
    }
    for (group, offsets) in &plan.groups {
        let (count, lowered) = (offsets.len(), offsets.iter().filter(|offset| offset.is_lowered).count());
        lines.push(format!("group {group:?}: {count} offset(s), {lowered} lowered to the end of the partition"));
    }
    lines.extend(plan.notes.iter().cloned());
    lines.join("\n")
}

pub(super) fn next_steps(config: &Config, url: &str, cluster_id: &str) -> String {
    let mut text = format!("Restored node {} with the cluster id {cluster_id}.", config.node.node_id);
    if config.role != Role::Standalone {
        text += " Before you start any node, restore every other one and check that it prints this id.";
    }
    if config.remote_log.is_none() {
        text += &format!(" Start it with {URL_KEY}={url}.");
    }
    text
}
