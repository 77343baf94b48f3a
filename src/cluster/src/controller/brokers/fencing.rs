//! Changes of a broker's state, and what they do to its partitions.

use crate::controller::draft::Draft;
use corelog_base::{BrokerId, Uuid};
use corelog_metadata::BrokerRegistration;
use corelog_metadata::features::{METADATA_VERSION_CORDONING, METADATA_VERSION_DIRECTORIES};
use corelog_protocol::messages::BrokerRegistrationChangeRecord;

/// A change of `broker` that changes nothing yet.
pub fn change_of(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord { broker_id: broker.id.0, broker_epoch: broker.epoch, ..Default::default() }
}

pub fn fencing(broker: &BrokerRegistration, fenced: bool) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord { fenced: if fenced { 1 } else { -1 }, ..change_of(broker) }
}

impl Draft {
    pub(super) fn fence(&mut self, broker: &BrokerRegistration) {
        self.remove_from_isrs(broker.id);
        self.push(fencing(broker, true));
    }

    /// The broker leads the offline partitions that it may lead. It joins other ISRs when their leaders say so.
    pub(super) fn unfence(&mut self, broker: &BrokerRegistration) {
        self.push(fencing(broker, false));
        if self.image().offline_partition_count() > 0 {
            self.change_partitions(|partition| partition.leader == BrokerId::NONE, |_| {});
        }
    }

    pub(super) fn begin_controlled_shutdown(&mut self, broker: &BrokerRegistration) {
        if !broker.in_controlled_shutdown {
            self.push(BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change_of(broker) });
        }
        self.remove_from_isrs(broker.id);
    }

    pub(super) fn remove_from_isrs(&mut self, id: BrokerId) {
        self.change_partitions(|partition| partition.isr.contains(&id), |change| change.exclude(id));
    }

    /// After an unclean shutdown a broker may lack committed records, so it is no eligible leader either (KIP-966).
    pub(super) fn remove_from_isrs_and_elrs(&mut self, id: BrokerId) {
        self.change_partitions(
            |partition| partition.isr.contains(&id) || partition.elr.contains(&id),
            |change| change.exclude_after_unclean_shutdown(id),
        );
    }

    /// The replicas in failed directories leave their ISRs (KIP-858). `offline` repeats what was reported before.
    pub(super) fn fail_directories(&mut self, broker: &BrokerRegistration, offline: &[Uuid]) {
        let (failed, log_dirs): (Vec<Uuid>, Vec<Uuid>) = broker.log_dirs.iter().partition(|dir| offline.contains(dir));
        if failed.is_empty() || self.image().metadata_version() < METADATA_VERSION_DIRECTORIES {
            return;
        }
        let id = broker.id;
        tracing::warn!("broker {id} reports failed log directories: {failed:?}");
        self.change_partitions(|partition| failed.contains(&partition.directory_of(id)), |change| change.exclude(id));
        // An empty list means "no change". A broker without directories stops by itself.
        if !log_dirs.is_empty() {
            self.push(BrokerRegistrationChangeRecord { log_dirs, ..change_of(broker) });
        }
    }

    /// Records which directories take no new replicas (KIP-1066).
    pub(super) fn cordon_directories(&mut self, broker: &BrokerRegistration, cordoned: &[Uuid]) {
        let own = |dirs: &[Uuid]| broker.log_dirs.iter().filter(|dir| dirs.contains(dir)).copied().collect::<Vec<_>>();
        let cordoned_log_dirs = Some(own(cordoned));
        let is_new = cordoned_log_dirs != broker.cordoned_log_dirs.as_deref().map(own);
        if is_new && self.image().metadata_version() >= METADATA_VERSION_CORDONING {
            self.push(BrokerRegistrationChangeRecord { cordoned_log_dirs, ..change_of(broker) });
        }
    }
}
