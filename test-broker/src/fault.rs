//! Fault injection: what fails, for which requests, and how often.

mod armed;
mod plan;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

pub(crate) use armed::Faults;
pub(crate) use plan::{Ending, FaultStage, ForcedError, Plan};

/// A failure for [`TestBroker::inject`](crate::TestBroker::inject).
///
/// A fault hits every request unless restricted by [`on`](Self::on), [`node`](Self::node),
/// [`topic`](Self::topic), [`partition`](Self::partition) or [`times`](Self::times). All matching
/// faults apply, in injection order.
///
/// ```
/// use std::time::Duration;
/// use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), test_broker::Error> {
/// let broker = TestBroker::builder().topic("orders", 1).start_in_memory()?;
///
/// // The next two fetches of this partition fail.
/// let moved = broker.inject(
///     Fault::error(ResponseError::NotLeaderOrFollower)
///         .on(ApiKey::Fetch)
///         .partition("orders", 0)
///         .times(2),
/// );
/// // Node 1 is slow until the fault is removed.
/// let slow = broker.inject(Fault::delay(Duration::from_millis(200)).node(1));
/// // A produced batch is written, but the producer gets no response.
/// broker.inject(Fault::silence().on(ApiKey::Produce).after_applying().times(1));
///
/// broker.remove_fault(slow);
/// assert_eq!(broker.fault_hits(moved), 0);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Fault {
    node: Option<i32>,
    api: Option<ApiKey>,
    topic: Option<Arc<str>>,
    partition: Option<i32>,
    times: Option<u32>,
    after_applying: bool,
    action: Action,
}

#[derive(Clone, Debug)]
enum Action {
    Delay(Duration),
    Silence,
    Close,
    Error(ResponseError),
    AcknowledgeError(ResponseError),
    Throttle(Duration),
    Truncate(usize),
    Flip { at: usize, mask: u8 },
    FlipRecords { at: usize, mask: u8 },
    Records(Bytes),
    Body(Bytes),
    Raw(Bytes),
}

impl Fault {
    fn new(action: Action) -> Self {
        Self {
            node: None,
            api: None,
            topic: None,
            partition: None,
            times: None,
            after_applying: false,
            action,
        }
    }

    /// Delays the request or, with [`after_applying`](Self::after_applying), its response. Later
    /// requests on the connection wait too. A delayed request is applied even if the client has
    /// closed the connection meanwhile, like one that was held up in the network.
    pub fn delay(delay: Duration) -> Self {
        Self::new(Action::Delay(delay))
    }

    /// Never responds to this or any later request on the connection, which stays open.
    pub fn silence() -> Self {
        Self::new(Action::Silence)
    }

    /// Closes the connection without a response.
    pub fn close() -> Self {
        Self::new(Action::Close)
    }

    /// Returns an error code; use [`ResponseError::Unknown`] for unnamed codes.
    ///
    /// If restricted to a topic or partition, only that entry fails. Otherwise it sets the
    /// top-level error code where one exists (Fetch v7+, ApiVersions, InitProducerId,
    /// AddOffsetsToTxn, EndTxn, Metadata v13+, the share APIs), or else that of every topic or
    /// partition. For a partition of a ShareFetch it sets the fetch error; the acknowledgements are
    /// still applied. For a partition of an AddPartitionsToTxn, the others fail with
    /// OPERATION_NOT_ATTEMPTED.
    pub fn error(error: ResponseError) -> Self {
        Self::new(Action::Error(error))
    }

    /// Fails a partition's acknowledgements in a ShareFetch or ShareAcknowledge. Each partition
    /// that carries acknowledgements counts as one hit.
    pub fn acknowledge_error(error: ResponseError) -> Self {
        Self::new(Action::AcknowledgeError(error))
    }

    /// Sets `throttle_time_ms` and mutes the connection for that long (KIP-219). As in Kafka, a
    /// Fetch response is empty, and a ShareFetch response lacks the records that it has acquired.
    pub fn throttle(time: Duration) -> Self {
        Self::new(Action::Throttle(time))
    }

    /// Sends the first `bytes` bytes of the response, including the length prefix, then
    /// disconnects. Responses that fit are unaffected and do not count as hits.
    pub fn truncate(bytes: usize) -> Self {
        Self::new(Action::Truncate(bytes))
    }

    /// XORs byte `at` of the response with `mask`. Bytes 0 to 3 are the length, 4 to 7 the
    /// correlation id. Shorter responses are unaffected and do not count as hits.
    pub fn flip(at: usize, mask: u8) -> Self {
        Self::new(Action::Flip { at, mask })
    }

    /// XORs byte `at` of a partition's records in a Fetch response with `mask`. A v2 batch's first
    /// record starts at byte 61, covered by the CRC. Shorter data is unaffected and does not count
    /// as a hit. Also works [`on`](Self::on) ShareFetch.
    pub fn flip_records(at: usize, mask: u8) -> Self {
        Self::new(Action::FlipRecords { at, mask }).on(ApiKey::Fetch)
    }

    /// Responds to a Fetch immediately, with arbitrary bytes as the partition's records.
    /// [`on`](Self::on) ShareFetch, they replace the batches of the records that are acquired.
    pub fn records(records: impl Into<Bytes>) -> Self {
        Self::new(Action::Records(records.into())).on(ApiKey::Fetch)
    }

    /// Responds with this body, after a valid length prefix and header.
    #[doc(alias = "response_body")]
    pub fn answer_body(body: impl Into<Bytes>) -> Self {
        Self::new(Action::Body(body.into()))
    }

    /// Responds with exactly these bytes, adding no length prefix.
    #[doc(alias = "raw_response")]
    pub fn answer_raw(bytes: impl Into<Bytes>) -> Self {
        Self::new(Action::Raw(bytes.into()))
    }

    /// Restricts the fault to requests of this API.
    pub fn on(mut self, api: ApiKey) -> Self {
        self.api = Some(api);
        self
    }

    /// Restricts the fault to requests to this node.
    pub fn node(mut self, node: i32) -> Self {
        self.node = Some(node);
        self
    }

    /// Restricts the fault to requests for this topic. A Fetch or ShareFetch covers all partitions
    /// of its session, listed or not.
    pub fn topic(mut self, topic: &str) -> Self {
        self.topic = Some(Arc::from(topic));
        self
    }

    /// Restricts the fault to requests for this partition.
    pub fn partition(mut self, topic: &str, partition: i32) -> Self {
        self.partition = Some(partition);
        self.topic(topic)
    }

    /// Limits the fault to this many hits; unlimited by default.
    pub fn times(mut self, times: u32) -> Self {
        self.times = Some(times);
        self
    }

    /// Applies the request before the fault: appends the records, creates the topic or updates the
    /// session.
    pub fn after_applying(mut self) -> Self {
        self.after_applying = true;
        self
    }
}

/// Identifies an injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FaultId(u64);
