//! Lists the cluster's topics.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use kafka_types::TopicPartition;
use metadata_actor::{
    AskPartitions, ListTopics, Listing, PartitionsUnknown, SurveyTopics, TopicInfo,
};

use super::ConsumerHandle;
use crate::error::{Error, Result};

impl ConsumerHandle {
    /// Returns the partitions of any topic. Retries a few times for an unknown topic, which may be
    /// new. With `allow.auto.create.topics=true`, the broker may create it.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let partitions = consumer.partitions_for("orders").await?;
    /// println!("orders has {} partitions", partitions.len());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::UnknownTopic`] with the broker's error, within `default.api.timeout.ms`;
    /// [`Error::Unreachable`].
    pub fn partitions_for(
        &self,
        topic: &str,
    ) -> impl Future<Output = Result<Vec<TopicPartition>>> + Send + 'static + use<> {
        let status = self.ports.status.clone();
        let topic: Arc<str> = topic.into();
        let request = self.ports.metadata.send(AskPartitions(Arc::clone(&topic)));
        async move {
            match request.await.map_err(|_| status.gone())? {
                Ok(count) => Ok((0..count)
                    .filter_map(|index| i32::try_from(index).ok())
                    .map(|index| TopicPartition::new(Arc::clone(&topic), index))
                    .collect()),
                Err(PartitionsUnknown::Refused(error)) => Err(Error::UnknownTopic { topic, error }),
                Err(PartitionsUnknown::Unreachable(source)) => Err(Error::Unreachable { source }),
            }
        }
    }

    /// Like [`list_topics`](Self::list_topics), with each topic's id or error.
    pub(crate) async fn survey_topics(&self) -> Result<Arc<Listing>> {
        match self.ports.metadata.send(SurveyTopics::default()).await {
            Ok(Ok(listing)) => Ok(listing),
            Ok(Err(Some(source))) => Err(Error::Unreachable { source }),
            Ok(Err(None)) | Err(_) => Err(self.ports.status.gone()),
        }
    }

    /// Requests all topics that the client may describe, within `default.api.timeout.ms`; Java's
    /// `listTopics`. Not cached.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for (name, topic) in consumer.list_topics().await? {
    ///     println!("{name}: {} partitions", topic.partitions.len());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub fn list_topics(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<Arc<str>, TopicInfo>>> + Send + 'static + use<> {
        let status = self.ports.status.clone();
        let request = self.ports.metadata.send(ListTopics);
        async move {
            let listed = request.await.map_err(|_| status.gone())?;
            listed.map_err(|source| {
                source.map_or_else(|| status.gone(), |source| Error::Unreachable { source })
            })
        }
    }
}
