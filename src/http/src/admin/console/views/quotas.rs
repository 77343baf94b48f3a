//! The quotas of users, client ids and addresses.

use super::changes::outcome;
use super::form::Form;
use super::{Caller, Error, Result, filtered_list};
use corelog_protocol::messages::DescribeClientQuotasRequest;
use corelog_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// One row for each quota of the entities with a name that contains `filter`. A name of null is the default.
pub(super) async fn list(caller: &Caller<'_>, filter: String) -> Result<Value> {
    let response = caller.send(&DescribeClientQuotasRequest::default()).await?;
    Error::check("list the quotas", response.error_code, response.error_message.as_deref())?;
    let render = move || {
        let quotas = response.entries.iter().flatten().flat_map(|entry| {
            let names = Vec::from_iter(entry.entity.iter().filter_map(|it| it.entity_name.as_deref())).join(" ");
            entry.values.iter().map(move |quota| (names.clone(), (entry, quota)))
        });
        filtered_list("quotas", &filter, quotas, |(entry, quota)| {
            let entity =
                BTreeMap::from_iter(entry.entity.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref())));
            json!({ "entity": entity, "key": *quota.key, "value": quota.value })
        })
    };
    Ok(caller.compute(render).await)
}

/// Without a value, the quota is removed.
pub(super) async fn alter(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let entity = form.json::<BTreeMap<String, Option<String>>>("entity")?.into_iter();
    let entity = entity.map(|(kind, name)| EntityData { entity_type: kind.into(), entity_name: name.map(Into::into) });
    let value = form.optional::<f64>("value")?;
    if value.is_some_and(|value| !value.is_finite()) {
        return Err(Error::invalid("The quota must be a number."));
    }
    let change =
        OpData { key: form.get::<String>("key")?.into(), value: value.unwrap_or(0.0), remove: value.is_none() };
    let entries = vec![EntryData { entity: entity.collect(), ops: vec![change] }];
    let result = caller.send(&AlterClientQuotasRequest { entries, validate_only: false }).await?.entries.pop();
    outcome("change the quota", result.map(|it| (it.error_code, it.error_message)))
}
