//! Why a request of the console failed: an HTTP status and a sentence for the user.

use crate::admin::http::Status;
use crate::base::ErrorCode;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug)]
pub struct Error {
    pub status: Status,
    pub message: String,
}

impl Error {
    pub fn new(status: Status, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Status::BadRequest, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(Status::Forbidden, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Status::NotFound, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Status::Unavailable, message)
    }

    /// Fails for an error code of a Kafka response. `action` completes "Cannot ...".
    pub fn check(action: &str, code: i16, detail: Option<&str>) -> Result<()> {
        use ErrorCode::*;
        let error = ErrorCode::from_wire(code);
        let status = match error {
            None => return Ok(()),
            TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed => Status::Forbidden,
            UnknownTopicOrPartition | GroupIdNotFound => Status::NotFound,
            NotLeaderOrFollower | NotCoordinator | CoordinatorLoadInProgress | RequestTimedOut | KafkaStorageError => {
                Status::Unavailable
            }
            _ => Status::BadRequest,
        };
        let detail = detail.filter(|detail| !detail.is_empty()).unwrap_or(error.name());
        Err(Self::new(status, format!("Cannot {action}: {detail}")))
    }
}
