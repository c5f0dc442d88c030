//! Why an attempt fails, and why a processor stops.
//!
//! A handler *marks* an error by wrapping it in `Permanent`, `Outage` or `Overloaded`. The mark
//! decides whether the record is retried, and whether the failure uses an attempt.

use std::any::Any;
use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use processor_machine::{Mark, OverloadSignal};
use record_batch::permanent;

use super::settings::FOREVER;
use crate::{Error, TopicPartition};

/// A server that keeps sending `Retry-After: 0` must not cause a busy loop.
const SHORTEST_DELAY: Duration = Duration::from_millis(10);

/// Any error of a handler or a dead-letter sink.
pub type BoxError = Box<dyn StdError + Send + Sync>;

/// Why a processor stopped. Unfinished records are delivered again after a restart.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ProcessorError {
    /// A setting of the processor is invalid.
    #[error("invalid processor setting: {0}")]
    InvalidSetting(&'static str),
    /// The consumer could not start, failed in a way that needs an operator, or could not make the
    /// final commit.
    #[error(transparent)]
    Consumer(#[from] Error),
    /// A record failed its last attempt.
    #[error(
        "{partition} at offset {offset}: attempt {attempts} failed: {failure}; fix the cause, or use dead_letter_topic or skip_failed"
    )]
    #[non_exhaustive]
    RecordFailed {
        /// The record's partition.
        partition: TopicPartition,
        /// The record's offset.
        offset: i64,
        /// The number of attempts.
        attempts: u32,
        /// The last failure.
        failure: Failure,
    },
    /// A dead letter could not be written.
    #[error("{partition} at offset {offset}: cannot write the dead letter: {cause}")]
    #[non_exhaustive]
    DeadLetterFailed {
        /// The record's partition.
        partition: TopicPartition,
        /// The record's offset.
        offset: i64,
        /// The sink's failure.
        cause: Failure,
    },
    /// Outputs or transactions cannot be written until an operator acts: a topic or an ACL is
    /// missing, the brokers are too old, or another instance has the transactional id. It also
    /// reports failures that outlast the final transaction of a shutdown, and a transaction that
    /// the brokers have [committed only in part](crate::producer::FatalError::PartlyCommitted).
    ///
    /// For a missing or denied topic, the error names the input record, and its source is the
    /// producer's error. [`on_unwritable_topic`](crate::processor::Processor::on_unwritable_topic)
    /// keeps the processor running instead.
    #[error("cannot write the outputs: {0}")]
    CannotWrite(BoxError),
    /// An exactly-once processor cannot read which records the previous owner has written.
    #[error(
        "{partition} at offset {offset}: the commit metadata is damaged or from a newer version, or a mirror has translated its offset, so outputs could be duplicated; upgrade, or reset the group's offset to accept that (--reset-offsets --to-current)"
    )]
    #[non_exhaustive]
    UnreadableCommit {
        /// The partition.
        partition: TopicPartition,
        /// Its committed offset.
        offset: i64,
    },
    /// The actor has stopped, or the service's `poll_ready` has failed. No record is skipped or
    /// dead-lettered for that, except a share group's last delivery, which the broker would drop.
    #[error("the handler is unavailable: {0}")]
    HandlerUnavailable(BoxError),
    /// [`shutdown_on_signals`](crate::processor::Processor::shutdown_on_signals) has stopped a job
    /// before its end. The finished records are committed, so another run continues it.
    #[error("a signal has stopped the job before the end of its topics; run it again to continue")]
    Interrupted,
}

/// Begins with the message, because `main` and `unwrap` print this form.
impl fmt::Debug for ProcessorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Consumer(error) => fmt::Debug::fmt(error, f),
            _ => fmt::Display::fmt(self, f),
        }
    }
}

impl ProcessorError {
    /// A [`CannotWrite`](Self::CannotWrite) that names the input record.
    pub(crate) fn cannot_write(
        partition: &TopicPartition,
        offset: i64,
        cause: impl Into<BoxError>,
    ) -> Self {
        Self::CannotWrite(Box::new(OfInput {
            partition: partition.clone(),
            offset,
            cause: cause.into(),
        }))
    }
}

/// The cause of a failed write, with the input record whose outputs it concerns.
#[derive(Debug, thiserror::Error)]
#[error("{partition} at offset {offset}: {cause}")]
struct OfInput {
    partition: TopicPartition,
    offset: i64,
    #[source]
    cause: BoxError,
}

