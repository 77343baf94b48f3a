//! Reads remote segments back before their local records may go. That another broker has recorded an upload is not enough: it
//! may have another store or another key, and the object may have been removed since.

use super::metadata::{Metadata, on_first_core};
use super::scan::refresh;
use super::{on_owner, with_lineage};
use crate::shard::Shard;
use corelog_base::local::join_all;
use corelog_base::{Offset, TopicIdPartition};
use std::future::ready;
use std::rc::Rc;

const SEGMENTS_PER_JOB: usize = 16;

/// For a repair or a resuming leader. The log's verified end tells how far it got.
pub(in crate::shard) async fn verify_before(shard: &Rc<Shard>, id: TopicIdPartition, end: Offset) {
    let Some(logs) = shard.shared.remote_logs.get() else { return };
    let verify = on_first_core(shard, logs, async move |metadata| {
        while metadata.verify(id, Some(end)).await? {}
        Ok(())
    });
    _ = verify.await;
}

impl Metadata {
    /// The segments before `end`, or else those that local retention wants to go. True if there may be more.
    pub(super) async fn verify(&self, id: TopicIdPartition, end: Option<Offset>) -> Result<bool, String> {
        let Self { shard, logs } = self;
        let shared = logs.clone();
        let chosen = on_owner(shard, id, move |owner, partition| {
            if let Some(segments) = shared.index().segments(id) {
                partition.with_log(|log| refresh(log, segments));
            }
            let high_watermark = partition.high_watermark();
            let chosen = with_lineage(owner, &shared, id, |log, lineage| {
                let wanted = end.map(|end| log.verified_end()..end);
                let offsets = wanted.or_else(|| log.expired_unverified(high_watermark, owner.now()))?;
                let spans =
                    lineage.chain(offsets.start).take_while(|span| span.from < offsets.end).take(SEGMENTS_PER_JOB);
                Some((
                    log.generation(),
                    Vec::from_iter(spans.map(|span| (lineage.segments.locate(span.segment), span.end))),
                ))
            });
            ready(chosen.ok().flatten())
        });
        let Some((generation, segments)) = chosen.await.flatten() else { return Ok(false) };
        self.require_owner(self.check_interval()).await?;
        let results =
            join_all(segments.iter().map(|(segment, _)| logs.storage.verify_segment(segment.clone())).collect()).await;
        let verified = segments.iter().zip(&results).take_while(|(_, result)| result.is_ok()).last();
        if let Some(((_, end), _)) = verified {
            let end = *end;
            let note = on_owner(shard, id, move |_, partition| {
                partition.with_log(|log| (log.generation() == generation).then(|| log.set_verified_end(end)));
                ready(())
            });
            note.await;
        }
        results.into_iter().collect::<Result<(), _>>().map_err(|error| error.to_string())?;
        Ok(segments.len() == SEGMENTS_PER_JOB)
    }
}
