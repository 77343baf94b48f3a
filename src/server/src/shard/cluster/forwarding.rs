//! Passing requests on to the active controller, and knowing which versions of them it accepts.

use super::{Cluster, ControllerChannel};
use crate::shard::Shard;
use corelog_base::ErrorCode;
use corelog_cluster::peer::envelope::{self, Origin};
use corelog_cluster::peer::{self, Cause, PeerError};
use corelog_protocol::Request;
use corelog_protocol::messages::{ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a request waits for a controller, as in Kafka.
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(60);
/// `kraft.version` can change without an election.
const VERSIONS_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// Every KRaft controller supports it.
const CREATE_TOPICS_VERSION: i16 = 7;

impl Cluster {
    /// Sends a client's request to the controller in an Envelope. Failures are logged.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT without a controller, UNSUPPORTED_VERSION where it lacks `version`, and UNKNOWN_SERVER_ERROR
    /// for what is wrong between it and this broker.
    pub async fn forward<R: Request>(
        &self,
        shard: &Shard,
        origin: &Origin,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ErrorCode> {
        let failed = |cause: Cause| forwarding_failed(R::NAME, &PeerError { node: self.active_controller(), cause });
        let wrapped = envelope::wrap(origin, request, version).map_err(|e| failed(e.into()))?;
        let sent = self.send_to_controller(shard, ControllerChannel::Forwarding, &wrapped, FORWARDING_TIMEOUT).await;
        let response = sent.map_err(|e| forwarding_failed(R::NAME, &e))?;
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => {
                envelope::open::<R>(response.response_data.unwrap_or_default(), version).map_err(|e| failed(e.into()))
            }
            ErrorCode::UnsupportedVersion => Err(ErrorCode::UnsupportedVersion),
            error => Err(failed(Cause::InvalidResponse(format!("the Envelope was refused with {error}")))),
        }
    }

    /// Asks for topics as the client `origin`, or else as this broker.
    pub(in crate::shard) async fn create_topics_at_controller(
        &self,
        shard: &Shard,
        origin: Option<&Origin>,
        request: &CreateTopicsRequest,
    ) -> Result<CreateTopicsResponse, ErrorCode> {
        if let Some(origin) = origin {
            return self.forward(shard, origin, request, CREATE_TOPICS_VERSION).await;
        }
        let sent = self.send_to_controller(shard, ControllerChannel::Forwarding, request, FORWARDING_TIMEOUT).await;
        sent.map_err(|e| forwarding_failed("CreateTopicsRequest", &e))
    }

    /// The APIs and features of the controller that was active last.
    pub fn controller_versions(&self) -> Option<Arc<ApiVersionsResponse>> {
        self.controller_versions.borrow().clone()
    }
}

fn forwarding_failed(request: &str, error: &PeerError) -> ErrorCode {
    tracing::warn!(%error, "forwarding a {request} to the controller failed");
    if error.is_retriable() && !matches!(error.cause, Cause::InvalidResponse(_)) {
        ErrorCode::RequestTimedOut
    } else {
        ErrorCode::UnknownServerError
    }
}

/// Keeps [`Cluster::controller_versions`] current on all cores.
pub(super) async fn follow_controller_versions(shard: Rc<Shard>) {
    let request = peer::api_versions_request();
    loop {
        let asked = shard.cluster.active_controller();
        let sent =
            shard.cluster.send_to_controller(&shard, ControllerChannel::Forwarding, &request, FORWARDING_TIMEOUT).await;
        // An unreachable controller is reported by the heartbeats.
        if let Some(versions) = sent.ok().filter(|versions| versions.error_code == 0).map(Arc::new) {
            shard.cluster.update_all_cores(&shard, move |cluster| {
                drop(cluster.controller_versions.replace(Some(versions.clone())))
            });
        }
        let elected = shard.cluster.controller.other_than(asked.as_ref());
        peer::before(shard.now().mono.plus(VERSIONS_REFRESH_INTERVAL), elected).await;
    }
}
