//! The controller listener's APIs that are about the quorum itself, and the Envelope of forwarded requests.

pub(super) mod envelope;
