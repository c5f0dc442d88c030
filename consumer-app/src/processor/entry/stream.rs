//! The entry point that leaves the handler calls to the application.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::stream::{self, Stream, StreamExt};
use processor_machine::{Finish, RouteId};
use tracing::Span;

use crate::processor::attempt::Attempt;
use crate::processor::driver::start::Processor;
use crate::processor::model::{BoxError, Delivery, EntryPoint, Failure, ProcessorError};
use crate::processor::shared::time_slice::TimeSlice;

impl<S: Future + Send + 'static> Processor<S> {
    /// Starts the processor and returns its records, to be [acknowledged](PendingDelivery::ack) in
    /// any order. At most [`concurrency`](Self::concurrency) are pending at a time, and the
    /// [`order`](Self::order) applies: the next record of a key follows the acknowledgement of the
    /// previous one.
    ///
    /// The stream ends after the final commit of a [shutdown](Self::shutdown_on), or after one
    /// error. Dropping it stops the processor in the background.
    ///
    /// ```
    /// use futures_util::StreamExt;
    /// # async fn charge(_: Option<&[u8]>) -> std::io::Result<()> { Ok(()) }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), consumer_app::processor::ProcessorError> {
    /// let mut deliveries = builder.processor(["payments"]).stream().await?;
    /// while let Some(delivery) = deliveries.next().await {
    ///     let delivery = delivery?;
    ///     tokio::spawn(async move {
    ///         match charge(delivery.value()).await {
    ///             Ok(()) => delivery.ack(),
    ///             Err(error) => delivery.fail(error),
    ///         }
    ///     });
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The settings are invalid, or include a [`handler_timeout`](Self::handler_timeout).
    pub async fn stream(
        mut self,
    ) -> Result<
        impl Stream<Item = Result<PendingDelivery, ProcessorError>> + Send + Unpin + 'static,
        ProcessorError,
    > {
        self.reject_handler_timeout()?;
        self.settings.entry_point = EntryPoint::Stream;
        let (running, shutdown, _) = self.start().await?;
        let shared = Arc::clone(&running.shared);
        // A task watches the shutdown signal, because the stream is not polled while the
        // application is busy.
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = shared.stopping.wait() => {}
                stopper = Arc::clone(&shared.signal).watch(shutdown.first()) => shared.request_shutdown(stopper),
            }
        });
        // The state becomes `None` after an error, which ends the stream.
        let deliveries = stream::unfold(Some((running, TimeSlice::new())), |state| async {
            let (mut running, mut slice) = state?;
            let shared = Arc::clone(&running.shared);
            shared.is_stream_waiting.store(true, Ordering::Relaxed);
            // A share group acquires records only while the stream waits for one.
            if shared.settings.is_share_group() {
                shared.intake_changed.notify_one();
            }
            tokio::select! {
                biased;
                mut attempt = Attempt::next(&shared, RouteId::ONLY, &mut slice) => {
                    // Dropping the meter reports the start of the call to the rate limits.
                    attempt.meter = None;
                    shared.is_stream_waiting.store(false, Ordering::Relaxed);
                    let pending = PendingDelivery {
                        record: attempt.first.clone(),
                        span: attempt.first.span(),
                        attempt: Some(attempt),
                    };
                    Some((Ok(pending), Some((running, slice))))
                }
                result = running.result() => match result {
                    Ok(()) => None,
                    // The error is the stream's last item.
                    Err(error) => Some((Err(error), None)),
                },
            }
        });
        Ok(deliveries.fuse().boxed())
    }
}

/// A [`Delivery`] that awaits its acknowledgement. Dropping it counts as a failed attempt, except
/// during shutdown. A dropped record is never skipped: after its last attempt it becomes a dead
/// letter or stops the processor.
///
/// [Record types](crate#record-types) compares it with the others.
#[must_use = "a delivery that is dropped without `ack` counts as failed"]
pub struct PendingDelivery {
    record: Delivery,
    span: Span,
    /// `None` once the delivery has been acknowledged or has failed.
    attempt: Option<Attempt>,
}

impl PendingDelivery {
    /// Marks the record as finished. Has no effect on commits once its partition has been released.
    pub fn ack(mut self) {
        if let Some(mut attempt) = self.attempt.take() {
            // The application's work is not visible here, so it counts as a use of the dependency
            // unless it has called `exclude_from_breaker`.
            attempt.note_contact(true, |_| true);
            attempt.finish(Finish::Succeeded);
        }
    }

    /// Fails the attempt, like a handler that returns `error`.
    pub fn fail(mut self, error: impl Into<BoxError>) {
        if let Some(attempt) = self.attempt.take() {
            attempt.fail(Failure::Error(error.into()));
        }
    }

    /// The attempt's `process` span, to instrument the work with.
    pub const fn span(&self) -> &Span {
        &self.span
    }
}

impl Deref for PendingDelivery {
    type Target = Delivery;

    fn deref(&self) -> &Delivery {
        &self.record
    }
}

impl Drop for PendingDelivery {
    fn drop(&mut self) {
        if let Some(attempt) = self.attempt.take()
            && !attempt.shared.stopping.initialized()
        {
            attempt.fail(Failure::Dropped);
        }
    }
}

impl std::fmt::Debug for PendingDelivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PendingDelivery")
            .field(&self.record)
            .finish()
    }
}