/// Why one attempt failed. It displays an error with all its sources.
#[derive(Debug)]
#[non_exhaustive]
pub enum Failure {
    /// The call returned an error.
    Error(BoxError),
    /// The call panicked with this message.
    Panicked(String),
    /// The call exceeded this timeout.
    TimedOut(Duration),
    /// A [`PendingDelivery`](crate::processor::PendingDelivery) was dropped without an
    /// acknowledgement, or an actor dropped its reply because it restarted or its future panicked.
    /// The record may not be at fault, so it is never skipped for this.
    Dropped,
}

impl Failure {
    pub(crate) fn panicked(payload: &(dyn Any + Send)) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        Self::Panicked(text.unwrap_or("no message").to_owned())
    }

    /// Whether the error or one of its sources is [`Permanent`], or a failure to decode or encode a
    /// record, such as [`NotDecodable`](crate::NotDecodable), without another mark.
    pub fn is_permanent(&self) -> bool {
        self.mark() == Some(Mark::Permanent)
    }

    /// The outermost mark. A decoding or encoding error that the handler has not marked is
    /// permanent, because a retry converts the same data.
    pub(crate) fn mark(&self) -> Option<Mark> {
        match self.find::<Marked>() {
            Some(marked) => Some(marked.mark),
            // With `RetryAfter`, the handler has requested a retry even of a decoding error.
            None if self.find::<Delayed>().is_some() => None,
            None => self.is_conversion_error().then_some(Mark::Permanent),
        }
    }

    fn is_conversion_error(&self) -> bool {
        matches!(self, Self::Error(error) if permanent::is_in_chain_of(&**error))
    }

    /// Whether the failure suggests that too many calls are running.
    pub(crate) fn strain(&self) -> Option<OverloadSignal> {
        match self {
            Self::TimedOut(_) => Some(OverloadSignal::TimedOut),
            _ => self.find::<Marked>()?.strain,
        }
    }

    /// The delay that the handler has chosen, with `Outage::retry_after` or else with `RetryAfter`.
    pub(crate) fn delay(&self) -> Option<Duration> {
        let of_outage = self.find::<Marked>().and_then(|marked| marked.delay);
        let delay = match of_outage {
            Some(delay) => delay,
            None => self.find::<Delayed>()?.delay,
        };
        Some(delay.clamp(SHORTEST_DELAY, FOREVER))
    }

    /// The outermost error of this type.
    pub(crate) fn find<E: StdError + 'static>(&self) -> Option<&E> {
        let Self::Error(error) = self else {
            return None;
        };
        chain(&**error).find_map(|error| error.downcast_ref())
    }
}

/// The error and all its sources, from the outermost.
fn chain<'a>(
    error: &'a (dyn StdError + 'static),
) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(error) => {
                let mut messages: Vec<_> = chain(&**error).map(ToString::to_string).collect();
                // Many errors repeat their source in their own message.
                messages.dedup_by(|source, outer| outer.ends_with(source.as_str()));
                f.write_str(&messages.join(": "))
            }
            Self::Panicked(message) => write!(f, "panicked: {message}"),
            Self::TimedOut(limit) => write!(f, "timed out after {limit:?}"),
            Self::Dropped => f.write_str("the delivery was dropped without ack"),
        }
    }
}

