//! The configuration of a broker or controller, as a quorum's controller checks it. It does not know that node's
//! properties, so the full validation is the job of the broker that forwards the request.

use super::*;

/// Where a request to a quorum's controller comes from.
#[derive(Clone, Copy, Debug)]
pub struct QuorumRequest<'a> {
    /// A broker has validated it.
    pub is_forwarded: bool,
    /// The voters, which may be configured before they register.
    pub voters: &'a [BrokerId],
}

/// As [`alter_configs`], on the controller of a quorum.
pub fn alter_configs_in_quorum(
    image: &MetadataImage,
    alterations: &[Alteration],
    validate_only: bool,
    context: AlterContext<'_>,
    request: QuorumRequest<'_>,
) -> Decision<Vec<Result<(), Refusal>>> {
    let defaults = super::SharedDefaults::new();
    alter_each(image, alterations, validate_only, context, |alteration| {
        match ResourceType::of(alteration.resource_type) {
            Some(ResourceType::Broker) => alter_node(image, alteration, request),
            _ => alter(image, alteration, context, &defaults),
        }
    })
}

fn alter_node(
    image: &MetadataImage,
    alteration: &Alteration,
    request: QuorumRequest<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    check_form(alteration)?;
    check_operations(alteration)?;
    let name = &*alteration.resource_name;
    let old = image.config(ResourceType::Broker, name);
    let new = changed(&old, alteration, Table::broker(), no_list).map_err(invalid_config)?;
    check_lengths(&new)?;
    check_min_isr(image, alteration, &old, &new, name.is_empty())?;
    check_cordoning_supported(image, alteration)?;
    if !request.is_forwarded {
        check_unvalidated(&old, &new)?;
    }
    if !name.is_empty() {
        check_node_exists(image, name, request.voters)?;
    }
    // Unchanged values are written too: setting a key store's path again makes a broker reload it.
    Ok(affected_keys(alteration, &old, &new).map(|key| record(alteration, key, &new)).collect())
}

/// Only a broker knows its directories, so a direct request can uncordon them and no more.
fn check_unvalidated(old: &ConfigMap, new: &ConfigMap) -> Result<(), Refusal> {
    fn cordoned(map: &ConfigMap) -> HashSet<&str> {
        let dirs = map.get(CORDONED_DIRS).into_iter().flat_map(|list| list.split(','));
        dirs.map(str::trim).filter(|dir| !dir.is_empty()).collect()
    }
    if !cordoned(new).is_subset(&cordoned(old)) {
        return Err(invalid_config(format!(
            "When updating {CORDONED_DIRS} via controllers, the new value must be a subset of the current \
             configuration value."
        )));
    }
    for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
        // No request may make a node fetch a URL of the client's choice.
        if name.contains("sasl.oauthbearer.") && name.ends_with(".endpoint.url") {
            return Err(invalid_request(format!("Cannot update these configs dynamically: [{name}]")));
        }
        Table::broker().get(name).map(|key| key.parse(value)).transpose().map_err(invalid_config)?;
    }
    Ok(())
}

fn check_node_exists(image: &MetadataImage, name: &str, voters: &[BrokerId]) -> Result<(), Refusal> {
    let id = match name.parse() {
        Ok(id @ 0..) => BrokerId(id),
        Ok(_) => return Err(invalid_request("Invalid negative broker ID.")),
        Err(_) => return Err(invalid_request("Unable to parse broker name as a base 10 number.")),
    };
    if image.broker(id).is_none() && image.controller(id).is_none() && !voters.contains(&id) {
        return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, format!("No node with id {id} found.")));
    }
    Ok(())
}
