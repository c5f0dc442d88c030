//! Queries about the whole cluster, which the facade serves.

use std::sync::Arc;

use kafka_types::{ErrorCode, TopicPartition};

use super::ConsumerHandle;
use crate::error::Error;
use crate::facade::{GetBroker, GetTopicStatus, GroupOffsets, ListGroupOffsets};

impl ConsumerHandle {
    /// The id of the broker that serves an assigned partition: its read replica (KIP-392), or else
    /// its leader in the cached metadata. Sends no request.
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let orders = TopicPartition::new("orders", 0);
    /// if let Some(broker) = consumer.current_broker(&orders).await? {
    ///     println!("{orders} is read from broker {broker}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub fn current_broker(
        &self,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<Option<i32>, Error>> + Send + 'static + use<> {
        let status = self.ports.status.clone();
        let broker = self.ports.facade.send(GetBroker(partition.clone()));
        async move { broker.await.map_err(|_| status.gone()) }
    }

    /// Requests the committed offsets of every group that the client may describe, by group id.
    /// Needs no `group.id`, and retries for `default.api.timeout.ms`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for (group, offsets) in consumer.list_group_offsets().await? {
    ///     for (partition, offset) in offsets {
    ///         println!("{group} has committed {offset} in {partition}");
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unreachable`]; [`Error::GroupsUnknown`] if any broker fails, since each knows only
    /// the groups it coordinates.
    pub fn list_group_offsets(
        &self,
    ) -> impl Future<Output = Result<GroupOffsets, Error>> + Send + 'static + use<> {
        let handle = self.clone();
        async move {
            // Refreshes the list of brokers.
            handle.list_topics().await?;
            let listed = handle.ports.facade.send(ListGroupOffsets).await;
            listed.map_err(|_| handle.ports.status.gone())?
        }
    }

    /// The topic's error code in one Metadata response; `None` if no broker is known yet, or the
    /// request failed. Successive attempts go to different brokers.
    pub(crate) async fn topic_status(&self, topic: Arc<str>, attempt: u32) -> Option<ErrorCode> {
        let query = GetTopicStatus { topic, attempt };
        self.ports.facade.send(query).await.ok()?
    }
}
