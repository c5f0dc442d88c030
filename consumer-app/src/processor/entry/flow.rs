//! The settings that decide how fast and how far a processor runs.

use std::time::Duration;

use processor_machine::WhenFull;

use crate::processor::driver::start::Processor;
use crate::processor::model::{FOREVER, rate};

impl<S> Processor<S> {
    /// Starts at most `calls` handler calls in any `period`, retries included. A batch is one call. A record that waits for the limit
    /// occupies no slot, and its [`handler_timeout`](Self::handler_timeout) has not begun.
    ///
    /// The calls of a period may start together. To spread them, divide both numbers.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor(["orders"]).rate_limit(100, Duration::from_secs(1));
    /// # }
    /// ```
    pub fn rate_limit(mut self, calls: u32, period: Duration) -> Self {
        self.settings.rate = rate(calls, period);
        self
    }

    /// Adapts the number of simultaneous calls to what the handler's dependency can take, up to [`concurrency`](Self::concurrency).
    /// `call_time` is the highest acceptable median time of a successful call, and should exceed that of an unloaded one. For
    /// [`run_batches`](Self::run_batches), that is a full batch.
    ///
    /// The limit starts at 4, and rises while all its slots are in use. It falls when most calls take longer than `call_time`, when
    /// calls exceed [`handler_timeout`](Self::handler_timeout), and when the handler returns
    /// [`Overloaded`](crate::processor::Overloaded). [`run_sink`](Self::run_sink) rejects this setting.
    ///
    /// If half the limit does not shorten slow calls, the limit returns and the health reports it. Mark cache hits with
    /// [`exclude_from_breaker`](crate::processor::Delivery::exclude_from_breaker), so that their times do not count.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder
    ///     .processor(["orders"])
    ///     .concurrency(1000)
    ///     .adaptive_concurrency(Duration::from_millis(50));
    /// # }
    /// ```
    pub const fn adaptive_concurrency(mut self, call_time: Duration) -> Self {
        self.settings.policy.target_call_time = Some(call_time);
        self
    }

    /// Starts no call for a record before its timestamp plus `delay`. A partition waits at its first record that is not due, without
    /// using a slot or an attempt. It needs a consumer group.
    ///
    /// If a timestamp is missing or in the future, the delay counts from when this member first saw that the record exists. The
    /// topic's retention must exceed the delay, which is at most 365 days; a longer one is shortened to that.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor(["reminders"]).delay(Duration::from_secs(3600));
    /// # }
    /// ```
    pub fn delay(mut self, delay: Duration) -> Self {
        self.settings.policy.delay = Some(delay.min(FOREVER));
        self
    }

    /// Retries a record for `duration` after its first failure, instead of the default five attempts. If
    /// [`max_attempts`](Self::max_attempts) is set too, the first limit that is reached applies. A `duration` above 365 days is
    /// shortened to that.
    ///
    /// In a consumer group, the commit stores the first failure of the record at the committed offset, so its deadline survives
    /// restarts and rebalances. Failed records take room meanwhile. With a long deadline, choose what happens when that is gone:
    /// [`on_full_commit_metadata`](Self::on_full_commit_metadata) or [`give_up_when_full`](Self::give_up_when_full).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder
    ///     .processor(["orders"])
    ///     .retry_for(Duration::from_secs(3600))
    ///     .dead_letter_topic("orders.dlq");
    /// # }
    /// ```
    pub fn retry_for(mut self, duration: Duration) -> Self {
        self.settings.policy.retry_for = Some(duration.min(FOREVER));
        self
    }

    /// Gives failed records up before their deadline when they have nearly filled a partition, so that its other records continue.
    /// By default, the partition waits instead. This suits a service that can replay dead letters more easily than it can stop.
    ///
    /// Once failed records and those behind their keys take most of the partition's commit metadata or share of the memory, the oldest
    /// gets a last attempt. If that fails, the record is skipped or becomes a dead letter. **So do the good records of a dependency
    /// that is partly down,** unless the handler returns [`Outage`](crate::processor::Outage) for them.
    ///
    /// Each of the handler's latest 32 successes pays for one such record, so a full outage costs at most 32 in each member and
    /// route. The setting implies [`FullMetadata::Wait`](crate::processor::FullMetadata::Wait). It needs a consumer group, and
    /// [`dead_letter_topic`](Self::dead_letter_topic), [`dead_letter_sink`](Self::dead_letter_sink) or
    /// [`skip_failed`](Self::skip_failed); a route that has none of them waits.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder
    ///     .processor(["orders"])
    ///     .retry_for(Duration::from_secs(3600))
    ///     .give_up_when_full()
    ///     .dead_letter_topic("orders.dlq");
    /// # }
    /// ```
    pub const fn give_up_when_full(mut self) -> Self {
        self.settings.when_full = WhenFull::GiveUp;
        self
    }

    /// Treats ordinary failures like an [`Outage`](crate::processor::Outage) once three records have failed without a later success. No
    /// record then uses an attempt or is given up until a call succeeds. [`Permanent`](crate::processor::Permanent) errors are not affected.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // A database outage does not send the backlog to the dead-letter topic.
    /// let processor = builder.processor(["orders"]).circuit_breaker().dead_letter_topic("orders.dlq");
    /// # }
    /// ```
    pub fn circuit_breaker(mut self) -> Self {
        self.settings.policy.breaker = Some(true);
        self
    }

    /// Shuts down with `Ok` once the group has finished and committed every record that the topics held at the start. The member
    /// reads each assigned partition up to the high watermark that it had when it was assigned, and leaves later records for the next
    /// run. It needs a consumer group.
    ///
    /// A member waits for the partitions of other members, for open transactions and for unavailable topics. It fails if a named topic
    /// is denied, or is missing for `default.api.timeout.ms`. A member that is assigned nothing stays for at least 15 s.
    ///
    /// ```
    /// # use consumer_app::processor::{BoxError, Delivery};
    /// # async fn export(_: Delivery) -> Result<(), BoxError> { Ok(()) }
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// builder.processor(["orders"]).until_end().run(export).await?;
    /// println!("the export is complete");
    /// # Ok(()) }
    /// ```
    pub fn until_end(mut self) -> Self {
        self.settings.is_bounded = true;
        self
    }

    /// Reads the topics as dead-letter topics, [until their end](Self::until_end). Each [`Delivery`](crate::processor::Delivery) has the topic,
    /// partition, offset and timestamp of its original record; a record without those headers keeps its own.
    ///
    /// The [`dead_letter_topic`](Self::dead_letter_topic) may be the topic that is read. A letter that fails again is then written
    /// after the end, with its headers replaced, and waits for the next run.
    ///
    /// ```
    /// # use consumer_app::processor::{BoxError, Delivery};
    /// # async fn charge(_: Delivery) -> Result<(), BoxError> { Ok(()) }
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// builder
    ///     .group_id("billing-redrive")
    ///     .auto_offset_reset(consumer_app::OffsetReset::Earliest)
    ///     .processor(["orders.dlq"])
    ///     .redrive()
    ///     .dead_letter_topic("orders.dlq")
    ///     .run(charge)
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn redrive(mut self) -> Self {
        self.settings.is_redrive = true;
        self.until_end()
    }
}
