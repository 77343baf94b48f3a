//! The requests that write: which records each becomes, and what it is answered (pure).

mod deletion;
mod registration;
mod settings;

use crate::access::{Action, Rights};
use crate::budget::Budget;
use crate::error::{Error, Result, code};
use crate::image::{Image, VersionNumber};
use crate::records::Record;
use crate::request::SchemaRequest;
use crate::settings::{Config, Mode};
use corelog_base::{LeaderEpoch, TimestampMs};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Subjects and scopes are qualified. Brokers forward it as JSON, so later releases may only add to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "one for each request")]
pub enum Change {
    Register {
        subject: String,
        request: SchemaRequest,
        normalize: bool,
    },
    DeleteSubject {
        subject: String,
        permanent: bool,
    },
    DeleteVersion {
        subject: String,
        number: VersionNumber,
        permanent: bool,
    },
    DeleteContext {
        scope: String,
    },
    /// Members that `config` lacks stay as they are, and null ones are removed.
    SetConfig {
        scope: String,
        config: Config,
    },
    DeleteConfig {
        scope: String,
    },
    SetMode {
        scope: String,
        mode: Mode,
        force: bool,
    },
    DeleteMode {
        scope: String,
    },
    /// That of a context, and those of its subjects.
    DeleteModes {
        scope: String,
    },
}

impl Change {
    /// Its name in the audit log.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Register { .. } => "RegisterSchema",
            Self::DeleteSubject { .. } => "DeleteSubject",
            Self::DeleteVersion { .. } => "DeleteSchemaVersion",
            Self::DeleteContext { .. } => "DeleteSchemaContext",
            Self::SetConfig { .. } | Self::DeleteConfig { .. } => "AlterSchemaConfig",
            Self::SetMode { .. } | Self::DeleteMode { .. } | Self::DeleteModes { .. } => "AlterSchemaMode",
        }
    }

    /// Whether a second execution gives the answer of the first.
    pub(crate) fn is_idempotent(&self) -> bool {
        matches!(self, Self::Register { .. } | Self::SetConfig { .. } | Self::SetMode { .. })
    }

    /// The scope that it changes, if the user may do that. Settings belong to an alias itself.
    pub(crate) fn authorized_scope(&self, image: &Image, rights: &dyn Rights) -> Result<String> {
        let (action, scope) = match self {
            Self::Register { subject, .. } => (Action::Register, image.resolve_alias(subject)),
            Self::DeleteSubject { subject, .. } | Self::DeleteVersion { subject, .. } => {
                (Action::Delete, image.resolve_alias(subject))
            }
            Self::DeleteContext { scope }
            | Self::SetConfig { scope, .. }
            | Self::DeleteConfig { scope }
            | Self::SetMode { scope, .. }
            | Self::DeleteMode { scope }
            | Self::DeleteModes { scope } => (Action::ChangeSettings, scope.clone()),
        };
        rights.require(action, &scope).map(|()| scope)
    }
}

/// What to append, and what to answer when it is committed.
#[derive(Debug)]
pub(crate) struct Decision {
    /// Empty if nothing changes.
    pub records: Vec<Record>,
    pub response: Value,
    /// For the audit log.
    pub details: Value,
}

/// Decides on a change of `scope`, which is [`Change::authorized_scope`].
pub(crate) struct Decider<'a> {
    pub image: &'a Image,
    pub rights: &'a dyn Rights,
    pub budget: &'a Budget,
    pub scope: &'a str,
    /// `corelog.registry.max.bytes`.
    pub bytes_max: usize,
    /// The current leader epoch of `_schemas`.
    pub epoch: LeaderEpoch,
    pub is_recovered: bool,
    pub now: TimestampMs,
}

impl Decider<'_> {
    pub fn decide(&self, change: &Change) -> Result<Decision> {
        match change {
            Change::Register { request, normalize, .. } => self.register(request, *normalize),
            Change::DeleteSubject { permanent, .. } => self.delete_subject(*permanent),
            Change::DeleteVersion { number, permanent, .. } => self.delete_version(*number, *permanent),
            Change::DeleteContext { .. } => self.delete_context(),
            Change::SetConfig { config, .. } => self.set_config(config),
            Change::DeleteConfig { .. } => self.delete_config(),
            Change::SetMode { mode, force, .. } => self.set_mode(*mode, *force),
            Change::DeleteMode { .. } => self.delete_mode(),
            Change::DeleteModes { .. } => self.delete_modes(),
        }
    }

    fn require_writable(&self) -> Result<()> {
        match self.image.mode(self.scope) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            Mode::ReadOnly | Mode::ReadOnlyOverride => {
                Err(not_permitted(format!("Subject '{}' is in read-only mode.", self.scope)))
            }
        }
    }

    fn require_room(&self, bytes: usize) -> Result<()> {
        if self.image.totals().bytes + bytes > self.bytes_max {
            let message = "The registry is full. Delete schemas permanently, or raise corelog.registry.max.bytes.";
            return Err(Error::new(code::TOO_LARGE, message));
        }
        Ok(())
    }
}

fn not_permitted(message: String) -> Error {
    Error::new(code::NOT_PERMITTED, message)
}
