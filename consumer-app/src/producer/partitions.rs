//! Looks up the partitions of a topic.

use std::sync::Arc;

use kafka_types::{ErrorCode, TopicPartition};
use metadata_actor::admin::RequestError;

use super::Producer;
use crate::topic_name::check_subscribed_name;
use crate::{Error, Result};

impl Producer {
    /// Returns the partitions of a topic; Java's `partitionsFor`. Each call sends a request, so it
    /// also tests the connection.
    ///
    /// Like a send, it lets the broker create a missing topic, unless `allow.auto.create.topics` is
    /// `false`.
    ///
    /// ```
    /// # async fn example(producer: consumer_app::Producer) -> consumer_app::Result<()> {
    /// let partitions = producer.partitions_for("orders").await?;
    /// println!("orders has {} partitions", partitions.len());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// An invalid name; [`Error::UnknownTopic`] with the broker's error, after a few seconds for a
    /// missing topic; [`Error::Unreachable`] within `default.api.timeout.ms`.
    pub fn partitions_for(
        &self,
        topic: &str,
    ) -> impl Future<Output = Result<Vec<TopicPartition>>> + Send + 'static + use<> {
        let topic = Arc::<str>::from(topic);
        let counted = check_subscribed_name(&topic)
            .map(|()| self.sender.count_partitions(Arc::clone(&topic)));
        async move {
            match counted?.await.map_err(|_| Error::ProducerClosed)? {
                Ok(count) => Ok((0..)
                    .take(count)
                    .map(|index| TopicPartition::new(Arc::clone(&topic), index))
                    .collect()),
                Err(RequestError::Connection(source)) => Err(Error::Unreachable { source }),
                Err(failure) => {
                    let error = failure.code().unwrap_or(ErrorCode::REQUEST_TIMED_OUT);
                    Err(Error::UnknownTopic { topic, error })
                }
            }
        }
    }
}