/// Marks an error that a retry cannot resolve, which makes this attempt the record's last. It is
/// also recognised as the source of another error, and inside `anyhow::Error`. The errors of
/// `value_str`, `value_json` and similar methods are permanent without it.
///
/// [Report a failure](crate::processor#report-a-failure) compares it with the others.
///
/// ```
/// use consumer_app::processor::{BoxError, Delivery, Permanent};
///
/// async fn handle(record: Delivery) -> Result<(), BoxError> {
///     let text = record.value_str()?.unwrap_or_default();
///     let cents: u64 = text.parse().map_err(Permanent::new)?;
///     println!("{cents}");
///     Ok(())
/// }
/// ```
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Permanent(#[source] Marked);

impl Permanent {
    /// Wraps an error or a message.
    pub fn new(error: impl Into<BoxError>) -> Self {
        Self(Marked::new(error.into(), Mark::Permanent))
    }
}

/// Marks an error that is not the record's fault, such as an unavailable database. The record is
/// retried with backoff without using up its attempts, so an outage neither stops the processor nor
/// fills the dead-letter topic. It is recognised like [`Permanent`].
///
/// [Report a failure](crate::processor#report-a-failure) compares it with the others.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Outage(#[source] Marked);

impl Outage {
    /// Wraps an error or a message.
    pub fn new(error: impl Into<BoxError>) -> Self {
        Self(Marked::new(error.into(), Mark::Outage))
    }

    /// Starts no call of this handler for `delay`, as a `Retry-After` header demands of a client.
    /// Running calls continue.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use consumer_app::processor::{BoxError, Outage};
    ///
    /// fn too_many_requests(retry_after: Duration) -> BoxError {
    ///     Outage::new("429 Too Many Requests").retry_after(retry_after).into()
    /// }
    /// ```
    #[must_use]
    pub const fn retry_after(mut self, delay: Duration) -> Self {
        self.0.delay = Some(delay);
        self
    }
}

/// Marks an error by which the dependency rejects a call for lack of capacity, such as HTTP status
/// 429 or 503. It lowers the limit of
/// [`adaptive_concurrency`](crate::processor::Processor::adaptive_concurrency), and the record is
/// retried with backoff without using an attempt. After 2 s of nothing but rejections, and without
/// that setting, it counts as an [`Outage`]. It is recognised like [`Permanent`].
///
/// [Report a failure](crate::processor#report-a-failure) compares it with the others.
///
/// ```
/// use consumer_app::processor::{BoxError, Overloaded};
///
/// fn check(status: u16) -> Result<(), BoxError> {
///     match status {
///         200 => Ok(()),
///         429 | 503 => Err(Overloaded::new(format!("status {status}")).into()),
///         _ => Err(format!("status {status}").into()),
///     }
/// }
/// ```
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct Overloaded(#[source] Marked);

impl Overloaded {
    /// Wraps an error or a message.
    pub fn new(error: impl Into<BoxError>) -> Self {
        Self(Marked {
            strain: Some(OverloadSignal::Overloaded),
            ..Marked::new(error.into(), Mark::Outage)
        })
    }
}

/// An ordinary failure whose retry follows after `delay` instead of the backoff. Other keys
/// continue; to hold them too, use [`Outage::retry_after`]. If the delay ends after the deadline of
/// [`retry_for`](crate::processor::Processor::retry_for), this attempt is the last. It is
/// recognised like [`Permanent`].
///
/// [Report a failure](crate::processor#report-a-failure) compares it with the others.
///
/// ```
/// # use std::time::Duration;
/// use consumer_app::processor::{BoxError, RetryAfter};
///
/// fn account_is_locked() -> BoxError {
///     RetryAfter::new("the account is locked", Duration::from_secs(60)).into()
/// }
/// ```
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct RetryAfter(#[source] Delayed);

impl RetryAfter {
    /// Wraps an error or a message.
    pub fn new(error: impl Into<BoxError>, delay: Duration) -> Self {
        Self(Delayed {
            error: error.into(),
            delay,
        })
    }
}

/// The content of [`Permanent`], [`Outage`] and [`Overloaded`]. It is their source, because a boxed
/// `anyhow::Error` hides the type of its outermost error but not the types of the sources.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
struct Marked {
    #[source]
    error: BoxError,
    mark: Mark,
    /// The delay of [`Outage::retry_after`].
    delay: Option<Duration>,
    /// Set by [`Overloaded`], whose mark is that of an outage.
    strain: Option<OverloadSignal>,
}

impl Marked {
    fn new(error: BoxError, mark: Mark) -> Self {
        Self {
            error,
            mark,
            delay: None,
            strain: None,
        }
    }
}

/// The content of [`RetryAfter`], which is its source for the same reason as [`Marked`].
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
struct Delayed {
    #[source]
    error: BoxError,
    delay: Duration,
}

/// The error of an adapter whose actor or service can take no more records.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unavailable(pub(crate) BoxError);

/// The error of an adapter whose actor still takes records, but will not reply for this one.
#[derive(Debug, thiserror::Error)]
#[error("the actor dropped its reply")]
pub(crate) struct ReplyDropped;

/// The content of `BadRecords`, which is its source for the same reason as [`Marked`].
#[derive(Debug, thiserror::Error)]
#[error("the sink rejected {} of the records{}", .errors.len(), describe_first(.errors))]
pub(crate) struct BadRecordList {
    /// Each bad record's index in the batch, and its error.
    pub(crate) errors: Vec<(usize, RecordError)>,
    /// The handler has stored the records that `errors` does not name.
    pub(crate) are_others_written: bool,
}

pub(crate) type RecordError = Arc<dyn StdError + Send + Sync>;

fn describe_first(errors: &[(usize, RecordError)]) -> String {
    match errors.first() {
        Some((index, error)) => format!(", first at index {index}: {error}"),
        None => String::new(),
    }
}
