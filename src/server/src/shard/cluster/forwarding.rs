//! Passing requests on to the active controller, and knowing which versions of them it accepts.

use super::ControllerChannel;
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

impl Shard {
    /// Sends a client's request to the controller in an Envelope. Failures are logged.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT without a controller, UNSUPPORTED_VERSION where it lacks `version`, and UNKNOWN_SERVER_ERROR
    /// for what is wrong between it and this broker.
    pub async fn forward<R: Request>(
        &self,
        origin: &Origin,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ErrorCode> {
        let failed =
            |cause: Cause| self.forwarding_failed(R::NAME, &PeerError { node: self.active_controller(), cause });
        let wrapped = envelope::wrap(origin, request, version).map_err(|e| failed(e.into()))?;
        let sent = self.send_to_controller(ControllerChannel::Forwarding, &wrapped, FORWARDING_TIMEOUT).await;
        let response = sent.map_err(|e| self.forwarding_failed(R::NAME, &e))?;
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
        origin: Option<&Origin>,
        request: &CreateTopicsRequest,
    ) -> Result<CreateTopicsResponse, ErrorCode> {
        if let Some(origin) = origin {
            return self.forward(origin, request, CREATE_TOPICS_VERSION).await;
        }
        let sent = self.send_to_controller(ControllerChannel::Forwarding, request, FORWARDING_TIMEOUT).await;
        sent.map_err(|e| self.forwarding_failed("CreateTopicsRequest", &e))
    }

    fn forwarding_failed(&self, request: &str, error: &PeerError) -> ErrorCode {
        tracing::warn!(%error, "forwarding a {request} to the controller failed");
        if error.is_retriable() && !matches!(error.cause, Cause::InvalidResponse(_)) {
            ErrorCode::RequestTimedOut
        } else {
            ErrorCode::UnknownServerError
        }
    }

    /// The APIs and features of the controller that was active last.
    pub fn controller_versions(&self) -> Option<Arc<ApiVersionsResponse>> {
        self.cluster.controller_versions.borrow().clone()
    }

    /// Keeps [`Self::controller_versions`] current on all cores.
    pub(super) async fn follow_controller_versions(self: Rc<Self>) {
        let request = peer::api_versions_request();
        loop {
            let asked = self.active_controller();
            let sent = self.send_to_controller(ControllerChannel::Forwarding, &request, FORWARDING_TIMEOUT).await;
            // An unreachable controller is reported by the heartbeats.
            if let Some(versions) = sent.ok().filter(|versions| versions.error_code == 0).map(Arc::new) {
                self.update_all_cores(move |cluster| drop(cluster.controller_versions.replace(Some(versions.clone()))));
            }
            let elected = self.cluster.controller.other_than(asked.as_ref());
            peer::before(self.now().mono.plus(VERSIONS_REFRESH_INTERVAL), elected).await;
        }
    }
}
