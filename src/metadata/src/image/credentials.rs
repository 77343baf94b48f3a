//! What logins look up in the image: SCRAM credentials and delegation tokens.

use super::MetadataImage;
use super::retained::RetainedKey;
use crate::MetadataRecord;
use corelog_protocol::messages::{DelegationTokenRecord, UserScramCredentialRecord};

impl MetadataImage {
    /// One user's credential for one mechanism.
    pub fn scram_credential(&self, user: &str, mechanism: i8) -> Option<&UserScramCredentialRecord> {
        match self.retained.get(&RetainedKey::Scram(user.to_owned(), mechanism))? {
            MetadataRecord::UserScramCredential(credential) => Some(credential),
            _ => None,
        }
    }

    /// One delegation token.
    pub fn delegation_token(&self, id: &str) -> Option<&DelegationTokenRecord> {
        self.retained.get(&RetainedKey::Token(id.to_owned())).and_then(as_token)
    }

    /// All delegation tokens, by id.
    pub fn delegation_tokens(&self) -> impl Iterator<Item = &DelegationTokenRecord> {
        self.retained.iter_from(&RetainedKey::Token(String::new())).map_while(|(_, record)| as_token(record))
    }
}

fn as_token(record: &MetadataRecord) -> Option<&DelegationTokenRecord> {
    match record {
        MetadataRecord::DelegationToken(token) => Some(token),
        _ => None,
    }
}
