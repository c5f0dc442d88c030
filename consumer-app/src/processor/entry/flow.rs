//! The settings that decide how fast and how far a processor runs.

use std::time::Duration;

use processor_machine::WhenFull;

use crate::processor::driver::start::Processor;
use crate::processor::model::{FOREVER, FullMetadata, rate};

impl<S> Processor<S> {
    /// Starts at most `calls` handler calls in any `period`, retries included. A batch is one call.
    /// A record that waits for the limit occupies no slot, and its
    /// [`handler_timeout`](Self::handler_timeout) has not begun.
    ///
    /// The calls of a period may start together. To spread them, divide both numbers.
    ///
    /// If records have queued behind a failing key, they take at most half of their partition's
    /// calls once it recovers, for as long as the other keys have records too. Batches and a sink's
    /// writes take the oldest records instead.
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

    /// Adapts the number of simultaneous calls to what the handler's dependency can take, up to
    /// [`concurrency`](Self::concurrency). `call_time` is the highest acceptable median time of a
    /// successful call, and should exceed that of an unloaded one. For
    /// [`run_batches`](Self::run_batches), that is a full batch.
    ///
    /// The limit starts at 4, and rises while all its slots are in use. It falls when most calls
    /// take longer than `call_time`, when calls exceed [`handler_timeout`](Self::handler_timeout),
    /// and when the handler returns [`Overloaded`](crate::processor::Overloaded).
    /// [`run_sink`](Self::run_sink) rejects this setting.
    ///
    /// If half the limit does not shorten slow calls, the limit returns and the health reports it.
    /// Mark cache hits with
    /// [`exclude_from_breaker`](crate::processor::Delivery::exclude_from_breaker), so that their
    /// times do not count.
    ///
    /// Other errors leave the limit unchanged, and a decrease cancels no call. If calls hang in all
    /// slots, the limit gains one, so that they do not stop other keys. A sink cannot adapt,
    /// because the time of a write depends on its size.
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

    /// Starts no call for a record before its timestamp plus `delay`. A partition waits at its
    /// first record that is not due, without using a slot or an attempt. It needs a consumer group.
    ///
    /// If a timestamp is missing or in the future, the delay counts from when this member first saw
    /// that the record exists. The topic's retention must exceed the delay, which is at most 365
    /// days; a longer one is shortened to that.
    ///
    /// For such a record, commits store when it was first seen. The partition's next owner can
    /// still wait for the whole delay again if the leader has changed too, if the commit metadata
    /// had no room, or if earlier records with valid timestamps were still waiting.
    ///
    /// A share group rejects a delay, because a waiting record would spend its delivery attempts.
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

    /// Retries a record for `duration` after its first failure, instead of the default five
    /// attempts. If [`max_attempts`](Self::max_attempts) is set too, the first limit that is
    /// reached applies. A `duration` above 365 days is shortened to that.
    ///
    /// In a consumer group, the commit stores the first failure of the record at the committed
    /// offset, so its deadline survives restarts and rebalances. Failed records take room
    /// meanwhile. With a long deadline, choose what happens when that is gone:
    /// [`wait_when_full`](Self::wait_when_full) or [`give_up_when_full`](Self::give_up_when_full).
    ///
    /// A partition that a rebalance returns to the same member keeps all its deadlines. One that
    /// moves more often than `duration` gives up only about one record in that time, so its other
    /// bad records accumulate.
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

    /// Makes a partition wait when it has too many unfinished records for a commit's metadata, so
    /// that a graceful restart repeats no finished record. It is short for
    /// [`on_full_commit_metadata`](Self::on_full_commit_metadata) with [`FullMetadata::Wait`].
    ///
    /// [A table](crate::processor#when-failed-records-fill-a-partition) compares the settings for a
    /// full partition.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder
    ///     .processor(["orders"])
    ///     .retry_for(Duration::from_secs(3600))
    ///     .wait_when_full()
    ///     .dead_letter_topic("orders.dlq");
    /// # }
    /// ```
    pub const fn wait_when_full(self) -> Self {
        self.on_full_commit_metadata(FullMetadata::Wait)
    }

