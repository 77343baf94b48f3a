//! What was removed from the logs, and what was kept instead.

use crate::admin::text::{Kind, Text};
use corelog_log::removal::removed_bytes;
use corelog_server::monitor::StraySummary;

pub fn write(strays: &StraySummary, out: &mut Text) {
    let help = "Bytes of segments and journal files that were deleted or cut off, by the reason.";
    let mut family = out.family("corelog_log_removed_bytes_total", Kind::Counter, help);
    for (reason, bytes) in removed_bytes() {
        family.sample(&[("reason", &reason)], bytes);
    }
    out.gauge("corelog_stray_log_bytes", "Bytes in stray logs.", strays.bytes);
    let help = "Stray logs with records that their partition lacks.";
    out.gauge("corelog_stray_logs_with_missing_records", help, strays.with_missing_records);
}
