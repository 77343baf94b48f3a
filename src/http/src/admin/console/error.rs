//! Why a request of the console failed: an HTTP status and a sentence for the user.

use crate::http_server::NoMemory;
use corelog_base::ErrorCode;
use http::StatusCode;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug)]
pub struct Error {
    pub status: StatusCode,
    pub message: String,
}

impl From<NoMemory> for Error {
    fn from(error: NoMemory) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl Error {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Fails for an error code of a Kafka response. `action` completes "Cannot ...".
    pub fn check(action: &str, code: i16, detail: Option<&str>) -> Result<()> {
        use ErrorCode::*;
        let error = ErrorCode::from_wire(code);
        let status = match error {
            None => return Ok(()),
            TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed => StatusCode::FORBIDDEN,
            UnknownTopicOrPartition | GroupIdNotFound => StatusCode::NOT_FOUND,
            NotLeaderOrFollower
            | LeaderNotAvailable
            | OffsetNotAvailable
            | NotCoordinator
            | CoordinatorLoadInProgress
            | RequestTimedOut
            | KafkaStorageError => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        let detail = detail.filter(|detail| !detail.is_empty()).unwrap_or(error.name());
        Err(Self::new(status, format!("Cannot {action}: {detail}")))
    }
}
