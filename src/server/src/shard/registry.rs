//! What the server asks of the schema registry, which lives on the first core and in a crate above this one.

use super::{CONTROLLER, Shard};
use crate::partition::{AppendOutcome, Approval, Partition};
use bytes::Bytes;
use corelog_base::{ErrorCode, Instant};
use corelog_cluster::peer::envelope::Origin;
use corelog_config::topic::SubjectNameStrategy;
use corelog_log::{Checked, SchemaUse};
use corelog_record::schema_id::SchemaId;
use futures_lite::future::BoxedLocal;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a batch waits for the registry to catch up.
const WAIT: Duration = Duration::from_secs(5);
/// The same for a batch whose producer has given up, so that a queue of them drains.
const WAIT_WHEN_LATE: Duration = Duration::from_millis(100);

/// The registry, as the server sees it.
pub trait SchemaRegistry {
    /// Whether the schemas of a batch are registered for its topic.
    fn validate(self: Rc<Self>, request: ValidationRequest) -> BoxedLocal<Result<Approval, ValidationError>>;

    /// Answers what another broker's registry has forwarded for the user `origin`.
    fn serve_forwarded(self: Rc<Self>, origin: Origin, request: Bytes) -> BoxedLocal<Bytes>;
}

/// The schemas of one batch.
#[derive(Clone, Debug)]
pub struct ValidationRequest {
    /// The batch's topic.
    pub topic: Arc<str>,
    /// For keys and for values; `None` for those that are not validated.
    pub strategies: [Option<SubjectNameStrategy>; 2],
    /// Each schema once.
    pub uses: Vec<SchemaUse>,
    /// When to stop waiting for `_schemas`.
    pub deadline: Instant,
}

/// Why a batch is refused.
#[derive(Debug, thiserror::Error)]
pub enum ValidationError {
    /// The index of a record and the reason, for at least one record.
    #[error("{}", .0.first().map_or("", |(_, reason)| reason))]
    Invalid(Vec<(i32, String)>),
    /// A retry can succeed.
    #[error("The records' schemas cannot be validated now: {0}")]
    Unavailable(String),
}

/// Finds or starts the registry. The shard cannot keep the registry itself, which holds the shard.
pub type FindRegistry = Box<dyn Fn(Rc<Shard>) -> Rc<dyn SchemaRegistry>>;

/// Runs `ask` on the first core; `None` if the node has no registry, or is stopping.
pub async fn call<R: Send + 'static>(
    shard: &Rc<Shard>,
    ask: impl FnOnce(Rc<dyn SchemaRegistry>) -> BoxedLocal<R> + Send + 'static,
) -> Option<R> {
    let answer = shard.call(CONTROLLER, |first| async move {
        let registry = first.local_services.schema_registry.get()?(first.clone());
        Some(ask(registry).await)
    });
    answer.await.ok().flatten()
}

/// Validates the schemas of a record's key and value as an append to `topic` would.
pub async fn validate_record(shard: &Rc<Shard>, topic: &str, ids: [SchemaId; 2]) -> Result<(), ValidationError> {
    let strategies = shard.topic_config(&shard.image(), topic).schema_validation;
    let validated = (0..2).filter(|part| strategies[*part].is_some() && ids[*part] != SchemaId::Null);
    let uses = Vec::from_iter(validated.map(|part| SchemaUse { is_key: part == 0, id: ids[part], index: 0 }));
    if uses.is_empty() {
        return Ok(());
    }
    let request = ValidationRequest { topic: topic.into(), strategies, uses, deadline: shard.now().mono.plus(WAIT) };
    validate(shard, request).await.map(drop)
}

async fn validate(shard: &Rc<Shard>, request: ValidationRequest) -> Result<Approval, ValidationError> {
    let answer = call(shard, |registry| registry.validate(request)).await;
    answer.unwrap_or_else(|| Err(ValidationError::Unavailable("the broker is stopping".into())))
}

/// The error for a batch with a schema that is not registered. Asks the registry unless the partition knows them all.
pub(super) async fn refusal(
    shard: &Rc<Shard>,
    partition: &Partition,
    checked: &Checked,
    producer_deadline: Instant,
) -> Option<AppendOutcome> {
    let known = partition.schemas_to_learn(checked)?;
    let (topic, now) = (partition.name.topic.clone(), shard.now().mono);
    let request = ValidationRequest {
        strategies: shard.topic_config(&shard.image(), &topic).schema_validation,
        topic,
        uses: checked.schemas().to_vec(),
        deadline: now.plus(if now < producer_deadline { WAIT } else { WAIT_WHEN_LATE }),
    };
    let error = match validate(shard, request).await {
        Ok(approval) => {
            known.add(checked.schemas(), approval);
            return None;
        }
        Err(error) => error,
    };
    let message = error.to_string();
    Some(match error {
        ValidationError::Invalid(record_errors) => {
            AppendOutcome::explained(ErrorCode::InvalidRecord, message, record_errors)
        }
        // All clients retry this code. Kafka also uses it when a transaction cannot be verified.
        ValidationError::Unavailable(_) => AppendOutcome::explained(ErrorCode::NotEnoughReplicas, message, Vec::new()),
    })
}