    /// Gives failed records up before their deadline when they have nearly filled a partition, so
    /// that its other records continue. By default, the partition waits instead. This suits a
    /// service that can replay dead letters more easily than it can stop.
    ///
    /// [A table](crate::processor#when-failed-records-fill-a-partition) compares the settings for a
    /// full partition.
    ///
    /// **The rule.** When failed records and those behind their keys are about to fill a
    /// partition's commit metadata or the memory, the oldest one whose key has been failing for
    /// 10 s gets a last attempt, and is given up if that fails. Each of the handler's latest 32
    /// successes that have used its dependency pays for one such attempt. Errors, timeouts, panics
    /// and dropped deliveries count as failing, but [`Outage`](crate::processor::Outage),
    /// [`Overloaded`](crate::processor::Overloaded) and
    /// [`RetryAfter`](crate::processor::RetryAfter) do not.
    ///
    /// If an outage's first and last failed calls are less than 10 s apart, the setting therefore
    /// gives up no record of a key that was healthy. A longer outage costs at most 32 records in
    /// each member and route while no call succeeds. **While some calls succeed, its good records
    /// are given up like bad ones,** unless the handler returns `Outage` for them.
    ///
    /// The setting implies [`wait_when_full`](Self::wait_when_full). It needs a consumer group, and
    /// [`dead_letter_topic`](Self::dead_letter_topic),
    /// [`dead_letter_sink`](Self::dead_letter_sink) or [`skip_failed`](Self::skip_failed); a route
    /// that has none of them waits. Good records still wait in these cases:
    ///
    /// - The failures of 10 s do not fit. By default, that is above about 150 failing records per
    ///   second in a partition, or 2.5 MB per second in a member, with 500 bytes added for each
    ///   record. The later records of a key that has been failing for 10 s do not count.
    /// - The records fail with an error that does not count. With `skip_failed`, that includes
    ///   dropped deliveries, which are never skipped.
    /// - The successes do not seem to use the dependency: they are
    ///   [excluded](crate::processor::Delivery::exclude_from_breaker), or they are first attempts
    ///   that return without waiting while the failed calls wait, as with a cache or a filter.
    /// - A new owner needs a success of its own, and first reads the failed records again. If those
    ///   fill its partitions, it waits until a deadline passes or an operator gives one up. That
    ///   can happen if the previous owner lacked this setting, if one member takes over from
    ///   several, or if every key is failing, as with `Order::Partition`.
    /// - With `Order::Partition`, each bad record that follows a good one stops its partition for
    ///   10 s.
    /// - Each bad record needs two calls. If those hang, the slots may not suffice to keep up.
    /// - A sink retries each bad record in a write of its own, so it gives up at most one in the
    ///   time of two writes for each slot. Name bad records as
    ///   [`Permanent`](crate::processor::Permanent) instead.
    /// - A key that receives records faster than its calls can handle them fills the partition too.
    ///   No setting prevents that.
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

    /// Treats ordinary failures like an [`Outage`](crate::processor::Outage) once three records
    /// have failed without a later success. No record then uses an attempt or is given up until a
    /// call succeeds. [`Permanent`](crate::processor::Permanent) errors are not affected.
    ///
    /// The breaker closes at the first success, or when an operator has given up all the failing
    /// records. It may need the results of other records before it gives one up, so a record can
    /// get more calls than `max_attempts`. It does not protect the keys that were already failing
    /// from [`give_up_when_full`](Self::give_up_when_full).
    ///
    /// Call [`exclude_from_breaker`](crate::processor::Delivery::exclude_from_breaker) if the
    /// handler succeeds without its dependency. Otherwise the breaker must guess: it ignores a
    /// success that never waited if the failing calls did wait, and trusts all others. A wrong
    /// guess can send good records to the dead-letter topic, or keep the breaker open. For example,
    /// if all good records hit a cache and only bad ones are looked up, the breaker stays open and
    /// the bad ones outlast `retry_for`.
    ///
    /// Two good records can be given up before it opens. That happens with little traffic or few
    /// keys, if the order allows fewer than three calls at once, or if a share group delivers
    /// records one at a time. Three poison records with no later success keep it open, so a job
    /// does not end. If they block all keys, all partitions or all of a share group's calls, an
    /// operator must give one up.
    ///
    /// [Report a failure](crate::processor#report-a-failure) compares it with the others.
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

    /// Shuts down with `Ok` once the group has finished and committed every record that the topics
    /// held at the start. The member reads each assigned partition up to the high watermark that it
    /// had when it was assigned, and leaves later records for the next run. It needs a consumer
    /// group.
    ///
    /// A member waits for the partitions of other members, for open transactions and for
    /// unavailable topics. It fails if a named topic is denied, or is missing for
    /// `default.api.timeout.ms`. A member that is assigned nothing stays for at least 15 s.
    ///
    /// | situation | the job |
    /// |---|---|
    /// | a member has crashed, or a static member has left | waits until that session expires, and finishes what remains |
    /// | a transaction was open at the start, under `read_committed` | waits until it ends, because committed records may follow it |
    /// | a partition has no leader, or Metadata returns an error for a topic | processes the rest, and waits |
    /// | a pattern's topic becomes denied | fails with an error that names it |
    /// | records are deleted, a pattern's topic is deleted, or a topic is recreated | does not wait for the lost records |
    /// | a log's last batches have been removed | takes about 40 s to recognize that no records remain |
    /// | one partition's end offset cannot be looked up | may read the others beyond the ends that they had at the start |
    /// | it writes dead letters that one of its routes reads | leaves them for its next run |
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

    /// Reads the topics as dead-letter topics, [until their end](Self::until_end). Each
    /// [`Delivery`](crate::processor::Delivery) has the topic, partition, offset and timestamp of
    /// its original record; a record without those headers keeps its own.
    ///
    /// The [`dead_letter_topic`](Self::dead_letter_topic) may be the topic that is read. A letter
    /// that fails again is then written after the end, with its headers replaced, and waits for the
    /// next run.
    ///
    /// A rebalance makes a member look up the end again, so the same run can then retry such a
    /// letter.
    ///
    /// ```
    /// # use consumer_app::processor::{BoxError, Delivery};
    /// # async fn charge(_: Delivery) -> Result<(), BoxError> { Ok(()) }
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// builder
    ///     .group_id("billing-redrive")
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
