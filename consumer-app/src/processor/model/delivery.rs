//! The record that a handler receives.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use processor_machine::Keyed;
use record_batch::PackedRecord;
use tracing::Span;

use super::assignment::Assignment;
use super::dead_letter::Origin;
use super::error::BoxError;
use crate::decode::{decode_field, decoders};
use crate::{Field, Headers, NotDecodable, OwnedRecord, TimestampType, TopicPartition};

/// A record copied out of its batch, so that a slow record does not retain a whole Fetch response.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) assignment: Arc<Assignment>,
    pub(crate) record: PackedRecord,
    /// The number of schema lookups that are running for this record. A `handler_timeout` during
    /// one counts as an outage.
    pub(crate) lookups: AtomicU32,
    /// The handler has called [`Delivery::exclude_from_breaker`] for this record.
    pub(crate) is_excluded: AtomicBool,
    /// In a share group, how often the broker has delivered the record.
    pub(crate) delivery_count: Option<u16>,
    /// Where a dead letter came from, in a redrive.
    pub(crate) origin: Option<Box<Origin>>,
}

/// A record in the scheduler. `None` is a small one, which the scheduler keeps in a buffer with
/// others, and which is copied for each call.
pub(crate) type Input = Option<Arc<Received>>;

impl Received {
    #[inline]
    pub(crate) fn new(assignment: Arc<Assignment>, record: PackedRecord) -> Self {
        Self {
            assignment,
            record,
            lookups: 0.into(),
            is_excluded: false.into(),
            delivery_count: None,
            origin: None,
        }
    }

    /// The offset in the assigned partition, whatever its origin.
    pub(crate) fn offset(&self) -> i64 {
        self.record.as_record().offset()
    }
}

impl Keyed for Received {
    fn timestamp(&self) -> Option<i64> {
        Some(self.record.as_record().timestamp())
    }

    fn key(&self) -> Option<&[u8]> {
        self.record.as_record().key()
    }
}

/// An owned record with the accessors of [`Record`](crate::Record). Cloning it copies no data.
///
/// In a [redrive](crate::processor::Processor::redrive), the topic, partition, offset and timestamp
/// are those of the original record.
///
/// [Record types](crate#record-types) compares it with the others.
#[derive(Clone)]
pub struct Delivery {
    pub(crate) received: Arc<Received>,
    pub(crate) attempt: u32,
    pub(crate) span: CallSpan,
}

/// The span of a delivery's call. The reference is weak, so that a delivery which the application
/// keeps, or an output that shares its value, does not delay the end of the span.
#[derive(Clone)]
pub(crate) struct CallSpan(Weak<Span>);

// `Span` lacks these traits because of its subscriber, but a released `Delivery` has them. A panic
// cannot leave the reference inconsistent, since it never changes.
impl UnwindSafe for CallSpan {}
impl RefUnwindSafe for CallSpan {}

impl CallSpan {
    pub(crate) const NONE: Self = Self(Weak::new());

    pub(crate) fn of(span: &Arc<Span>) -> Self {
        Self(Arc::downgrade(span))
    }
}

impl Delivery {
    /// The delivery for the attempt that follows `failures` failed ones.
    #[inline]
    pub(crate) const fn after(failures: u32, received: Arc<Received>) -> Self {
        let attempt = failures.saturating_add(1);
        Self {
            received,
            attempt,
            span: CallSpan::NONE,
        }
    }

    fn origin(&self) -> Option<&Origin> {
        self.received.origin.as_deref()
    }

    /// The attempt, from 1. The count restarts when the partition is assigned again.
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// In a [share group](crate::processor::Processor::share_group), how often the broker has
    /// delivered the record, from 1. Retries do not increase it.
    pub fn delivery_count(&self) -> Option<u16> {
        self.received.delivery_count
    }

    /// The `process` span of this record's call, which the records of a batch share. A handler's
    /// future already runs in it. Enter it for work that runs elsewhere, as in an actor. It is
    /// disabled if no subscriber wants it, and after the call has ended.
    ///
    /// ```
    /// # use consumer_app::processor::Delivery;
    /// fn book(payment: &Delivery) {
    ///     let _entered = payment.span().entered();
    ///     tracing::info!("booking"); // The line has the topic, the partition and the offset.
    /// }
    /// ```
    pub fn span(&self) -> Span {
        match self.span.0.upgrade() {
            Some(span) => Span::clone(&span),
            None => Span::none(),
        }
    }

    pub(crate) fn lookups(&self) -> &AtomicU32 {
        &self.received.lookups
    }

    /// The topic.
    pub fn topic(&self) -> &str {
        self.topic_partition().topic()
    }

