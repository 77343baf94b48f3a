//! The records of one partition by offset, and one whole record, key or value.

use super::{Caller, Content, Head, Result};
use crate::admin::console::JSON;
use crate::admin::console::partitions::{EARLIEST, LATEST};
use crate::admin::console::records::{
    Columns, Page, Part, RECORDS_PER_PAGE, Reader, Schemas, describe_whole, whole_part,
};
use serde_json::{Value, json};

/// One page: from `offset` or `time`, or the offsets `before` one, or the newest.
pub(super) async fn list(caller: &Caller<'_>, head: &Head) -> Result<Value> {
    let (name, partition): (String, i32) = (head.required("name")?, head.required("partition")?);
    let topic = Reader::topic(caller, &name)?;
    let reader = Reader::new(caller, &topic, partition)?;
    let start = reader.offset_at(EARLIEST).await?.max(0);
    let end = reader.offset_at(LATEST).await?.max(start);
    let range = match (head.optional::<i64>("offset")?, head.optional::<i64>("time")?) {
        (Some(offset), _) => offset.clamp(start, end)..end,
        (None, Some(time)) => match reader.offset_at(time.max(0)).await? {
            ..0 => end..end,
            offset => offset.clamp(start, end)..end,
        },
        (None, None) => {
            let before = head.optional("before")?.unwrap_or(end).clamp(start, end);
            (before - RECORDS_PER_PAGE as i64).max(start)..before
        }
    };
    let (from, columns, schemas) = (range.start, columns(head)?, Schemas::of_topic(caller, &name).await);
    let page =
        reader.fill(Page::new(range, RECORDS_PER_PAGE), schemas.as_ref().unwrap_or(&Schemas::None), &columns).await?;
    let [start, end, from, next] = [start, end, from, page.remaining.start].map(|offset| offset.to_string());
    let mut view = json!({ "start": start, "end": end, "from": from, "next": next, "columns": columns.titles() });
    view["records"] = page.records.into_iter().map(|(_, record)| record).collect();
    view["warnings"] = schemas.err().map(|error| error.message).into_iter().collect();
    Ok(view)
}

/// The whole value of one record, or its key: as it is stored, or `decoded`.
pub(super) async fn download(caller: &Caller<'_>, head: &Head) -> Result<Content> {
    let (name, partition): (String, i32) = (head.required("name")?, head.required("partition")?);
    let topic = Reader::topic(caller, &name)?;
    let (reader, offset) = (Reader::new(caller, &topic, partition)?, head.required("offset")?);
    let part = if head.optional("key")?.unwrap_or(false) { Part::Key } else { Part::Value };
    let schemas = match head.optional("decoded")?.unwrap_or(false) {
        true => Schemas::of_topic(caller, &name).await?,
        false => Schemas::None,
    };
    let bytes = reader.with_record(offset, move |_, record| Ok(whole_part(record, part, &schemas))).await?;
    Ok(Content::Bytes("application/octet-stream", caller.console.memory.hold(bytes)?))
}

/// One record of a list with nothing cut off, for saving it.
pub(super) async fn whole(caller: &Caller<'_>, head: &Head) -> Result<Content> {
    let topic = Reader::topic(caller, &head.required::<String>("name")?)?;
    let (reader, offset) = (Reader::new(caller, &topic, head.required("partition")?)?, head.required("offset")?);
    let (columns, schemas) = (columns(head)?, Schemas::of_topic(caller, &topic.name).await?);
    let share = caller.console.memory.0.clone();
    let view = reader.with_record(offset, move |header, it| describe_whole(header, it, &schemas, &columns, &share));
    Ok(Content::Bytes(JSON, caller.console.memory.hold(view.await?)?))
}

pub(super) fn columns(head: &Head) -> Result<Columns> {
    Columns::parse(&head.optional::<String>("columns")?.unwrap_or_default())
}
