//! The warning that no replica has some records. It lasts, also over restarts, until an operator accepts the log or the log starts
//! after them.

use super::WarningKind;
use crate::partition::Partition;
use crate::shard::Shard;
use corelog_base::Offset;
use corelog_ring::runtime;
use std::fmt::Display;
use std::rc::Rc;

/// `before` is the offset after the lost records, if that is known.
pub(in crate::shard) fn report_loss(
    shard: &Shard,
    partition: &Rc<Partition>,
    before: Option<Offset>,
    cause: impl Display,
) {
    let (name, before) = (&partition.name, before.unwrap_or(Offset(i64::MAX)));
    if shard.shared.log_warnings.set(WarningKind::RecordsLost, partition.id, name, &cause) {
        tracing::error!(topic = %name.topic, partition = %name, error = %cause, "the log has lost records, and there is no other replica to repair it from");
    }
    let partition = partition.clone();
    runtime::spawn(async move {
        let update = partition.update_gaps(|gaps| gaps.unaccepted_loss_before = gaps.unaccepted_loss_before.max(before));
        if let Err(error) = update.await {
            let name = &partition.name;
            tracing::warn!(topic = %name.topic, partition = %name, %error, "cannot record the loss; a restart may forget it");
        }
    })
    .detach();
}

/// For a log that was just opened, or has copied a gap.
pub(in crate::shard) fn report_earlier_loss(shard: &Shard, partition: &Partition) {
    const CAUSE: &str = "records were found missing earlier; `corelog replica --accept` ends this warning";
    if partition.with_log(|log| log.gaps().unaccepted_loss_before > log.start_offset()) {
        shard.shared.log_warnings.set(WarningKind::RecordsLost, partition.id, &partition.name, CAUSE);
    }
}

pub(in crate::shard) fn forget_expired_loss(shard: &Shard, partition: &Partition) {
    let has_expired = partition.with_log(|log| {
        (Offset(1)..=log.start_offset()).contains(&log.gaps().unaccepted_loss_before) && log.has_no_job()
    });
    if has_expired {
        shard.shared.log_warnings.clear(WarningKind::RecordsLost, &partition.id);
    }
}
