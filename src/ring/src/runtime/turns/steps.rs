//! Names for the work inside a task, such as a connection's requests or a mailbox's jobs.
//!
//! A step is charged the ticks of the coarse clock that fall into it. So most steps record nothing, and many short ones
//! still add up.

use crate::reactor::Core;
use crate::runtime::activity::coarse_nanos;
use corelog_base::logging::stable_path;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::time::Duration;

thread_local! {
    /// The innermost step, and the coarse time since which it runs.
    static CURRENT: Cell<(Option<&'static str>, u64)> = const { Cell::new((None, 0)) };
}

/// Runs `work`. A stall in it is reported under `name` instead of the task's.
#[inline]
pub fn step<T>(name: &'static str, work: impl FnOnce() -> T) -> T {
    let outer = switch_to(Some(name), coarse_nanos());
    let outcome = work();
    switch_to(outer, coarse_nanos());
    outcome
}

/// Makes each poll of `future` a [`step`].
pub fn named<F: Future>(name: &'static str, future: F) -> impl Future<Output = F::Output> {
    let mut future = Box::pin(future);
    poll_fn(move |cx| step(name, || future.as_mut().poll(cx)))
}

/// The name for a job of type `F` that goes to another core: that of the running step, or else the job's own path.
#[inline]
pub fn job_name<F>() -> &'static str {
    CURRENT.get().0.unwrap_or_else(std::any::type_name::<F>)
}

fn switch_to(next: Option<&'static str>, now_ns: u64) -> Option<&'static str> {
    let (previous, since_ns) = CURRENT.replace((next, now_ns));
    if let Some(name) = previous.filter(|_| now_ns > since_ns) {
        Core::try_with(|core| core.turns.steps.charge(name, Duration::from_nanos(now_ns - since_ns)));
    }
    previous
}

/// The time of the current turn's steps, by name.
#[derive(Default)]
pub(super) struct StepTimes(RefCell<Vec<(&'static str, Duration)>>);

impl StepTimes {
    #[cold]
    pub(super) fn charge(&self, name: &'static str, time: Duration) {
        let mut times = self.0.borrow_mut();
        match times.iter_mut().find(|(known, _)| *known == name) {
            Some((_, total)) => *total += time,
            None => times.push((name, time)),
        }
    }

    /// Ends the turn.
    #[inline]
    pub(super) fn take_longest(&self) -> Option<(&'static str, Duration)> {
        self.0.borrow_mut().drain(..).max_by_key(|(_, time)| *time)
    }
}

/// `corelog_server::shard::calls::<impl Shard>::serve_mailbox::{{closure}}` to `shard::calls::serve_mailbox`.
pub fn task_name(path: &str) -> String {
    // A trait's method is `<Type as Trait>::method`.
    let path = path.strip_prefix('<').map_or_else(|| path.to_owned(), |rest| rest.replacen(" as ", "<", 1));
    let mut name = String::new();
    let mut depth = 0;
    for c in stable_path(&path).chars() {
        match c {
            '<' => depth += 1,
            '>' => depth -= 1,
            _ if depth == 0 => name.push(c),
            _ => {}
        }
    }
    let name = name.replace("::{{closure}}", "").replace("::::", "::");
    name.strip_prefix("corelog::").unwrap_or(&name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_called_by_its_path_without_the_noise() {
        for (path, name) in [
            (
                "corelog_server::shard::flush::<impl corelog_server::shard::Shard>::flush_dirty::{{closure}}",
                "shard::flush::flush_dirty",
            ),
            ("corelog_server::network::listener::begin::{{closure}}", "network::listener::begin"),
            ("corelog_coordinator::shell::Coordinator<M<A>>::run::{{closure}}", "coordinator::shell::Coordinator::run"),
            (
                "<corelog_coordinator::Groups as corelog_coordinator::Machine>::on_timer",
                "coordinator::Groups::on_timer",
            ),
            ("unknown", "unknown"),
        ] {
            assert_eq!(task_name(path), name);
        }
    }

    #[test]
    fn steps_of_one_name_add_up_without_the_steps_inside_them() {
        crate::runtime::block_on_test(async {
            for (name, now_ns) in
                [(Some("outer"), 100), (Some("inner"), 101), (Some("outer"), 104), (Some("inner"), 107), (None, 109)]
            {
                switch_to(name, now_ns);
            }
            let take = || Core::with(|core| core.turns.steps.take_longest());
            assert_eq!([take(), take()], [Some(("inner", Duration::from_nanos(5))), None]);
        });
    }

    #[test]
    fn a_job_inherits_the_name_of_the_running_step() {
        assert_eq!(step("Produce", || [step("inner", job_name::<u8>), job_name::<u8>()]), ["inner", "Produce"]);
        assert_eq!(job_name::<u8>(), "u8");
    }
}
