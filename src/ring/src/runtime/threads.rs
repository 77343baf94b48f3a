//! The threads that run cores.

use super::RingConfig;
use crate::process::{cores, limits, numa};
use crate::reactor::Core;
use crate::runtime::packing::{Packing, Place};
use crate::runtime::pool;
use crate::{Backend, epoll, probe, sim, uring};
use corelog_base::local;
use std::io;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

const AUXILIARY_RECEIVE_BUFFERS: u16 = 16;

/// The threads of [`run_cores`].
pub struct Cores<T>(Vec<CoreThread<T>>);

enum CoreThread<T> {
    Real(JoinHandle<io::Result<T>>),
    Simulated(local::Receiver<T>),
}

impl<T> Cores<T> {
    /// Waits for all cores. In the order of the cores given.
    pub fn join(self) -> Vec<io::Result<T>> {
        let join = |thread| match thread {
            CoreThread::Real(thread) => thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread panicked"))),
            CoreThread::Simulated(result) => {
                result.try_take().ok_or_else(|| io::Error::other("the thread is still running"))
            }
        };
        self.0.into_iter().map(join).collect()
    }
}

/// Starts one thread per core of `cores` (CPU numbers), pinned to it (and while the load is light together on fewer of
/// them, see [`RingConfig::pack_light_load`]), each running `make(index)` on its own
/// executor until that future ends. Returns once all cores are up.
///
/// # Errors
/// The first core's that could not be set up; the others are then told nothing and end with the process.
pub fn run_cores<T, F, Make>(cores: &[usize], config: RingConfig, make: Make) -> io::Result<Cores<T>>
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
    Make: Fn(usize) -> F + Send + Sync + 'static,
{
    let packs = config.pack_light_load && config.is_pinned;
    let packing = (cores.len() > 1 && !sim::is_active()).then(|| Arc::new(Packing::new(cores, packs)));
    start(cores.iter().map(|&cpu| (format!("core-{cpu}"), Some(cpu))).collect(), packing, None, config, make)
}

/// Like [`run_cores`], for one thread called `name` that may run on any CPU.
///
/// # Errors
/// The thread or its core could not be set up.
pub fn run_unpinned<T, F, Make>(name: &str, config: RingConfig, make: Make) -> io::Result<Cores<T>>
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
    Make: Fn(usize) -> F + Send + Sync + 'static,
{
    start(vec![(name.to_owned(), None)], None, None, config, make)
}

/// Runs `make()` on a detached, unpinned thread for a few small requests. It uses epoll, which needs no locked memory.
///
/// # Errors
/// The thread or its core could not be set up.
pub fn run_auxiliary<F: Future<Output = ()> + 'static>(
    name: &str,
    make: impl FnOnce() -> F + Send + 'static,
) -> io::Result<()> {
    let config = RingConfig { receive_buffers: AUXILIARY_RECEIVE_BUFFERS, ..RingConfig::default() };
    let make = Mutex::new(Some(make));
    let make_once = move |_| {
        let make = make.lock().ok().and_then(|mut make| make.take());
        async move {
            if let Some(make) = make {
                make().await;
            }
        }
    };
    start(vec![(name.to_owned(), None)], None, Some(Backend::Epoll), config, make_once).map(drop)
}

