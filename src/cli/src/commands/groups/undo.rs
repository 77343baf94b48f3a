//! Prints the offsets that a reset replaces, as a file for `--from-file`.

use super::offsets_csv;
use super::planner::Plan;
use crate::commands::Streams;
use std::io;

/// Call it before the reset, whose outcome may stay unknown. Scripts read the standard output, so this uses standard error.
pub fn print_previous(streams: &mut Streams<'_>, group: &str, current: &Plan, plan: &Plan) -> io::Result<()> {
    let previous = |at| current.get(at).copied().filter(|offset| *offset >= 0);
    if plan.keys().all(|at| previous(at).is_none()) {
        return Ok(());
    }
    writeln!(streams.err, "# Previous offsets. To undo the reset: save these lines and reset with --from-file.")?;
    plan.keys().try_for_each(|at| match previous(at) {
        Some(offset) => writeln!(streams.err, "{}", offsets_csv::line(Some(group), at, offset)),
        None => writeln!(
            streams.err,
            "# {at} had no offset. Undo it with --delete-offsets --topic {}:{}",
            at.topic, at.partition
        ),
    })
}
