//! Checking a schema as the next version of a subject, and registering it. The registry authorizes and audits both.

use super::form::Form;
use super::schemas::{newest, readable, references};
use super::{Caller, Error, Result};
use corelog_registry::{Change, DEFAULT_CONTEXT, Options, Query, SchemaRequest, names};
use http::StatusCode;
use serde_json::{Value, json};

struct Candidate {
    subject: String,
    request: SchemaRequest,
    /// The version that it would follow, or null.
    latest: Value,
}

impl Candidate {
    /// Without the fields `type` and `references`, it has those of the subject's newest version.
    async fn of(caller: &Caller<'_>, form: &Form) -> Result<Self> {
        let subject = names::qualify(DEFAULT_CONTEXT, &form.get::<String>("name")?);
        let image = readable(caller, &subject).await?;
        let newest = image.subject(&subject).and_then(newest);
        let references = match form.text("references") {
            Some(text) if text.trim().is_empty() => None,
            Some(_) => Some(form.json::<Value>("references")?),
            None => newest.map(|it| references(&subject, it)),
        };
        let kind = form.text("type").or(newest.map(|it| it.schema.schema_type()));
        let kind =
            kind.ok_or_else(|| Error::not_found(format!("Subject {subject} does not exist. A new one needs a type.")))?;
        let request = json!({ "schema": form.get::<String>("schema")?, "schemaType": kind, "references": references });
        let request: SchemaRequest = serde_json::from_value(request)
            .map_err(|why| Error::invalid(format!("The references are not valid: {why}.")))?;
        request.check_size().map_err(refusal)?;
        let level = image.compatibility(&subject);
        let latest = newest
            .filter(|it| !it.is_deleted)
            .map(|it| json!({ "version": it.number, "text": it.schema.text(), "compatibility": level }));
        Ok(Self { subject, request, latest: latest.into() })
    }
}

/// The registry's verdict, with the `latest` version to compare with.
pub(super) async fn check(caller: &Caller<'_>, form: &Form) -> Result<Value> {
    let Candidate { subject, request, latest } = Candidate::of(caller, form).await?;
    let query = Query::Compatibility { subject, number: None, request, verbose: true };
    let mut verdict = response(caller.console.admin.registry.query(user(caller), query, Options::default()).await)?;
    verdict["latest"] = latest;
    Ok(verdict)
}

/// Returns the id and the version.
pub(super) async fn register(caller: &Caller<'_>, form: &Form) -> Result<Value> {
    if !caller.console.serves_registry {
        return Err(Error::invalid("This broker has no corelog.registry.listener, so it registers no schemas."));
    }
    let Candidate { subject, request, .. } = Candidate::of(caller, form).await?;
    let change = Change::Register { subject, request, normalize: false };
    response(caller.console.admin.registry.change(user(caller), change).await)
}

fn user(caller: &Caller<'_>) -> corelog_registry::Caller {
    corelog_registry::Caller::new(caller.node, caller.peer, caller.principal())
}

fn response(body: std::result::Result<Vec<u8>, corelog_registry::Error>) -> Result<Value> {
    serde_json::from_slice(&body.map_err(refusal)?).map_err(|why| Error::unavailable(why.to_string()))
}

fn refusal(error: corelog_registry::Error) -> Error {
    let status = match error.status() {
        403 => StatusCode::FORBIDDEN,
        500.. => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    Error::new(status, error.message)
}
