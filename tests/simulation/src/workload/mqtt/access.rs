//! The subscribers' user, whose Read ACL and quota change during the faults.

use super::TOPIC;
use crate::coverage::count;
use crate::random::{one_in, pause, pick};
use crate::wire::status;
use crate::workload::Client;
use corelog::base::ErrorCode;
use corelog::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use corelog::protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest, create_acls_request, delete_acls_request,
};

/// Also its password.
pub const USER: &str = "device";
pub const SETTINGS: [(&str, &str); 8] = [
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ("corelog.audit.enable", "false"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("allow.everyone.if.no.acl.found", "true"),
    ("corelog.mqtt.allow.anonymous", "true"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_device=\"device\";",
    ),
];
const ANY: i8 = 1;
const TOPIC_RESOURCE: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const DENY: i8 = 2;

/// Runs until it is dropped. After the faults it keeps both lifted, since a request that timed out may still take effect.
pub async fn change_repeatedly(mut client: Client) {
    while client.next_round(2000).await {
        let changed = match one_in(2) {
            true => set_denied(&mut client, one_in(2)).await.map(|()| "MQTT ACLs changed"),
            false => {
                set_quota(&mut client, pick(&[None, Some(50.0), Some(500.0)])).await.map(|()| "MQTT quotas changed")
            }
        };
        changed.into_iter().for_each(count);
    }
    loop {
        let _ = (set_denied(&mut client, false).await, set_quota(&mut client, None).await);
        pause(2000..3000).await;
    }
}

async fn set_denied(client: &mut Client, is_denied: bool) -> Result<(), ErrorCode> {
    if is_denied {
        let creation = create_acls_request::AclCreation {
            resource_type: TOPIC_RESOURCE,
            resource_name: TOPIC.into(),
            resource_pattern_type: LITERAL,
            principal: format!("User:{USER}").into(),
            host: "*".into(),
            operation: READ,
            permission_type: DENY,
        };
        return status(
            client.send_to_any(&CreateAclsRequest { creations: vec![creation] }).await?.results[0].error_code,
        );
    }
    let filter = delete_acls_request::DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    status(client.send_to_any(&DeleteAclsRequest { filters: vec![filter] }).await?.filter_results[0].error_code)
}

async fn set_quota(client: &mut Client, rate: Option<f64>) -> Result<(), ErrorCode> {
    let entity = vec![EntityData { entity_type: "user".into(), entity_name: Some(USER.into()) }];
    let ops = vec![OpData { key: "consumer_byte_rate".into(), value: rate.unwrap_or(0.0), remove: rate.is_none() }];
    let request = AlterClientQuotasRequest { entries: vec![EntryData { entity, ops }], validate_only: false };
    status(client.send_to_any(&request).await?.entries[0].error_code)
}
