use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::FaultId;

/// The combined effect of all faults on one request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    pub(crate) before: FaultStage,
    pub(crate) after: FaultStage,
    pub(crate) errors: Vec<ForcedError>,
    pub(crate) throttle: Duration,
    pub(crate) response: Option<CustomResponse>,
    /// The faults that truncate or corrupt the response, if it is long enough.
    pub(crate) bytes: Vec<FaultId>,
}

/// The faults that act either before or after a request is applied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FaultStage {
    pub(crate) delay: Duration,
    pub(crate) ending: Option<Ending>,
}

/// How a request ends without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Silence,
    Close,
}

/// An injected response.
#[derive(Clone, Debug)]
pub(crate) struct CustomResponse {
    pub(crate) bytes: Bytes,
    /// Whether the broker prepends the length and response header.
    pub(crate) framed: bool,
    pub(crate) after_applying: bool,
}

/// An injected error code, which overrides the real result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForcedError {
    pub(crate) error: ResponseError,
    pub(crate) after_applying: bool,
    pub(super) topic: Option<Arc<str>>,
    pub(super) partition: Option<i32>,
}

impl ForcedError {
    /// Whether the error belongs in the top-level field of responses that have one.
    pub(crate) fn is_top_level(&self) -> bool {
        self.topic.is_none()
    }

    /// Whether the error applies to this partition.
    pub(crate) fn is_at(&self, topic: &str, partition: i32) -> bool {
        self.topic.as_deref().is_none_or(|own| own == topic)
            && self.partition.is_none_or(|own| own == partition)
    }

    /// Whether the error applies to the whole topic, for responses with a topic-level code.
    pub(crate) fn is_at_topic(&self, topic: &str) -> bool {
        self.topic.as_deref().is_none_or(|own| own == topic) && self.partition.is_none()
    }
}
