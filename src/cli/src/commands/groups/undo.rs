//! Prints the offsets that a reset replaces, as a file for `--from-file`.

use super::offsets_csv;
use super::planner::Plan;
use crate::commands::Streams;
use std::io;

/// Call it before the reset, whose outcome may stay unknown. Scripts read the standard output, so this uses standard error.
pub fn print_previous(streams: &mut Streams<'_>, group: &str, current: &Plan, plan: &Plan) -> io::Result<()> {
    let replaced = Vec::from_iter(current.iter().filter(|(at, offset)| plan.contains_key(at) && **offset >= 0));
    if !replaced.is_empty() {
        writeln!(streams.err, "Previous offsets. To undo the reset, save these lines and reset with --from-file:")?;
    }
    replaced
        .into_iter()
        .try_for_each(|(at, offset)| writeln!(streams.err, "{}", offsets_csv::line(Some(group), at, *offset)))
}
