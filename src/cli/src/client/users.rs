//! One user's SCRAM credentials (KIP-554) and quotas (KIP-546).

use super::cluster::At;
use super::{ClientError, Cluster};
use corelog_base::ErrorCode;
use corelog_protocol::messages::alter_client_quotas_request as alter_quotas;
use corelog_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use corelog_protocol::messages::describe_client_quotas_request::ComponentData;
use corelog_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use corelog_protocol::messages::describe_user_scram_credentials_request::UserName;
use corelog_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest,
};
use corelog_ring::process::random_array;
use corelog_security::scram::Mechanism;

/// The `match_type` of a quota filter for exactly one name.
const EXACT: i8 = 0;

/// What a broker tells of a SCRAM credential.
#[derive(Clone, Copy, Debug)]
pub struct Credential {
    /// SCRAM-SHA-256 or SCRAM-SHA-512.
    pub mechanism: Mechanism,
    /// How often the password is hashed.
    pub iterations: i32,
}

impl Cluster {
    /// Empty for an unknown user.
    pub fn credentials(&mut self, user: &str) -> Result<Vec<Credential>, ClientError> {
        let request = DescribeUserScramCredentialsRequest { users: Some(vec![UserName { name: user.into() }]) };
        self.call(|cluster| {
            let answer = cluster.ask(At::Any, &request)?;
            ClientError::check(answer.error_code, answer.error_message.as_deref())?;
            let mut credentials = Vec::new();
            for result in &answer.results {
                check_unless_missing(result.error_code, result.error_message.as_deref())?;
                credentials.extend(result.credential_infos.iter().filter_map(|info| {
                    Some(Credential { mechanism: Mechanism::from_id(info.mechanism)?, iterations: info.iterations })
                }));
            }
            Ok(credentials)
        })
    }

    /// Creates or replaces a credential. Only the salted password is sent.
    pub fn set_credential(&mut self, user: &str, credential: Credential, password: &str) -> Result<(), ClientError> {
        let (Credential { mechanism, iterations }, salt) = (credential, random_array::<24>());
        let upsertion = ScramCredentialUpsertion {
            name: user.into(),
            mechanism: mechanism.id(),
            iterations,
            salt: salt.to_vec().into(),
            salted_password: mechanism.salted(password.as_bytes(), &salt, iterations).into(),
        };
        self.alter_credential(&AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![upsertion] })
    }

    /// A credential that does not exist is no error.
    pub fn delete_credential(&mut self, user: &str, mechanism: Mechanism) -> Result<(), ClientError> {
        let deletion = ScramCredentialDeletion { name: user.into(), mechanism: mechanism.id() };
        self.alter_credential(&AlterUserScramCredentialsRequest { deletions: vec![deletion], upsertions: Vec::new() })
    }

    /// Kafka takes only one change of a user in a request.
    fn alter_credential(&mut self, request: &AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
        self.call(|cluster| {
            let results = cluster.ask(At::Controller, request)?.results;
            results.iter().try_for_each(|it| check_unless_missing(it.error_code, it.error_message.as_deref()))
        })
    }

    /// The quotas of the user, alone and together with a client id.
    pub fn quotas_of(&mut self, user: &str) -> Result<Vec<EntryData>, ClientError> {
        let component = ComponentData { entity_type: "user".into(), match_type: EXACT, r#match: Some(user.into()) };
        let request = DescribeClientQuotasRequest { components: vec![component], strict: false };
        self.call(|cluster| {
            let answer = cluster.ask(At::Any, &request)?;
            ClientError::check(answer.error_code, answer.error_message.as_deref())?;
            Ok(answer.entries.unwrap_or_default())
        })
    }

    /// Removes all values of a described quota.
    pub fn delete_quota(&mut self, quota: &EntryData) -> Result<(), ClientError> {
        let part = |part: &EntityData| alter_quotas::EntityData {
            entity_type: part.entity_type.clone(),
            entity_name: part.entity_name.clone(),
        };
        let removal = |value: &ValueData| alter_quotas::OpData { key: value.key.clone(), value: 0.0, remove: true };
        let entry = alter_quotas::EntryData {
            entity: quota.entity.iter().map(part).collect(),
            ops: quota.values.iter().map(removal).collect(),
        };
        let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
        self.call(|cluster| {
            let entries = cluster.ask(At::Controller, &request)?.entries;
            entries.iter().try_for_each(|entry| ClientError::check(entry.error_code, entry.error_message.as_deref()))
        })
    }
}

fn check_unless_missing(code: i16, message: Option<&str>) -> Result<(), ClientError> {
    if code == ErrorCode::ResourceNotFound.code() { Ok(()) } else { ClientError::check(code, message) }
}
