//! Listing, creating and deleting ACLs.

use super::changes::outcome;
use super::form::Form;
use super::{Caller, Error, Result, filtered_list};
use corelog_base::ErrorCode;
use corelog_protocol::messages::DescribeAclsRequest;
use corelog_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use corelog_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use corelog_security::acl::{ANY, Operation, PatternType, Permission, ResourceType};
use serde_json::{Value, json};

/// Those whose principal or resource contains `filter`.
pub(super) async fn list(caller: &Caller<'_>, filter: String) -> Result<Value> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = caller.send(&request).await?;
    if ErrorCode::from_wire(response.error_code) == ErrorCode::SecurityDisabled {
        return Ok(json!({ "acls": [], "disabled": true }));
    }
    Error::check("list the ACLs", response.error_code, response.error_message.as_deref())?;
    let render = move || {
        let acls = response.resources.iter().flat_map(|resource| resource.acls.iter().map(move |acl| (resource, acl)));
        let acls = acls.map(|it| (format!("{} {}", it.1.principal, it.0.resource_name), it));
        filtered_list("acls", &filter, acls, |(resource, acl)| {
            json!({
                "principal": *acl.principal,
                "host": *acl.host,
                "permission": Permission::from_code(acl.permission_type).map(Permission::name),
                "operation": Operation::from_code(acl.operation).map(Operation::name),
                "type": ResourceType::from_code(resource.resource_type).map(ResourceType::name),
                "pattern": PatternType::from_code(resource.pattern_type).map(PatternType::name),
                "name": *resource.resource_name,
            })
        })
    };
    Ok(caller.compute(render).await)
}

pub(super) async fn create(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let result = caller.send(&CreateAclsRequest { creations: vec![acl(form)?] }).await?.results.pop();
    outcome("create the ACL", result.map(|it| (it.error_code, it.error_message)))
}

/// Exactly one: the filter leaves no field open.
pub(super) async fn delete(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let acl = acl(form)?;
    let filter = DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name),
        pattern_type_filter: acl.resource_pattern_type,
        principal_filter: Some(acl.principal),
        host_filter: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
    };
    let result =
        caller.send(&DeleteAclsRequest { filters: vec![filter] }).await?.filter_results.pop().unwrap_or_default();
    Error::check("delete the ACL", result.error_code, result.error_message.as_deref())?;
    let deleted = result.matching_acls.first().ok_or(Error::not_found("The ACL does not exist."))?;
    Error::check("delete the ACL", deleted.error_code, deleted.error_message.as_deref())
}

fn acl(form: &Form) -> Result<AclCreation> {
    Ok(AclCreation {
        resource_type: form.choice("type", ResourceType::ALL, ResourceType::name)?.code(),
        resource_name: form.get::<String>("name")?.into(),
        resource_pattern_type: form.choice("pattern", PatternType::ALL, PatternType::name)?.code(),
        principal: form.get::<String>("principal")?.into(),
        host: form.get::<String>("host")?.into(),
        operation: form.choice("operation", Operation::ALL, Operation::name)?.code(),
        permission_type: form.choice("permission", Permission::ALL, Permission::name)?.code(),
    })
}
