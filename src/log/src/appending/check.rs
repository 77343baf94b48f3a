//! Validation of produced records as a job that a shard runs inline or on another thread.

use crate::appending::append::{AppendOrigin, Incoming, marker_of};
use crate::appending::effort::Effort;
use crate::appending::produced::one_batch;
use crate::appending::schema_uses::SchemaUse;
use crate::appending::validate::{Refusal, Terms, validate};
use crate::appending::verification::Verification;
use crate::config::LogConfig;
use crate::core::Log;
use crate::error::AppendError;
use bytes::Bytes;
use corelog_base::state_budget::AccountId;
use corelog_base::{LeaderEpoch, TimestampMs};
use corelog_record::{BatchView, batches};
use std::sync::Arc;

/// Records that were found good, for [`Log::append_checked`].
pub struct Checked {
    pub(crate) batches: Vec<Incoming>,
    pub(crate) origin: AppendOrigin,
    pub(crate) verification: Verification,
    pub(crate) user: Option<AccountId>,
}

impl Checked {
    /// As sure of the records' transaction as `verification` says.
    #[must_use]
    pub fn verified(self, verification: Verification) -> Self {
        Self { verification, ..self }
    }

    /// `user` is charged if the producer id is new to the log.
    #[must_use]
    pub fn sent_by(self, user: Option<AccountId>) -> Self {
        Self { user, ..self }
    }

    /// The schemas of a client's batch that the topic wants validated. The log does not know which are registered.
    pub fn schemas(&self) -> &[SchemaUse] {
        self.batches.first().map_or(&[], |batch| &batch.validated.schemas)
    }
}

/// A client's records that are still to be checked; borrows nothing of the log.
pub struct Check {
    records: Bytes,
    config: Arc<LogConfig>,
    now: TimestampMs,
}

impl Check {
    /// Checks, however long it takes.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn run(self) -> Result<Checked, AppendError> {
        let terms =
            Terms { origin: AppendOrigin::Client, epoch: LeaderEpoch::UNKNOWN, now: self.now, effort: Effort::Full };
        check(&self.records, terms, &self.config).map_err(|refusal| match refusal {
            Refusal::Append(error) => error,
            Refusal::TooMuch => AppendError::InvalidRecords("The batch is too large to validate".into()),
        })
    }
}

impl Log {
    /// Checks a client's records as far as it is quickly done.
    ///
    /// # Errors
    /// See [`Refusal`]; [`Self::check_elsewhere`] then tells.
    pub fn check(&self, records: &Bytes, now: TimestampMs) -> Result<Checked, Refusal> {
        let (origin, effort) = (AppendOrigin::Client, Effort::Turn);
        check(records, Terms { origin, epoch: LeaderEpoch::UNKNOWN, now, effort }, &self.config)
    }

    /// The same check for another thread, under the settings of now.
    pub fn check_elsewhere(&self, records: Bytes, now: TimestampMs) -> Check {
        Check { records, config: self.config.clone(), now }
    }
}

/// Checks every batch of a leader's append.
pub(crate) fn check(records: &Bytes, terms: Terms, config: &LogConfig) -> Result<Checked, Refusal> {
    let mut incoming = Vec::with_capacity(1);
    let mut take = |batch: BatchView<'_>| -> Result<(), Refusal> {
        let validated = validate(&batch, terms, config)?;
        let bytes = records.slice_ref(batch.bytes());
        let marker = if terms.origin == AppendOrigin::Client { None } else { marker_of(&batch) };
        let header = validated.rebuilt.as_ref().map_or(*batch.header(), |(header, _)| *header);
        incoming.push(Incoming { bytes, header, validated, marker });
        Ok(())
    };
    match terms.origin {
        AppendOrigin::Client => take(one_batch(records)?)?,
        _ => batches(records).try_for_each(|batch| take(batch.map_err(AppendError::from)?))?,
    }
    if incoming.is_empty() {
        return Err(AppendError::NotOneBatch(0).into());
    }
    Ok(Checked { batches: incoming, origin: terms.origin, verification: Verification::Off, user: None })
}
