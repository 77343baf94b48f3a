//! Registration, heartbeats, fencing, controlled shutdown and producer ids.

use super::{CLUSTER_ID, Controller, Election, SESSION_TIMEOUT};
use crate::coverage::count;
use corelog::base::{BrokerId, ErrorCode};
use corelog::protocol::messages::*;
use corelog::ring::sim;
use std::time::Duration;

const PRODUCER_ID_BLOCK: i32 = 1000;

#[derive(Clone, Copy, Default)]
pub struct Session {
    expires: Duration,
    registration_offset: i64,
    metadata_offset: i64,
    /// In a controlled shutdown: the offset that all active brokers must reach.
    shutdown_offset: Option<i64>,
}

impl Controller {
    pub(super) fn check_epoch(&self, id: i32, epoch: i64) -> Result<BrokerId, ErrorCode> {
        Some(BrokerId(id)).filter(|id| self.broker_epoch(*id) == Some(epoch)).ok_or(ErrorCode::StaleBrokerEpoch)
    }

    fn session(&mut self, id: BrokerId) -> &mut Session {
        self.sessions.entry(id).or_default()
    }

    fn is_fenced(&self, id: BrokerId) -> bool {
        self.image().broker(id).is_none_or(|broker| broker.fenced)
    }

    pub(super) fn register(
        &mut self,
        request: BrokerRegistrationRequest,
    ) -> Result<BrokerRegistrationResponse, ErrorCode> {
        assert!(request.cluster_id == CLUSTER_ID && !request.log_dirs.is_empty(), "invalid registration: {request:?}");
        let id = BrokerId(request.broker_id);
        let mut record = registration_record(&request, self.log.next_offset());
        match self.image().broker(id).cloned() {
            Some(known) if known.incarnation_id == request.incarnation_id => {
                record.broker_epoch = known.epoch;
                record.fenced = known.fenced;
                record.in_controlled_shutdown = known.in_controlled_shutdown;
            }
            Some(_) if self.session(id).expires > sim::elapsed() => return Err(ErrorCode::DuplicateBrokerRegistration),
            Some(known) => {
                let clean = known.epoch == request.previous_broker_epoch;
                tracing::info!("broker {id} registers again, clean shutdown: {clean}");
                count(if clean {
                    "registrations after a clean shutdown"
                } else {
                    "registrations after an unclean shutdown"
                });
                self.fence(id);
                if !clean {
                    self.remove_from_elrs(id);
                }
                self.sessions.remove(&id);
            }
            None => {}
        }
        let broker_epoch = record.broker_epoch;
        self.session(id).registration_offset = self.log.next_offset();
        self.log.append(record);
        Ok(BrokerRegistrationResponse { broker_epoch, ..Default::default() })
    }

    pub(super) fn heartbeat(&mut self, request: BrokerHeartbeatRequest) -> Result<BrokerHeartbeatResponse, ErrorCode> {
        let id = self.check_epoch(request.broker_id, request.broker_epoch)?;
        assert!(request.current_metadata_offset < self.log.high_watermark, "broker {id} applied uncommitted metadata");
        assert!(request.offline_log_dirs.is_empty(), "broker {id} took a healthy log dir offline");
        let session = self.session(id);
        session.expires = sim::elapsed() + SESSION_TIMEOUT;
        session.metadata_offset = request.current_metadata_offset;
        let is_caught_up = session.metadata_offset >= session.registration_offset;
        let mut should_shut_down = request.want_shut_down;
        if let Some(offset) = session.shutdown_offset {
            should_shut_down =
                self.sessions.iter().all(|(id, other)| !self.is_active(*id) || other.metadata_offset >= offset);
        } else if request.want_fence {
            self.fence(id);
        } else if request.want_shut_down && self.partition_ids().iter().any(|p| self.partition(*p).leader == id) {
            count("controlled shutdowns");
            self.change_registration(id, |change| change.in_controlled_shutdown = 1);
            self.remove_from_isrs(id);
            self.session(id).shutdown_offset = Some(self.log.next_offset() - 1);
            should_shut_down = false;
        } else if !request.want_shut_down && is_caught_up && self.is_fenced(id) {
            tracing::info!("broker {id} is unfenced");
            self.change_registration(id, |change| change.fenced = -1);
            self.elect_all(Election::Online);
        }
        if should_shut_down {
            self.fence(id);
        }
        Ok(BrokerHeartbeatResponse {
            is_caught_up,
            is_fenced: self.is_fenced(id),
            should_shut_down,
            ..Default::default()
        })
    }

    pub(super) fn fence_silent_brokers(&mut self) {
        for (id, session) in self.sessions.clone() {
            if session.expires <= sim::elapsed() {
                self.fence(id);
            }
        }
    }

    /// A new active controller counts every unfenced broker as just seen, and knows nothing else of the sessions.
    pub(super) fn reset_sessions(&mut self) {
        for (id, old) in self.sessions.clone() {
            let expires = if self.is_fenced(id) { Duration::ZERO } else { sim::elapsed() + SESSION_TIMEOUT };
            *self.session(id) = Session { expires, metadata_offset: -1, shutdown_offset: None, ..old };
        }
    }

    fn fence(&mut self, id: BrokerId) {
        if !self.is_fenced(id) {
            tracing::info!("broker {id} is fenced");
            self.session(id).shutdown_offset = None;
            self.change_registration(id, |change| change.fenced = 1);
            self.remove_from_isrs(id);
        }
    }

    fn change_registration(&mut self, id: BrokerId, edit: impl FnOnce(&mut BrokerRegistrationChangeRecord)) {
        let broker_epoch = self.broker_epoch(id).expect("a registered broker");
        let mut change = BrokerRegistrationChangeRecord { broker_id: id.0, broker_epoch, ..Default::default() };
        edit(&mut change);
        self.log.append(change);
    }

    pub(super) fn allocate_producer_ids(
        &mut self,
        AllocateProducerIdsRequest { broker_id, broker_epoch }: AllocateProducerIdsRequest,
    ) -> Result<AllocateProducerIdsResponse, ErrorCode> {
        self.check_epoch(broker_id, broker_epoch)?;
        let producer_id_start = self.image().producer_ids().map_or(0, |block| block.next.0);
        let next_producer_id = producer_id_start + i64::from(PRODUCER_ID_BLOCK);
        self.log.append(ProducerIdsRecord { broker_id, broker_epoch, next_producer_id });
        Ok(AllocateProducerIdsResponse { producer_id_start, producer_id_len: PRODUCER_ID_BLOCK, ..Default::default() })
    }
}

fn registration_record(request: &BrokerRegistrationRequest, broker_epoch: i64) -> RegisterBrokerRecord {
    let end_points = request.listeners.iter().map(|listener| register_broker_record::BrokerEndpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = request.features.iter().map(|feature| register_broker_record::BrokerFeature {
        name: feature.name.clone(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    RegisterBrokerRecord {
        broker_id: request.broker_id,
        incarnation_id: request.incarnation_id,
        broker_epoch,
        end_points: end_points.collect(),
        features: features.collect(),
        rack: request.rack.clone(),
        log_dirs: request.log_dirs.clone(),
        ..Default::default()
    }
}
