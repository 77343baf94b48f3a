//! The endpoints of the console's API.

mod changes;
mod configs;
mod groups;
mod members;
mod overview;
mod page;
mod records;
mod topics;

use super::{Caller, Content, Error, Head, Result};
use serde_json::Value;

pub(super) async fn route(caller: &Caller<'_>, endpoint: &str, head: &Head, body: &[u8]) -> Result<Content> {
    let name = || head.required::<String>("name");
    Ok(Content::Json(match endpoint {
        "overview" => overview::describe(caller).await,
        _ if caller.node.is_controller() => {
            return Err(Error::not_found("This node is a controller. Open the console of a broker."));
        }
        _ if head.is_post => changes::apply(caller, endpoint, body).await?,
        "topics" => topics::list(caller).await,
        "topic" => topics::describe(caller, &name()?).await?,
        "records" => records::list(caller, head).await?,
        "record" => return records::download(caller, head).await,
        "groups" => groups::list(caller, head.optional("q")?.unwrap_or_default()).await,
        "group" => groups::describe(caller, &name()?).await?,
        "configs" => configs::describe(caller, head.required("type")?, &name()?).await?,
        _ => return Err(Error::not_found("No such endpoint.")),
    }))
}

/// A 64-bit number as a string: JavaScript's numbers are exact only up to 2^53.
fn exact(number: Option<impl ToString>) -> Value {
    number.map(|number| number.to_string()).into()
}
