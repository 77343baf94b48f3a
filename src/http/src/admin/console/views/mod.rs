//! The endpoints of the console's API.

mod acls;
mod balancer;
mod changes;
mod configs;
mod disks;
mod form;
pub(super) mod group_lags;
pub(super) mod groups;
mod lag;
pub(super) mod members;
mod mqtt;
pub(super) mod nodes;
mod offset_reset;
mod overview;
mod own_topics;
mod produce;
mod quorum;
mod quotas;
mod reassignments;
mod records;
mod registration;
mod schemas;
mod search;
mod topic_changes;
mod topics;
pub(super) mod transactions;
pub(super) mod usage;
mod users;

pub(super) use group_lags::LagCache;

use super::{Caller, Content, Error, Head, Result};
use serde_json::{Value, json};

/// Rows of a list that has a filter, which finds the others.
const ROWS_MAX: usize = 2000;

pub(super) async fn route(caller: &Caller<'_>, endpoint: &str, head: &Head, body: &[u8]) -> Result<Content> {
    let name = || head.required::<String>("name");
    let filter = || head.optional::<String>("q").map(Option::unwrap_or_default);
    Ok(Content::Json(match endpoint {
        "overview" => overview::describe(caller).await,
        _ if caller.node.is_controller() => {
            return Err(Error::not_found("This node is a controller. Open the console of a broker."));
        }
        "check-schema" if head.is_post => registration::check(caller, &form::Form::parse(body)?).await?,
        _ if head.is_post => changes::apply(caller, endpoint, body).await?,
        "topics" => topics::list(caller).await,
        "topic" => topics::describe(caller, &name()?).await?,
        "topic-kind" => json!({ "internal": own_topics::is_own(&name()?) }),
        "records" => records::list(caller, head).await?,
        "record" => return records::download(caller, head).await,
        "whole-record" => return records::whole(caller, head).await,
        "columns" => json!({ "columns": records::columns(head)?.titles() }),
        "search" => search::advance(caller, head).await?,
        "groups" => groups::list(caller, filter()?, head.optional("topic")?).await?,
        "transactions" => transactions::list(caller, filter()?).await,
        "reset-preview" => offset_reset::preview(caller, head).await?,
        "subjects" => schemas::list(caller, head).await?,
        "subject" => schemas::describe(caller, head).await?,
        "disks" => disks::list(caller).await?,
        "quorum" => quorum::describe(caller).await?,
        "reassignments" => reassignments::list(caller).await?,
        "balancer" => balancer::describe(caller).await?,
        "mqtt" => mqtt::list(caller, filter()?).await?,
        "mqtt-sessions" => mqtt::sessions(caller, filter()?).await?,
        "acls" => acls::list(caller, filter()?).await?,
        "usage" => usage::list(caller, head).await?,
        "users" => users::list(caller, filter()?).await?,
        "quotas" => quotas::list(caller, filter()?).await?,
        "group" => groups::describe(caller, &name()?).await?,
        "configs" => configs::describe(caller, head.required("type")?, &name()?).await?,
        _ => return Err(Error::not_found("No such endpoint.")),
    }))
}

/// The `items` whose text contains `filter`, in any case, as the member `name`.
fn filtered_list<T>(
    name: &str,
    filter: &str,
    items: impl Iterator<Item = (impl AsRef<str>, T)>,
    row: impl Fn(T) -> Value,
) -> Value {
    let filter = filter.to_lowercase();
    let mut matching = items.filter(|(text, _)| text.as_ref().to_lowercase().contains(&filter)).fuse();
    let rows = Value::from_iter(matching.by_ref().take(ROWS_MAX).map(|(_, item)| row(item)));
    let total = ROWS_MAX + matching.count();
    let warning =
        (total > ROWS_MAX).then(|| format!("Showing {ROWS_MAX} of {total}. Use the filter to find the others."));
    let mut view = json!({ "warnings": warning.as_slice() });
    view[name] = rows;
    view
}

/// A 64-bit number as a string: JavaScript's numbers are exact only up to 2^53.
fn exact(number: Option<impl ToString>) -> Value {
    number.map(|number| number.to_string()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_cut_and_its_filter_searches_all_of_it() {
        let list = |filter| filtered_list("rows", filter, (0..2500).map(|it| (format!("Row {it}"), it)), Value::from);
        assert_eq!(list("")["rows"].as_array().unwrap().len(), ROWS_MAX);
        assert!(list("")["warnings"][0].as_str().unwrap().contains("2000 of 2500"));
        assert_eq!(list("rOW 2499"), json!({ "rows": [2499], "warnings": [] }));
    }
}
