//! Runs the parsers of users' input so that a panic fails one request, although panics abort the process.
//!
//! The [panic hook](crate::process::output::report_panics) runs before the abort, and does not return from an isolated job.
//! Nothing is unwound or freed, so such a job must hold no lock while it parses, and only a few may panic. A stack overflow
//! and a failed allocation are no panics: check depth and size first. A parked thread also keeps the hook from being replaced.

use crate::runtime::blocking::{Blocking, run_isolated};
use corelog_base::services::{Failure, ServiceHealth, ServiceKind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

pub use crate::runtime::blocking::Threads;

/// Each keeps its thread and its memory until the process ends.
const PANICS_MAX: usize = 8;

/// The isolated jobs of one service. Clones count together.
#[derive(Clone)]
pub struct Isolation(Arc<State>);

struct State {
    service: ServiceKind,
    health: ServiceHealth,
    panics: AtomicUsize,
    failure: OnceLock<Failure>,
}

/// Why a job has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IsolationError {
    /// The same input will probably panic again.
    #[error("a parser has failed on this input; the broker's log has the details")]
    Panicked,
    /// The job was not run.
    #[error("parsers have panicked {PANICS_MAX} times, and are off until the broker restarts")]
    Disabled,
}

impl Isolation {
    /// `service` shows as failed once its jobs are refused.
    pub fn new(service: ServiceKind, health: &ServiceHealth) -> Self {
        Self(Arc::new(State { service, health: health.clone(), panics: 0.into(), failure: OnceLock::new() }))
    }

    /// Runs `job`, which changes no shared state, off the core.
    pub fn run<T: Send + 'static>(
        &self,
        threads: Threads,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Blocking<Result<T, IsolationError>> {
        let (state, panicked) = (self.0.clone(), self.0.clone());
        // Checked when it is the job's turn, because the same input may wait many times.
        let job = move || if state.failure.get().is_some() { Err(IsolationError::Disabled) } else { Ok(job()) };
        run_isolated(threads, job, move || Err(panicked.count_panic()))
    }
}

impl State {
    fn count_panic(&self) -> IsolationError {
        if self.panics.fetch_add(1, Ordering::Relaxed) + 1 >= PANICS_MAX {
            self.failure.get_or_init(|| self.health.report(self.service, IsolationError::Disabled.to_string()));
        }
        IsolationError::Panicked
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::output::report_panics;
    use crate::{clock, runtime};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Output};

    const IS_CHILD: &str = "CORELOG_TEST_ISOLATION";
    const BODY_PASSED: i32 = 42;

    /// A panic cannot unwind out of this, so it aborts the process as in a release build.
    extern "C" fn aborting_parser() {
        panic!("the parser's message");
    }

    /// Runs `body` in a process of its own, by starting the test `name` again.
    fn in_child(name: &str, body: impl Future<Output = ()>) -> Output {
        if std::env::var_os(IS_CHILD).is_some() {
            report_panics();
            runtime::block_on_test(body);
            // The test harness would replace the hook before it exits.
            std::process::exit(BODY_PASSED);
        }
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args(["--exact", &format!("isolation::tests::{name}"), "--nocapture"]).env(IS_CHILD, "1");
        test.output().unwrap()
    }

    #[test]
    fn a_panic_fails_its_job_and_the_last_allowed_one_its_service() {
        let child = in_child("a_panic_fails_its_job_and_the_last_allowed_one_its_service", async {
            let health = ServiceHealth::default();
            let [failing, other] = [ServiceKind::Patterns, ServiceKind::Registry].map(|it| Isolation::new(it, &health));
            // More than the pool has threads, with a job queued behind them.
            let panicking =
                Vec::from_iter((1..PANICS_MAX).map(|_| failing.run(Threads::Patterns, || aborting_parser())));
            assert_eq!(failing.run(Threads::Patterns, || 1).await, Ok(1));
            for job in panicking {
                assert_eq!(job.await, Err(IsolationError::Panicked));
            }
            assert_eq!(health.failed(clock::mono()), []);
            assert_eq!(failing.run(Threads::Requests, || aborting_parser()).await, Err(IsolationError::Panicked));
            assert_eq!(failing.run(Threads::Patterns, || 1).await, Err(IsolationError::Disabled));
            assert_eq!(health.failed(clock::mono()), [(ServiceKind::Patterns, IsolationError::Disabled.to_string())]);
            assert_eq!(other.run(Threads::Patterns, || 1).await, Ok(1));
        });
        assert_eq!(child.status.code(), Some(BODY_PASSED), "{child:?}");
    }

    #[test]
    fn a_panic_of_a_later_ordinary_job_still_ends_the_process() {
        let child = in_child("a_panic_of_a_later_ordinary_job_still_ends_the_process", async {
            nix::sys::resource::setrlimit(nix::sys::resource::Resource::RLIMIT_CORE, 0, 0).unwrap();
            let isolation = Isolation::new(ServiceKind::Registry, &ServiceHealth::default());
            assert_eq!(isolation.run(Threads::General, || 1).await, Ok(1));
            runtime::blocking(|| aborting_parser()).await;
        });
        assert_eq!(child.status.signal(), Some(libc::SIGABRT), "{child:?}");
    }
}
