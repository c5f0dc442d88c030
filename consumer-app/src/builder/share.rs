//! Starts a share consumer.

use actix_rt::ArbiterHandle;
use consumer_config::internal::ConfigExt;
use share_actor::Event;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tracing::warn;

use super::ConsumerBuilder;
use crate::{Result, ShareConsumer};

/// # Start a share consumer
impl ConsumerBuilder {
    /// Like [`build`](Self::build), for a member of the [share group](crate::share) `group.id`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # async fn example() -> consumer_app::Result<()> {
    /// let mut consumer = Consumer::builder()
    ///     .bootstrap_servers("localhost:9092")
    ///     .group_id("thumbnails")
    ///     .set("share.acknowledgement.mode", "explicit")
    ///     .build_share()
    ///     .await?;
    /// consumer.subscribe(["uploads"]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`build`](Self::build). `auto.offset.reset`, `isolation.level` and `enable.auto.commit`
    /// are configuration errors.
    pub async fn build_share(mut self) -> Result<ShareConsumer> {
        let events = self.join_share_group();
        Ok(ShareConsumer::new(self.build().await?, events))
    }

    /// Like [`spawn_in`](Self::spawn_in), for a share consumer.
    ///
    /// # Errors
    /// As [`build_share`](Self::build_share).
    pub async fn spawn_share_in(mut self, arbiter: &ArbiterHandle) -> Result<ShareConsumer> {
        let events = self.join_share_group();
        Ok(ShareConsumer::new(self.spawn_in(arbiter).await?, events))
    }

    /// Like [`spawn_local`](Self::spawn_local), for a share consumer.
    ///
    /// # Errors
    /// As [`build_share`](Self::build_share).
    pub fn spawn_share_local(mut self) -> Result<ShareConsumer> {
        let events = self.join_share_group();
        Ok(ShareConsumer::new(self.spawn_local()?, events))
    }

    /// Makes a share consumer renew its locks in the background, until the records are acknowledged
    /// or the application exceeds `max.poll.interval.ms`. A record that is never acknowledged then
    /// stays locked, and eventually stops its partition.
    ///
    /// That interval is five minutes by default. A job that takes longer, without a poll or a
    /// commit meanwhile, loses its lock at every delivery until the broker drops its record.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # async fn example() -> consumer_app::Result<()> {
    /// // A job may take longer than the broker's lock duration.
    /// let consumer = Consumer::builder()
    ///     .bootstrap_servers("localhost:9092")
    ///     .group_id("transcoding")
    ///     .renew_share_locks()
    ///     .set("max.poll.interval.ms", "3600000")
    ///     .build_share()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub const fn renew_share_locks(mut self) -> Self {
        self.membership.renews_locks = true;
        self
    }

    /// Leaves the acknowledgements and half of `buffer.memory` to a processor.
    pub(crate) fn for_share_processor(mut self) -> (Self, UnboundedReceiver<Event>) {
        self.config.commit_manually();
        self.config.halve_buffer_memory();
        let events = self.join_share_group();
        (self.renew_share_locks(), events)
    }

    fn join_share_group(&mut self) -> UnboundedReceiver<Event> {
        let (events, receiver) = unbounded_channel();
        self.membership.share = Some(events);
        receiver
    }

    pub(super) fn check_group_type(&mut self) {
        if self.membership.share.is_none() {
            return self.errors.extend(self.config.errors_outside_share_group());
        }
        self.errors.extend(self.config.errors_in_share_group());
        let mut ignored = self.config.ignored_in_share_group();
        ignored.extend(self.listener.is_some().then_some("rebalance_listener"));
        ignored.extend(self.membership.assignors.first().map(|_| "assignors"));
        if !ignored.is_empty() {
            warn!(
                "these settings have no effect in a share group: {}",
                ignored.join(", ")
            );
        }
    }
}
