//! Resetting a group's offsets. The page sends the preview back, so that exactly the offsets it showed are committed.

use super::form::Form;
use super::groups::{Group, explain, read_offsets};
use super::{Caller, Error, Head, Result, exact};
use crate::admin::console::partitions::{EARLIEST, LATEST, offsets_at};
use corelog_base::TopicPartition;
use corelog_metadata::image::TopicImage;
use corelog_protocol::ApiKey;
use corelog_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use corelog_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelog_security::acl::Operation;
use corelog_server::local::PreviousOffsets;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Their offsets must fit the body of one request.
const PARTITIONS_MAX: usize = 2000;

/// A topic's new offsets, by partition.
type TopicOffsets = (Arc<TopicImage>, Vec<(i32, i64)>);

#[derive(Clone, Copy)]
enum Target {
    Earliest,
    Latest,
    Time(i64),
    Offset(i64),
    Shift(i64),
}

impl Target {
    fn of(head: &Head) -> Result<Self> {
        Ok(match head.required::<String>("to")?.as_str() {
            "earliest" => Self::Earliest,
            "latest" => Self::Latest,
            "time" => Self::Time(head.required::<i64>("value")?.max(0)),
            "offset" => Self::Offset(head.required("value")?),
            "shift" => Self::Shift(head.required("value")?),
            _ => return Err(Error::invalid("The value of \"to\" is not valid.")),
        })
    }

    /// `None` where there is no offset to shift. `at_time` is the first offset from the target's time on, if any.
    fn offset(self, (start, end): (i64, i64), current: Option<i64>, at_time: Option<i64>) -> Option<i64> {
        let wanted = match self {
            Self::Earliest => start,
            Self::Latest => end,
            Self::Time(_) => at_time.filter(|offset| *offset >= 0).unwrap_or(end),
            Self::Offset(offset) => offset,
            Self::Shift(distance) => current?.saturating_add(distance),
        };
        Some(wanted.min(end).max(start))
    }
}

/// For the partitions in which the group has offsets, or for all of a `topic`, or for one `partition` of it.
pub(super) async fn preview(caller: &Caller<'_>, head: &Head) -> Result<Value> {
    let (target, mut group) = (Target::of(head)?, Group::find(caller, &head.required::<String>("name")?).await?);
    read_offsets(caller, std::slice::from_mut(&mut group), None).await?;
    let committed = || group.offsets.iter().flatten().filter(|it| it.progress.offset().is_some());
    let current =
        BTreeMap::from_iter(committed().filter_map(|it| Some(((it.topic.id, it.partition), it.progress.offset()?))));
    let mut scope = BTreeMap::<Arc<str>, (Arc<TopicImage>, Vec<i32>)>::new();
    match (head.optional::<String>("topic")?, head.optional("partition")?) {
        (None, Some(_)) => return Err(Error::invalid("A partition belongs to a topic. Name the topic too.")),
        (None, None) => committed().for_each(|it| {
            scope.entry(it.topic.name.clone()).or_insert_with(|| (it.topic.clone(), Vec::new())).1.push(it.partition);
        }),
        (Some(name), only) => {
            let topic = caller.topic(ApiKey::ListOffsets, Operation::Describe, &name)?;
            let partitions = only.map_or_else(|| topic.partitions.keys().copied().collect(), |only| vec![only]);
            scope.insert(topic.name.clone(), (topic, partitions));
        }
    }
    if scope.values().map(|(_, partitions)| partitions.len()).sum::<usize>() > PARTITIONS_MAX {
        let advice = "Choose a topic, or use corelog consumer-groups --reset-offsets.";
        return Err(Error::invalid(format!("A reset here covers at most {PARTITIONS_MAX} partitions. {advice}")));
    }
    let mut rows = Vec::new();
    for (topic, partitions) in scope.values() {
        let at = |timestamp| offsets_at(caller, topic, partitions.iter().copied(), timestamp);
        let at_time = if let Target::Time(ms) = target { at(ms).await.all()? } else { BTreeMap::new() };
        let (starts, ends) = (at(EARLIEST).await.all()?, at(LATEST).await.all()?);
        rows.extend(starts.iter().filter_map(|(partition, start)| {
            let (end, current) = (*ends.get(partition)?, current.get(&(topic.id, *partition)).copied());
            let offset = target.offset((*start, end), current, at_time.get(partition).copied())?;
            Some(json!({
                "topic": *topic.name,
                "partition": partition,
                "current": exact(current),
                "offset": offset.to_string(),
                "lag": end.saturating_sub(offset).to_string(),
            }))
        }));
    }
    Ok(json!({ "state": *group.listed.group_state, "offsets": rows }))
}

