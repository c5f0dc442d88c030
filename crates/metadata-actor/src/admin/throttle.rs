//! Reads the throttle time of a response, for which the protocol crate has no trait.

use std::time::Duration;

use kafka_protocol::messages;

/// A response with a `throttle_time_ms`.
pub trait ThrottledResponse: Send + 'static {
    /// For how long the broker reads no further request on the connection (KIP-219).
    fn throttle(&self) -> Duration;
}

macro_rules! throttled {
    ($($response:ident,)*) => {$(
        impl ThrottledResponse for messages::$response {
            fn throttle(&self) -> Duration {
                Duration::from_millis(self.throttle_time_ms.try_into().unwrap_or(0))
            }
        }
    )*};
}

throttled! {
    ConsumerGroupDescribeResponse,
    CreatePartitionsResponse,
    CreateTopicsResponse,
    DeleteGroupsResponse,
    DeleteRecordsResponse,
    DeleteTopicsResponse,
    DescribeConfigsResponse,
    DescribeGroupsResponse,
    FindCoordinatorResponse,
    IncrementalAlterConfigsResponse,
    ListGroupsResponse,
    ListOffsetsResponse,
    MetadataResponse,
    OffsetFetchResponse,
    ShareGroupDescribeResponse,
}
