//! A controller registers its endpoints and supported features: tools find it by the first, and an upgrade of a feature
//! waits for the second (KIP-919).

use crate::node::standalone::broker_start;
use crate::shard::{ControllerChannel, Shard, SharedServices};
use corelog_base::ErrorCode;
use corelog_metadata::features::{LEADER_HANDOVER, LOG_END_REPORTS, REGISTERED, TOPIC_RULES};
use corelog_protocol::messages::ControllerRegistrationRequest;
use corelog_protocol::messages::controller_registration_request::{Feature, Listener};
use corelog_ring::runtime;
use std::time::Duration;

/// 3.7-IV0, the first `metadata.version` with registrations of controllers.
const METADATA_VERSION_MIN: i16 = 15;
const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Returns once the active controller has committed this process's registration.
pub async fn register(shard: &Shard) {
    let request = request(&shard.shared);
    loop {
        // Without a pause: a Java client that meets an unregistered active controller waits until its timeout.
        while shard.image().metadata_version() < METADATA_VERSION_MIN {
            shard.image_taken.listen().await;
        }
        match shard.cluster.send_to_controller(shard, ControllerChannel::Heartbeat, &request, TIMEOUT).await {
            Ok(response) if response.error_code == 0 => return,
            Ok(response) => {
                let error = ErrorCode::from_wire(response.error_code);
                tracing::warn!(%error, "the active controller refused this controller's registration; retrying");
            }
            Err(error) => tracing::warn!(%error, "cannot register this controller; retrying"),
        }
        runtime::sleep(RETRY_BACKOFF).await;
    }
}

fn request(shared: &SharedServices) -> ControllerRegistrationRequest {
    let start = broker_start(shared);
    let listeners = start.endpoints.iter().map(|endpoint| Listener {
        name: (&*endpoint.listener).into(),
        host: (&*endpoint.host).into(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    });
    let features = REGISTERED.iter().map(|feature| Feature {
        name: feature.name.into(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    // It also tells corelog's controllers from Kafka's.
    let reports = Feature { name: LOG_END_REPORTS.into(), min_supported_version: 0, max_supported_version: 1 };
    let handover = Feature { name: LEADER_HANDOVER.into(), ..reports.clone() };
    let rules = Feature { name: TOPIC_RULES.into(), ..reports.clone() };
    ControllerRegistrationRequest {
        controller_id: start.id.0,
        incarnation_id: start.incarnation_id,
        zk_migration_ready: false,
        listeners: listeners.collect(),
        features: features.chain([reports, handover, rules]).collect(),
    }
}