/// The field `offsets` has the offsets, as strings, by topic and partition.
pub(super) async fn apply(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let (mut group, mut topics) = (Group::find(caller, &form.get::<String>("name")?).await?, Vec::new());
    for (name, offsets) in form.json::<BTreeMap<String, BTreeMap<i32, String>>>("offsets")? {
        let parse = |(partition, offset): (i32, String)| Some((partition, offset.parse().ok().filter(|it| *it >= 0)?));
        let offsets = offsets.into_iter().map(parse).collect::<Option<_>>();
        let topic = caller.topic(ApiKey::OffsetCommit, Operation::Read, &name)?;
        topics.push((topic, offsets.ok_or(Error::invalid("An offset must be a number from 0 on."))?));
    }
    read_offsets(caller, std::slice::from_mut(&mut group), None).await?;
    let code = match group.is_share_group() {
        true => alter_share_offsets(caller, &group, &topics).await?,
        false => commit(caller, &group, &topics).await?,
    };
    Error::check("reset the group's offsets", code, explain(code))
}

fn previous_offsets(group: &Group) -> PreviousOffsets {
    let offsets = group.offsets.iter().flatten();
    offsets
        .filter_map(|it| Some((TopicPartition::new(it.topic.name.clone(), it.partition), it.progress.offset()?)))
        .collect()
}

/// Returns the first error code.
async fn commit(caller: &Caller<'_>, group: &Group, topics: &[TopicOffsets]) -> Result<i16> {
    let partition = |&(partition_index, committed_offset): &(i32, i64)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    };
    let topics = topics.iter().map(|(topic, offsets)| OffsetCommitRequestTopic {
        name: (*topic.name).into(),
        topic_id: topic.id,
        partitions: offsets.iter().map(partition).collect(),
    });
    let request =
        OffsetCommitRequest { group_id: group.listed.group_id.clone(), topics: topics.collect(), ..Default::default() };
    let response = caller.replace_offsets(group.coordinator, &request, previous_offsets(group)).await?;
    Ok(response
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| it.error_code)
        .find(|code| *code != 0)
        .unwrap_or(0))
}

/// Returns the first error code.
async fn alter_share_offsets(caller: &Caller<'_>, group: &Group, topics: &[TopicOffsets]) -> Result<i16> {
    let partition = |&(partition_index, start_offset): &(i32, i64)| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset,
    };
    let topics = topics.iter().map(|(topic, offsets)| AlterShareGroupOffsetsRequestTopic {
        topic_name: (*topic.name).into(),
        partitions: offsets.iter().map(partition).collect(),
    });
    let request = AlterShareGroupOffsetsRequest { group_id: group.listed.group_id.clone(), topics: topics.collect() };
    let response = caller.replace_offsets(group.coordinator, &request, previous_offsets(group)).await?;
    let codes = response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
    Ok([response.error_code].into_iter().chain(codes).find(|code| *code != 0).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_offsets_stay_inside_the_partition() {
        let targets =
            [Target::Offset(3), Target::Shift(-2), Target::Shift(i64::MAX), Target::Time(1), Target::Earliest];
        assert_eq!(targets.map(|it| it.offset((10, 20), Some(15), Some(-1))), [10, 13, 20, 20, 10].map(Some));
        assert_eq!(Target::Shift(1).offset((10, 20), None, None), None);
    }
}
