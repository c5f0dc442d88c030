//! The calls that block their thread, for code that is not `async`.

use std::time::Duration;

use producer_actor::intake::block_on;

use super::{FlushError, Producer, Receipt, SendError, Written};

impl Receipt {
    /// Blocks the thread until the record has its result. It needs no runtime. In async code, await
    /// the receipt instead.
    ///
    /// ```
    /// # use consumer_app::producer::{Output, Producer, SendError};
    /// # fn example(producer: Producer) -> Result<(), SendError> {
    /// let written = producer.try_enqueue(Output::to("orders").value("250"))?.wait()?;
    /// println!("written to partition {}", written.partition);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The record's failure. On the thread that runs the producer, a record without a result gives
    /// [`WouldBlock`](super::SendErrorKind::WouldBlock) at once, and is still sent.
    pub fn wait(mut self) -> Result<Written, SendError> {
        match block_on(self.actor_thread, None, &mut self) {
            Some(result) => result,
            None => Err(SendError::would_block(self.result.topic())),
        }
    }
}

/// # Wait outside async code
impl Producer {
    /// Like [`flush`](Self::flush), but blocks the thread. It needs no runtime.
    ///
    /// ```
    /// # use consumer_app::producer::{Output, Producer};
    /// # fn example(producer: Producer, lines: Vec<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// for line in lines {
    ///     producer.try_enqueue(Output::to("events").value(line))?;
    /// }
    /// producer.flush_blocking()?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As `flush`. On the thread that runs the producer, it returns at once. Records without a
    /// result then count as `unknown`, with [`WouldBlock`](super::SendErrorKind::WouldBlock), and
    /// are still sent.
    pub fn flush_blocking(&self) -> Result<(), FlushError> {
        if let Some(result) = block_on(self.actor_thread, None, self.flush()) {
            return result;
        }
        let (records, topic) = self.sender.pending();
        Err(FlushError {
            not_written: 0,
            unknown: records,
            first: SendError::would_block(topic),
        })
    }

    /// Like [`close`](Self::close), but blocks the thread. It needs no runtime, so `Drop` can call
    /// it.
    ///
    /// ```
    /// struct AuditLog(consumer_app::Producer);
    ///
    /// impl Drop for AuditLog {
    ///     fn drop(&mut self) {
    ///         if let Err(error) = self.0.close_blocking(std::time::Duration::from_secs(10)) {
    ///             eprintln!("{error}");
    ///         }
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`flush_blocking`](Self::flush_blocking). On the thread that runs the producer, the close
    /// continues after this call, for as long as that thread's runtime does.
    pub fn close_blocking(&self, timeout: Duration) -> Result<(), FlushError> {
        match block_on(self.actor_thread, None, self.close(timeout)) {
            Some(result) => result,
            // The actor has not stopped yet, but all its records may have their results.
            None => self.flush_blocking(),
        }
    }
}
