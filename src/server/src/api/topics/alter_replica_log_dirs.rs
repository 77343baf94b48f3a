//! AlterReplicaLogDirs (key 34, v1-2): moves partitions to other log directories of this node (KIP-113). The answer says
//! that the moves have begun; DescribeLogDirs shows how far they are.

use crate::api::RequestContext;
use crate::api::by_topic::merge_topics;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::api::rounds::CALLS_PER_ROUND;
use crate::router::{self, Item};
use crate::shard::Shard;
use crate::shard::log_dir_moves::is_cordoned;
use corelog_base::{ErrorCode, TopicIdPartition, TopicPartition};
use corelog_log::format::names;
use corelog_protocol::messages::alter_replica_log_dirs_request::AlterReplicaLogDirsRequest;
use corelog_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> Result<AlterReplicaLogDirsResponse, Close> {
    let image = ctx.shard.image();
    let (mut asked, mut items, mut slots) = (Vec::new(), Vec::new(), Vec::new());
    let (mut slot_by_id, mut pace) = (HashMap::new(), Pace::default());
    for dir in &request.dirs {
        pace.yield_if_due().await;
        let path = PathBuf::from(&*dir.path);
        let target = target(&ctx.shard, &path);
        for topic in &dir.topics {
            let known = image.topic_by_name(&topic.name);
            asked.extend(Some(topic).filter(|topic| !topic.partitions.is_empty()));
            for &partition in &topic.partitions {
                pace.yield_if_due_at_step(slots.len()).await;
                let id = known.map(|t| TopicIdPartition { topic_id: t.id, partition });
                let name = TopicPartition::new(&*topic.name, partition);
                if let Ok(at) = target
                    && !is_too_long(&topic.name, partition)
                    && ctx.shard.shared.log_dirs.of_partition(&name).is_none()
                {
                    ctx.shard.shared.log_dirs.prefer(name, at);
                }
                slots.push(match (target, id.filter(|id| image.partition(id).is_some())) {
                    _ if is_too_long(&topic.name, partition) => Err(ErrorCode::InvalidTopicException),
                    (Err(error), _) => Err(error),
                    (Ok(_), None) => Err(ErrorCode::UnknownTopicOrPartition),
                    (Ok(ask), Some(id)) => {
                        // Only a partition's last target counts: each earlier one would start a move and cancel it.
                        let slot = *slot_by_id.entry(id).or_insert(items.len());
                        match items.get_mut(slot) {
                            Some(earlier) => *earlier = Item { slot, id, ask },
                            None => items.push(Item { slot, id, ask }),
                        }
                        Ok(slot)
                    }
                });
            }
        }
    }
    let mut started = vec![None; items.len()];
    for round in items.chunks(CALLS_PER_ROUND) {
        pace.yield_if_due().await;
        router::ask_into(&ctx.shard, round.to_vec(), &mut started, move_here).await;
    }
    let mut codes = slots.into_iter().map(|slot| match slot {
        Ok(slot) => started[slot].unwrap_or(ErrorCode::ReplicaNotAvailable),
        Err(error) => error,
    });
    let results = asked.into_iter().map(|topic| {
        let result = |(&partition_index, code): (_, ErrorCode)| AlterReplicaLogDirPartitionResult {
            partition_index,
            error_code: code.code(),
        };
        (topic.name.clone(), topic.partitions.iter().zip(&mut codes).map(result).collect::<Vec<_>>())
    });
    let topic = |(topic_name, partitions)| AlterReplicaLogDirTopicResult { topic_name, partitions };
    let results = merge_topics(Pace::collect(results).await).into_iter().map(topic).collect();
    Ok(AlterReplicaLogDirsResponse { results, ..AlterReplicaLogDirsResponse::default() })
}

/// The number of the directory, 57 for one that is not configured, 56 for one that is offline, 39 for one that is
/// cordoned (KIP-1066).
fn target(shard: &Shard, path: &Path) -> Result<usize, ErrorCode> {
    let configured = shard.shared.config.log_dirs.iter().any(|dir| corelog_ring::fs::absolute(dir) == path);
    let found = shard.shared.log_dirs.number_of(path);
    let at = found.ok_or(if configured { ErrorCode::KafkaStorageError } else { ErrorCode::LogDirNotFound })?;
    let cordoned = shard.shared.log_dirs.dirs().get(at).is_some_and(|dir| is_cordoned(&shard.live(), dir.path()));
    if cordoned { Err(ErrorCode::InvalidReplicaAssignment) } else { Ok(at) }
}

/// The name of its `-future` directory would be longer than the file system takes (KAFKA-4893).
fn is_too_long(topic: &str, partition: i32) -> bool {
    const ID_HEX_DIGITS: usize = 32;
    let digits = partition.unsigned_abs().checked_ilog10().unwrap_or(0) as usize + 1 + usize::from(partition < 0);
    topic.len() + "-".len() + digits + ".".len() + ID_HEX_DIGITS + names::FUTURE.len() > 255
}

async fn move_here(shard: Rc<Shard>, items: Vec<Item<usize>>) -> Vec<(usize, ErrorCode)> {
    let moved = |item: Item<usize>| {
        (item.slot, shard.log_dir_mover.start(&shard, item.id, item.ask).err().unwrap_or(ErrorCode::None))
    };
    items.into_iter().map(moved).collect()
}
