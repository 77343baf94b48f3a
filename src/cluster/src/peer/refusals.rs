//! Notices a connection that may have reached another node than its name stands for, as after a change of addresses. Responses
//! do not name their sender, so the sign is that it refuses work which the intended node should take. Pure.

use corelog_base::{ErrorCode, Instant};
use corelog_protocol::Message;
use std::time::Duration;

/// Refusals are normal while metadata spreads, and a new connection costs a follower its fetch session.
const TOLERATED_FOR: Duration = Duration::from_secs(3);
/// A follower leaves refused partitions out of its next requests, so one good response proves nothing.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(5);

/// The times of the first and the latest refusal of a series.
#[derive(Default)]
pub(super) struct Refusals(Option<(Instant, Instant)>);

impl Refusals {
    /// True where the connection has to be closed, so that the name is resolved again.
    pub(super) fn note(&mut self, response: &impl Message, now: Instant) -> bool {
        use ErrorCode as E;
        let (mut is_refused, mut is_other_node) = (false, false);
        response.errors(&mut |code| match E::from_wire(code) {
            E::NotController | E::InvalidVoterKey | E::InconsistentClusterId => is_other_node = true,
            E::NotLeaderOrFollower
            | E::NotCoordinator
            | E::UnknownTopicId
            | E::UnknownTopicOrPartition
            | E::UnknownLeaderEpoch => {
                is_refused = true;
            }
            _ => {}
        });
        let first = self.0.map_or(now, |(first, _)| first);
        let must_close = is_other_node || (is_refused && now.since(first) >= TOLERATED_FOR);
        self.0 = match (must_close, is_refused) {
            (true, _) => None,
            (false, true) => Some((first, now)),
            (false, false) => self.0.filter(|(_, latest)| now.since(*latest) < FORGOTTEN_AFTER),
        };
        must_close
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_protocol::messages::FetchResponse;

    #[test]
    fn only_lasting_refusals_and_the_wrong_identity_close_a_connection() {
        use ErrorCode::{InvalidVoterKey, None, NotLeaderOrFollower as Refused};
        let mut refusals = Refusals::default();
        let mut responses = vec![(0, Refused), (1, Refused), (7, None), (8, Refused), (9, None), (11, Refused)];
        responses.extend([(12, Refused), (13, InvalidVoterKey)]);
        responses.retain(|(second, error)| {
            let response = FetchResponse { error_code: error.code(), ..Default::default() };
            refusals.note(&response, Instant(0).plus_ms(second * 1000))
        });
        assert_eq!(responses, [(11, Refused), (13, InvalidVoterKey)]);
    }
}