    /// The partition index.
    pub fn partition(&self) -> i32 {
        self.topic_partition().partition()
    }

    /// Topic and partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        match self.origin() {
            Some(origin) => &origin.partition,
            None => &self.received.assignment.partition,
        }
    }

    /// The offset in the partition.
    pub fn offset(&self) -> i64 {
        match self.origin() {
            Some(origin) => origin.offset,
            None => self.received.offset(),
        }
    }

    /// Unix time in milliseconds, or -1 if absent.
    pub fn timestamp(&self) -> i64 {
        let original = self.origin().and_then(|origin| origin.timestamp);
        original.unwrap_or_else(|| self.received.record.as_record().timestamp())
    }

    /// Whether the producer or the broker set the timestamp.
    pub fn timestamp_type(&self) -> TimestampType {
        self.received.record.as_record().timestamp_type()
    }

    /// The epoch of the leader that appended it, if its format has one.
    pub fn leader_epoch(&self) -> Option<i32> {
        // In a redrive, the epoch is the dead letter's and does not match the original offset.
        if self.origin().is_some() {
            return None;
        }
        self.received.record.as_record().leader_epoch()
    }

    /// The key; `None` is null.
    pub fn key(&self) -> Option<&[u8]> {
        self.received.record.as_record().key()
    }

    /// The value; `None` is null.
    pub fn value(&self) -> Option<&[u8]> {
        self.received.record.as_record().value()
    }

    /// The value as shared bytes, without a copy.
    pub fn value_bytes(&self) -> Option<Bytes> {
        self.value().map(|_| Bytes::from_owner(Value(self.clone())))
    }

    /// The headers, in order and including duplicate names.
    pub fn headers(&self) -> Headers<'_> {
        self.received.record.as_record().headers()
    }

    /// A copy of the record, without its partition. In a redrive it has the offset and the
    /// timestamp of the dead letter.
    pub fn to_owned(&self) -> OwnedRecord {
        self.received.record.as_record().to_owned()
    }

    decoders!();

    /// Applies a custom decoder to a non-null key or value. It fails like
    /// [`Record::decode`](crate::Record::decode).
    pub fn decode<'a, T, E: Into<BoxError>>(
        &'a self,
        field: Field,
        decoder: impl FnOnce(&'a [u8]) -> Result<T, E>,
    ) -> Result<Option<T>, NotDecodable> {
        let partition = &self.received.assignment.partition;
        let record = &self.received.record;
        decode_field(partition, record.as_record(), field, decoder)
    }

    /// Reports that the handler has finished this record without its dependency, so that the
    /// [circuit breaker](crate::processor::Processor::circuit_breaker) does not take the success
    /// for a recovery. Nor does that success permit retries during an
    /// [`Outage`](crate::processor::Outage). The mark lasts for one call, and a batch is excluded
    /// if all its successful records are.
    ///
    /// ```
    /// # use consumer_app::processor::{BoxError, Delivery};
    /// # async fn book(_: &Delivery) -> Result<(), BoxError> { Ok(()) }
    /// async fn handle(record: Delivery) -> Result<(), BoxError> {
    ///     if record.key() == Some(b"heartbeat") {
    ///         record.exclude_from_breaker();
    ///         return Ok(());
    ///     }
    ///     book(&record).await
    /// }
    /// ```
    pub fn exclude_from_breaker(&self) {
        self.received.is_excluded.store(true, Ordering::Relaxed);
        self.received.assignment.note_exclusion();
    }

    /// Completes when the processor has stopped waiting for this record's partition: it was lost,
    /// or has drained for a revocation or shutdown. Handler futures are dropped at that point. Work
    /// that runs elsewhere, as in a stream or an actor, should stop too.
    pub async fn cancelled(&self) {
        self.received.assignment.cancelled().await;
    }

    /// Whether [`cancelled`](Self::cancelled) has completed.
    pub fn is_cancelled(&self) -> bool {
        self.received.assignment.is_cancelled()
    }
}

/// Keeps a record alive for the `Bytes` of its value.
struct Value(Delivery);

impl AsRef<[u8]> for Value {
    fn as_ref(&self) -> &[u8] {
        self.0.value().unwrap_or_default()
    }
}

/// The reply is the acknowledgement; see
/// [`Processor::start_actor`](crate::processor::Processor::start_actor).
impl actix::Message for Delivery {
    type Result = Result<(), BoxError>;
}

impl std::fmt::Debug for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Delivery")
            .field("partition", &format_args!("{}", self.topic_partition()))
            .field("offset", &self.offset())
            .field("attempt", &self.attempt)
            .finish_non_exhaustive()
    }
}
