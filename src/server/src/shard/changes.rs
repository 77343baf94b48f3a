//! Changing the metadata: one writer, on the first core. Nothing else touches the image.
//!
//! decide (pure) -> append to `__cluster_metadata-0` -> fdatasync -> apply -> every core takes the
//! image -> answer. So whoever was answered finds its change on every core.

use super::maintenance::disk_full::metadata_dir_full;
use super::{Ending, Shard, ShardIndex, call_all, removal};
use corelog_base::local::{self, Lock};
use corelog_base::{BrokerId, ErrorCode, Now, Offset};
use corelog_cluster::controller::Decision;
use corelog_metadata::store::{MetadataLog, StoreError};
use corelog_metadata::{MetadataDelta, MetadataImage};
use corelog_ring::{process, runtime};
use std::any::Any;
use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

/// The core that writes the metadata log.
pub const CONTROLLER: ShardIndex = ShardIndex(0);

/// A standalone node validates larger requests on the blocking pool. For smaller ones the thread switch costs more than it saves.
const ON_CORE_BYTES_MAX: usize = 64 << 10;

/// Types are erased, so that the writer is compiled once and not for each kind of change.
type Decide = Box<dyn FnOnce(&MetadataImage, &Circumstances) -> Decision<AnyResponse> + Send>;
type AnyResponse = Box<dyn Any + Send>;

/// The writer's end of the metadata log; empty on all cores but the first.
#[derive(Default)]
pub struct MetadataWriter {
    turn: Lock,
    /// Held while the cores open or remove logs.
    publishing: Lock,
    log: RefCell<Option<MetadataLog>>,
}

/// What a decision may draw on beside the image.
pub struct Circumstances {
    /// Both clocks.
    pub now: Now,
    /// The offset the decision's first record will have.
    pub next_offset: Offset,
    /// Randomness, for ids.
    pub random: fn() -> [u8; 16],
    /// The brokers that their peers cannot connect to.
    pub unreachable_brokers: Vec<BrokerId>,
}

impl Circumstances {
    pub(super) fn new(now: Now, next_offset: Offset) -> Self {
        Self { now, next_offset, random: process::random_array, unreachable_brokers: Vec::new() }
    }
}

impl MetadataWriter {
    /// Makes this core the writer.
    pub fn set_log(&self, log: MetadataLog) {
        *self.log.borrow_mut() = Some(log);
    }

    /// Ends writing; hands the log back to be closed.
    pub async fn release_log(&self) -> Option<MetadataLog> {
        let _turn = self.turn.lock().await;
        self.log.borrow_mut().take()
    }

