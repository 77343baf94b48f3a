//! Whether the schemas that a batch names are registered for its topic. A partition asks once for each schema.

use super::Registry;
use crate::budget::Budget;
use crate::error::Error;
use crate::image::Image;
use crate::names;
use crate::stored::{Guid, StoredSchema};
use corelog_config::topic::SubjectNameStrategy;
use corelog_record::schema_id::SchemaId;

use corelog_server::local::{Approval, ValidationError, ValidationRequest};
use std::rc::Rc;
use std::sync::Arc;

/// So many records of a batch get a message.
const ERRORS_MAX: usize = 10;

impl Registry {
    pub(super) async fn validate_batch(
        self: &Rc<Self>,
        request: ValidationRequest,
    ) -> Result<Approval, ValidationError> {
        let unavailable = |error: Error| ValidationError::Unavailable(error.message);
        let (follower, request) = (self.follower(), Arc::new(request));
        if let Some(it) = request.uses.iter().filter(|it| it.id == SchemaId::Missing).min_by_key(|it| it.index) {
            return Err(ValidationError::Invalid(vec![(it.index, not_framed(it.is_key))]));
        }
        let judge = async |image: Arc<Image>| {
            let (approval, request) = (follower.approval(), request.clone());
            let check = move || Budget::run(|budget| Ok(errors(&image, budget, &request)));
            let errors =
                self.compute(&self.validating, check).await.map_err(unavailable)?.map_err(|_| too_much_work())?;
            if errors.is_empty() { Ok(approval) } else { Err(ValidationError::Invalid(errors)) }
        };
        match judge(follower.loaded(request.deadline).await.map_err(unavailable)?).await {
            // The schema may have been registered a moment ago, on another broker.
            Err(ValidationError::Invalid(_)) => {
                judge(follower.catch_up(request.deadline).await.map_err(unavailable)?).await
            }
            verdict => verdict,
        }
    }
}

fn too_much_work() -> ValidationError {
    ValidationError::Unavailable(
        "Checking the batch's schemas takes too many steps. Send fewer different ones in a batch.".into(),
    )
}

fn part(is_key: bool) -> &'static str {
    if is_key { "key" } else { "value" }
}

fn not_framed(is_key: bool) -> String {
    let part = part(is_key);
    format!(
        "The record's {part} names no schema, which confluent.{part}.schema.validation requires: it must begin with \
         the byte 0 and a schema id, or have the header __{part}_schema_id."
    )
}

/// The records that are refused, by their index.
fn errors(image: &Image, budget: &Budget, request: &ValidationRequest) -> Vec<(i32, String)> {
    let checked = budget.limit(request.uses.iter()).filter_map(|it| {
        let strategy = request.strategies[usize::from(!it.is_key)]?;
        Some((it.index, check(image, budget, &request.topic, strategy, it.is_key, it.id).err()?))
    });
    let mut errors: Vec<_> = checked.take(ERRORS_MAX).collect();
    errors.sort();
    errors
}

fn check(
    image: &Image,
    budget: &Budget,
    topic: &str,
    strategy: SubjectNameStrategy,
    is_key: bool,
    id: SchemaId,
) -> Result<(), String> {
    let (name, schemas): (_, Vec<_>) = match id {
        SchemaId::Null => return Ok(()),
        SchemaId::Missing => return Err(not_framed(is_key)),
        SchemaId::Id(id) => (id.to_string(), image.schemas_with_id(id).collect()),
        SchemaId::Guid(guid) => (Guid(guid).to_string(), image.schemas_with_guid(Guid(guid)).collect()),
    };
    let part = part(is_key);
    let is_registered = |schema: &Arc<StoredSchema>| {
        let record_names =
            || image.parse_within(budget, schema).map(|parsed| parsed.record_names()).unwrap_or_default();
        let subjects = match strategy {
            SubjectNameStrategy::Topic => vec![format!("{topic}-{part}")],
            SubjectNameStrategy::Record => record_names(),
            SubjectNameStrategy::TopicRecord => record_names().iter().map(|name| format!("{topic}-{name}")).collect(),
        };
        budget.spend(subjects.iter().map(String::len).sum());
        let mut subjects = subjects.iter().map(|it| image.resolve_alias(&names::qualify(image.context_of(schema), it)));
        subjects.any(|subject| image.versions_with(schema, &subject).any(|version| !version.is_deleted))
    };
    if budget.limit(schemas.into_iter()).any(is_registered) {
        return Ok(());
    }
    // The producer may have no permission to read the schema, so the message tells nothing about it.
    let subject = match strategy {
        SubjectNameStrategy::Topic => format!("the subject {topic}-{part}"),
        SubjectNameStrategy::Record => "the subject of its record name".to_owned(),
        SubjectNameStrategy::TopicRecord => format!("the subject {topic}-<record name>"),
    };
    Err(format!("The record's {part} has the schema {name}, which is not registered under {subject}."))
}
