//! DescribeUserScramCredentials (key 50, v0): who has which credentials; never the keys (KIP-554).

use crate::api::RequestContext;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_metadata::MetadataImage;
use corelog_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use corelog_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
};
use corelog_ring::runtime;
use std::collections::BTreeMap;

/// Answers one request; all users where none are named.
pub async fn handle(
    ctx: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> Result<DescribeUserScramCredentialsResponse, Close> {
    let image = ctx.shard.image();
    // Reads every credential.
    Ok(runtime::blocking_for_requests(move || describe_all(&image, &request)).await)
}

fn describe_all(
    image: &MetadataImage,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    // How often each was named.
    let mut users: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *users.entry(&user.name).or_default() += 1;
    }
    if users.is_empty() {
        users.extend(image.scram_credentials().map(|credential| (&*credential.name, 1)));
    }
    let mut credentials: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for credential in image.scram_credentials().filter(|credential| users.contains_key(&*credential.name)) {
        let info = CredentialInfo { mechanism: credential.mechanism, iterations: credential.iterations };
        credentials.entry(&credential.name).or_default().push(info);
    }
    let results =
        users.into_iter().map(|(user, times)| describe(user, credentials.remove(user).unwrap_or_default(), times > 1));
    DescribeUserScramCredentialsResponse {
        error_message: Some("".into()),
        results: results.collect(),
        ..Default::default()
    }
}

fn describe(user: &str, infos: Vec<CredentialInfo>, twice: bool) -> DescribeUserScramCredentialsResult {
    let mut result =
        DescribeUserScramCredentialsResult { user: user.into(), error_message: Some("".into()), ..Default::default() };
    let mut refuse = |code: ErrorCode, text: &str| {
        result.error_code = code.code();
        result.error_message = Some(format!("{text}{user}").into());
    };
    if twice {
        let text = "Cannot describe SCRAM credentials for the same user twice in a single request: ";
        refuse(ErrorCode::DuplicateResource, text);
    } else if infos.is_empty() {
        refuse(ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist: ");
    } else {
        result.credential_infos = infos;
    }
    result
}
