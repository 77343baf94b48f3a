//! The registry of one broker. It lives on the first core, and parses and searches on the blocking pool.

mod follower;
mod reload;
mod topic;
mod validation;
mod writer;

use crate::caller::Caller;
use crate::error::Result;
use crate::image::{Image, Totals};
use crate::queries::{Options, Query, Reader};
use bytes::Bytes;
use corelog_base::Instant;
use corelog_base::local::Lock;
use corelog_base::services::{ServiceKind, meter};
use corelog_cluster::peer::before;
use corelog_cluster::peer::envelope::Origin;
use corelog_config::RegistryConfig;
use corelog_ring::isolation::{Isolation, IsolationError, Threads};
use corelog_ring::{clock, runtime};
use corelog_server::local::{Approval, LocalNode, NodeClient, SchemaRegistry, ValidationError, ValidationRequest};
use follower::Follower;
use futures_lite::future::BoxedLocal;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a read waits for `_schemas` or for its turn.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// The default limit for schemas is half of the share, up to this.
const DEFAULT_BYTES_MAX: usize = 256 << 20;

/// See the module. It has no task and no image until it is first used.
pub struct Registry {
    node: LocalNode,
    client: NodeClient,
    config: RegistryConfig,
    follower: OnceCell<Rc<Follower>>,
    isolation: Isolation,
    /// Queries, changes and validations each take one thread of the pool at most.
    reading: Lock,
    writing: Lock,
    validating: Lock,
    /// By the first digit of the status: 2, 4 and 5.
    responses: [Cell<u64>; 3],
    refused_batches: Cell<u64>,
    has_warned_of_settings: Cell<bool>,
}

/// For metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    /// `_schemas` is loaded, and its leader answers.
    pub is_current: bool,
    /// This broker leads `_schemas`.
    pub is_writer: bool,
    /// With the soft-deleted ones.
    pub subjects: usize,
    /// Of the image.
    pub totals: Totals,
    /// `corelog.registry.max.bytes`.
    pub bytes_max: usize,
    /// With the statuses 2xx, 4xx and 5xx.
    pub responses: [u64; 3],
    /// By schema validation.
    pub refused_batches: u64,
}

impl Registry {
    /// Lets the server of `node` ask for validations, and pass on what other brokers forward.
    pub fn install(node: &LocalNode) {
        node.serve_schemas(|node| {
            let registry = Self::of(node);
            registry.start();
            registry
        });
    }

    /// The registry of `node`, on its first core.
    pub fn of(node: &LocalNode) -> Rc<Self> {
        node.find().unwrap_or_else(|| {
            let registry = Rc::new(Self {
                node: node.clone(),
                client: NodeClient::new(node, "registry"),
                config: RegistryConfig::of(&node.shared().config.settings),
                follower: OnceCell::new(),
                isolation: Isolation::new(ServiceKind::Registry, &node.shared().service_health),
                reading: Lock::default(),
                writing: Lock::default(),
                validating: Lock::default(),
                responses: Default::default(),
                refused_batches: Cell::new(0),
                has_warned_of_settings: Cell::new(false),
            });
            node.register(&registry);
            registry
        })
    }

    /// Begins to follow `_schemas`, and with a listener to create it. The first use does the same.
    pub fn start(self: &Rc<Self>) {
        self.follower();
    }

    fn follower(self: &Rc<Self>) -> &Follower {
        self.follower.get_or_init(|| {
            let (registry, follower) = (self.clone(), Rc::new(Follower::new(&self.node)));
            let running = follower.clone();
            // The task keeps the registry for as long as the node runs.
            runtime::spawn(async move { running.run(registry.config.listener.is_some()).await }).detach();
            runtime::spawn(self.clone().reload_when_elected()).detach();
            follower
        })
    }

    fn bytes_max(&self) -> usize {
        match self.config.bytes_max {
            0 => DEFAULT_BYTES_MAX.min(self.node.share(ServiceKind::Registry).memory.limit() / 2),
            configured => configured,
        }
    }

    /// Whether `_schemas` exists.
    pub fn has_topic(&self) -> bool {
        topic::partition(&self.node).is_some()
    }