    async fn change(&self, shard: &Rc<Shard>, request_bytes: usize, decide: Decide) -> Result<AnyResponse, ErrorCode> {
        if shard.is_controller() {
            return shard.control.decide(|_, image, at| decide(image, at)).await;
        }
        let _turn = self.turn.lock().await;
        let log = self.log.borrow_mut().take();
        let Some(mut log) = log else { return Err(ErrorCode::NotController) };
        let (image, circumstances) = (shard.image(), Circumstances::new(shard.now(), log.next_offset()));
        let decide = move || decide(&image, &circumstances);
        // The image cannot change meanwhile, because this task holds the writer's lock.
        let decision =
            if request_bytes > ON_CORE_BYTES_MAX { runtime::blocking_for_requests(decide).await } else { decide() };
        if decision.records.is_empty() {
            *self.log.borrow_mut() = Some(log);
            return Ok(decision.response);
        }
        let appended = log.append(decision.records, shard.now()).await;
        if appended.is_ok() {
            shard.maintenance.metadata_snapshots.write_when_due(shard, &mut log);
        }
        *self.log.borrow_mut() = Some(log);
        match appended {
            Ok((image, delta)) => {
                self.publish(shard, Arc::new(image), Arc::new(delta)).await;
                Ok(decision.response)
            }
            // Nothing of it was written.
            Err(StoreError::Encode(e)) => {
                tracing::error!(error = %e, "rejecting a metadata change: its records cannot be encoded");
                Err(ErrorCode::UnknownServerError)
            }
            Err(e) if e.is_disk_full() => {
                tracing::warn!(error = %e, "rejecting a metadata change: the disk is full");
                metadata_dir_full(shard);
                Err(ErrorCode::KafkaStorageError)
            }
            Err(e) => {
                // The node is nothing without its metadata: stop rather than go on half blind.
                shard.end(Ending::Failed(format!("the metadata log cannot be written: {e}")));
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }

    /// On the first core: the metadata of a standalone node does not change while this is held.
    pub(super) fn change_lock(&self) -> &Lock {
        &self.turn
    }

    /// On the first core: whoever opens or closes logs holds this, so that no core takes an image meanwhile.
    pub fn publishing_lock(&self) -> &Lock {
        &self.publishing
    }

    /// Hands `image` to every core and waits until each has taken it: partitions it gained are
    /// open, those it lost are closed.
    pub async fn publish(&self, shard: &Rc<Shard>, image: Arc<MetadataImage>, delta: Arc<MetadataDelta>) {
        let _publishing = self.publishing.lock().await;
        shard.shared.stray_logs.note_deleted_topics(&delta);
        super::inactive_keys::log_changes(shard, &image, &delta);
        shard.remote.deletion_orders.record(shard, &image, &delta).await;
        // A new topic takes the directory names of a deleted one, but its partitions are on other cores.
        if removal::replaced(&image, &delta).next().is_some() {
            let (image, delta) = (image.clone(), delta.clone());
            let remove = move |shard| async move {
                removal::remove(&shard, removal::replaced(&image, &delta), ErrorCode::UnknownTopicOrPartition).await
            };
            call_all(shard, remove).await;
        }
        call_all(shard, move |shard| async move { shard.take_image(image, &delta).await }).await;
    }

    /// Does something with the metadata log between two changes; `None` on other cores, and while the broker stops.
    pub(super) async fn with_log<R>(&self, act: impl FnOnce(&mut MetadataLog) -> R) -> Option<R> {
        let _turn = self.turn.lock().await;
        self.log.borrow_mut().as_mut().map(act)
    }
}

/// Lets the controller decide over the newest image, persists its records and answers when all
/// cores have taken them. NOT_CONTROLLER while the broker stops, KAFKA_STORAGE_ERROR when the
/// metadata log cannot be written (the process then ends).
pub fn change_metadata<R, F>(shard: &Rc<Shard>, decide: F) -> impl Future<Output = Result<R, ErrorCode>> + use<R, F>
where
    R: Send + 'static,
    F: FnOnce(&MetadataImage, &Circumstances) -> Decision<R> + Send + 'static,
{
    change_metadata_for_request(shard, 0, decide)
}

/// [`change_metadata`] for a decision whose cost grows with the memory that its request is charged.
pub fn change_metadata_for_request<R, F>(
    shard: &Rc<Shard>,
    request_bytes: usize,
    decide: F,
) -> impl Future<Output = Result<R, ErrorCode>> + use<R, F>
where
    R: Send + 'static,
    F: FnOnce(&MetadataImage, &Circumstances) -> Decision<R> + Send + 'static,
{
    let deciding = start_change(
        shard,
        request_bytes,
        Box::new(|image, circumstances| {
            let Decision { records, response } = decide(image, circumstances);
            Decision { records, response: Box::new(response) }
        }),
    );
    async move { Ok(*deciding.await?.downcast().expect("the response of this decision")) }
}

fn start_change(
    shard: &Rc<Shard>,
    request_bytes: usize,
    decide: Decide,
) -> Pin<Box<dyn Future<Output = Result<AnyResponse, ErrorCode>>>> {
    // A task of its own: a client that goes away takes its waiting future with it, and half a change would
    // lose the log that is taken out meanwhile.
    let deciding = shard.call(CONTROLLER, move |controller| {
        let (tx, rx) = local::oneshot();
        runtime::spawn(
            async move { tx.send(controller.metadata_writer.change(&controller, request_bytes, decide).await) },
        )
        .detach();
        rx
    });
    Box::pin(async move { deciding.await.ok().and_then(Result::ok).unwrap_or(Err(ErrorCode::NotController)) })
}