/// `cores` has each thread's name and CPU. Without a `backend` they use that of the process.
fn start<T: Send + 'static, F: Future<Output = T> + 'static>(
    cores: Vec<(String, Option<usize>)>,
    packing: Option<Arc<Packing>>,
    backend: Option<Backend>,
    config: RingConfig,
    make: impl Fn(usize) -> F + Send + Sync + 'static,
) -> io::Result<Cores<T>> {
    let make = Arc::new(make);
    if sim::is_active() {
        let start = |index| {
            let make = make.clone();
            CoreThread::Simulated(sim::spawn_core((index, cores.len()), async move { make(index).await }))
        };
        return Ok(Cores((0..cores.len()).map(start).collect()));
    }
    let backend = backend.unwrap_or_else(|| probe::chosen().backend);
    let (ready, readiness) = mpsc::channel();
    let shards = cores.len();
    let mut threads = Vec::with_capacity(shards);
    for (index, (name, cpu)) in cores.into_iter().enumerate() {
        let (make, ready, packing) = (make.clone(), ready.clone(), packing.clone());
        let body = move || {
            let place = packing.map(|packing| Place::new(packing, index));
            let pinned_to = cpu.filter(|_| config.is_pinned);
            cores::run_anywhere_or_on(pinned_to.as_slice(), 0);
            if pinned_to.is_some() {
                // Before the rings and buffers exist.
                numa::prefer_current_node();
            }
            if cpu.is_some() {
                pool::join_group(index, shards);
            } else {
                pool::join_control_group();
            }
            let outcome = run_one(backend, place, config, &ready, || make(index));
            if let Err(error) = &outcome {
                // The receiver has gone when everything was up before.
                let _ = ready.send(Err(io::Error::new(error.kind(), error.to_string())));
            }
            outcome
        };
        let thread = std::thread::Builder::new().name(name).spawn(body);
        threads.push(thread.map(CoreThread::Real).map_err(|e| without_thread(&e, limits::thread_limits()))?);
    }
    drop(ready);
    for _ in &threads {
        readiness.recv().map_err(|_| io::Error::other("shard thread exited during startup"))??;
    }
    Ok(Cores(threads))
}

fn without_thread(error: &io::Error, limits: String) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("cannot create a thread: {error}. The thread count is limited by {limits}: raise the limit"),
    )
}

fn run_one<F: Future>(
    backend: Backend,
    place: Option<Place>,
    config: RingConfig,
    ready: &mpsc::Sender<io::Result<()>>,
    make: impl FnOnce() -> F,
) -> io::Result<F::Output> {
    let explain = |error: io::Error| match backend {
        Backend::IoUring => io::Error::new(
            error.kind(),
            format!("{}; or set corelog.io.backend=epoll", probe::explain_ring(&error, None)),
        ),
        Backend::Epoll => io::Error::new(error.kind(), format!("cannot set up epoll: {error}")),
    };
    let core = Core::install(backend, config, place).map_err(explain)?;
    let main = async {
        let _ = ready.send(Ok(()));
        let output = core.activity.counted("main", Box::pin(make())).await;
        core.shut_down();
        output
    };
    let result = match backend {
        Backend::IoUring => uring::executor::run(&core, main).map_err(explain),
        Backend::Epoll => Ok(epoll::executor::run(&core, main)),
    };
    Core::uninstall();
    result
}

/// For tests: runs `future` on a fresh runtime of one core, on the calling thread, not pinned.
///
/// # Panics
/// When the runtime cannot be set up, or the future panics.
pub fn block_on_test<T>(future: impl Future<Output = T>) -> T {
    block_on_test_with(RingConfig::default(), future)
}

/// [`block_on_test`] with another configuration.
///
/// # Panics
/// As that.
pub fn block_on_test_with<T>(config: RingConfig, future: impl Future<Output = T>) -> T {
    let (ready, _readiness) = mpsc::channel();
    run_one(probe::chosen().backend, None, config, &ready, || future).expect("a runtime for the test")
}

/// Runs `test` once on each backend.
#[cfg(any(test, feature = "test-support"))]
pub fn on_each_backend(test: impl AsyncFn() + Sync) {
    on_each_backend_with(RingConfig::default(), test);
}

#[cfg(any(test, feature = "test-support"))]
pub fn on_each_backend_with(config: RingConfig, test: impl AsyncFn() + Sync) {
    for backend in Backend::ALL {
        println!("on {}", backend.name());
        // A thread of its own, for fresh thread-locals.
        let run = || run_one(backend, None, config, &mpsc::channel().0, || test()).unwrap();
        std::thread::scope(|scope| drop(scope.spawn(run)));
    }
}