    /// The current image, which is empty without the topic. The first call waits for the load.
    pub async fn image(self: &Rc<Self>) -> Result<Arc<Image>> {
        self.follower().loaded(after(READ_TIMEOUT)).await
    }

    /// An image with everything that was committed before this call. Concurrent calls share one round trip.
    pub async fn catch_up(self: &Rc<Self>) -> Result<Arc<Image>> {
        self.follower().catch_up(after(READ_TIMEOUT)).await
    }

    /// The body of the response. While the leader is away it may be out of date, but nothing is reported as missing.
    pub async fn query(self: &Rc<Self>, caller: Caller, query: Query, options: Options) -> Result<Vec<u8>> {
        if let Some(image) = self.follower().current() {
            let quick = caller.timed(|budget| {
                Ok(Reader { image: &image, rights: &caller, budget, options: &options }.quick_answer(&query))
            });
            if let Some(body) = quick? {
                return Ok(body);
            }
        }
        let (request, deadline) = (Arc::new((caller, query, options)), after(READ_TIMEOUT));
        let answer = |image: Arc<Image>| {
            let request = request.clone();
            self.compute(&self.reading, move || {
                let (caller, query, options) = &*request;
                caller.timed(|budget| Reader { image: &image, rights: caller, budget, options }.answer(query))
            })
        };
        let (image, is_current) = self.follower().recent(deadline).await?;
        match answer(image).await? {
            Err(error) if error.is_miss() && !is_current => answer(self.follower().catch_up(deadline).await?).await?,
            answered => answered,
        }
    }

    /// Runs `job` off the core when it is its turn.
    async fn compute<T: Send + 'static>(&self, turns: &Lock, job: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let _turn = before(after(READ_TIMEOUT), turns.lock()).await.ok_or_else(busy)?;
        self.isolate(job).await
    }

    /// For every job that may parse a schema.
    async fn isolate<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let memory = self.node.share(ServiceKind::Registry).memory.clone();
        let job = move || meter::measure(&memory, job).0;
        self.isolation.run(Threads::Requests, job).await.map_err(|error| match error {
            // Not a status after which clients send the same schema again.
            IsolationError::Panicked => crate::Error::invalid_schema(error.to_string()),
            IsolationError::Disabled => crate::Error::new(crate::code::BUSY, format!("The registry's {error}.")),
        })
    }

    /// Counts a response of the listener.
    pub fn count_response(&self, status: u16) {
        let count = &self.responses[usize::from(status >= 400) + usize::from(status >= 500)];
        count.set(count.get() + 1);
    }

    /// `None` while the registry is not in use.
    pub fn facts(&self) -> Option<Facts> {
        let follower = self.follower.get()?;
        let image = follower.current();
        Some(Facts {
            is_current: image.is_some() && !follower.has_problem(),
            is_writer: topic::partition(&self.node).is_some_and(|it| it.broker == self.node.shared().identity.node_id),
            subjects: image.as_ref().map_or(0, |image| image.subject_count()),
            totals: image.map(|image| image.totals()).unwrap_or_default(),
            bytes_max: self.bytes_max(),
            responses: self.responses.each_ref().map(Cell::get),
            refused_batches: self.refused_batches.get(),
        })
    }
}

impl SchemaRegistry for Registry {
    fn validate(self: Rc<Self>, request: ValidationRequest) -> BoxedLocal<Result<Approval, ValidationError>> {
        Box::pin(async move {
            let verdict = self.validate_batch(request).await;
            let is_refused = matches!(verdict, Err(ValidationError::Invalid(_)));
            self.refused_batches.set(self.refused_batches.get() + u64::from(is_refused));
            verdict
        })
    }

    fn serve_forwarded(self: Rc<Self>, origin: Origin, request: Bytes) -> BoxedLocal<Bytes> {
        // In a task of its own: a change gets its line in the audit log even if the other broker disconnects.
        let (sender, response) = corelog_base::local::oneshot();
        runtime::spawn(async move { sender.send(self.write_forwarded(origin, request).await) }).detach();
        Box::pin(async { response.await.unwrap_or_default() })
    }
}

fn after(timeout: Duration) -> Instant {
    clock::mono().plus(timeout)
}

fn busy() -> crate::Error {
    crate::Error::new(crate::code::BUSY, "The registry is busy with other requests. Try again.")
}
