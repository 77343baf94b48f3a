//! Use and limit of the memory for client state, by kind.

use crate::admin::text::{Kind, Text};
use corelog_base::state_budget::{Budget, StateBudget, StateKind};

/// All kinds.
pub fn write(budget: &StateBudget, out: &mut Text) {
    let mut family = |name, kind, help, value: fn(&Budget) -> u64| {
        let mut family = out.family(name, kind, help);
        for state in StateKind::ALL {
            family.sample(&[("kind", &state.name())], value(budget.of(state)));
        }
    };
    let help = "Estimated memory of the state that clients created.";
    family("corelog_state_used_bytes", Kind::Gauge, help, |it| it.used() as u64);
    let help = "The part of corelog.state.max.bytes that this kind of state can use beside the other kinds.";
    family("corelog_state_limit_bytes", Kind::Gauge, help, |it| it.limit() as u64);
    let help = "Times that new state was refused for lack of memory.";
    family("corelog_state_refusals_total", Kind::Counter, help, Budget::refusals);
}
