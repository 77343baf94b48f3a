//! The features that one seed uses. Each is drawn by itself, so that all combinations occur.

use crate::random::one_in;
use crate::situation::Situation;

#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    pub tiering: bool,
    /// Another cluster takes the store.
    pub rival: bool,
    /// A read-only copy is restored from the store, and runs beside the cluster.
    pub rehearsal: bool,
    /// A compacted topic.
    pub table: bool,
    /// A topic with large batches, aborted transactions and retention, which is read from its start again and again.
    pub backlog: bool,
    /// Of that topic.
    pub share_group: bool,
    /// The share group, if there is one, has a dead-letter topic.
    pub dead_letters: bool,
    /// Between log directories.
    pub moves: bool,
    /// Cleanup policies, segment times, flushing and throttles change.
    pub reconfiguration: bool,
    pub backups: bool,
    /// The controller moves replicas, by itself and on request.
    pub balancer: bool,
    /// The MQTT listener, with devices.
    pub mqtt: bool,
    /// Two read-process-write loops.
    pub exactly_once: bool,
    /// Producers compress their batches.
    pub compression: bool,
    /// Brokers and consumers have racks, and leaders send consumers to a follower.
    pub racks: bool,
    /// `min.insync.replicas` is 1 in place of 2.
    pub single_copy: bool,
    /// `unclean.leader.election.enable`.
    pub unclean_elections: bool,
    /// A standalone node does not flush each write, so no random fault cuts its power.
    pub unflushed: bool,
}

impl Features {
    pub fn choose(situation: Situation) -> Self {
        if situation.is_drill() {
            let is_unclean = situation == Situation::UncleanElection;
            return Self {
                tiering: situation == Situation::Retention && one_in(3),
                compression: one_in(6),
                racks: situation == Situation::Balancing && one_in(2),
                single_copy: is_unclean,
                unclean_elections: is_unclean && one_in(2),
                unflushed: one_in(2),
                ..Self::default()
            };
        }
        let (is_mixed, balancer) = (situation == Situation::Mixed, situation == Situation::Balancer || one_in(6));
        let (backlog, tiering) = (one_in(4), situation == Situation::Tiered || one_in(12));
        Self {
            tiering,
            rival: tiering && one_in(3),
            rehearsal: tiering && one_in(3),
            table: situation == Situation::Compaction || one_in(5),
            backlog,
            share_group: backlog && one_in(3),
            dead_letters: one_in(2),
            moves: one_in(3),
            reconfiguration: one_in(2),
            backups: one_in(8),
            balancer,
            mqtt: situation == Situation::Mqtt || one_in(8),
            exactly_once: one_in(6),
            compression: one_in(8),
            // Racks can leave a drain without a target.
            racks: !balancer && one_in(5),
            single_copy: is_mixed && one_in(8),
            unclean_elections: is_mixed && one_in(10),
            unflushed: is_mixed && one_in(4),
        }
    }

    /// `min.insync.replicas` of a cluster.
    pub fn min_isr(self) -> usize {
        if self.single_copy { 1 } else { 2 }
    }
}
