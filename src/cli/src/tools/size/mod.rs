//! `corelog size`: the cluster that a workload needs, and how it was calculated (docs/deploy/SIZING.md).

mod arguments;
mod capacity;
mod cpu;
mod plan;
pub(crate) mod report;
#[cfg(test)]
mod tests;

pub use arguments::SizeArguments;

/// The report as text or JSON. Fails if no cluster can carry the workload.
pub fn run(arguments: &SizeArguments) -> Result<String, String> {
    let plan = plan::Plan::new(arguments, &capacity::measured())?;
    Ok(if arguments.output == "json" { report::json(&plan) } else { report::text(&plan) })
}
