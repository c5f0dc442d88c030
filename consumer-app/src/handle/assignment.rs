//! Manual assignment, and pausing assigned partitions.

use buffer_actor::Start;
use buffer_actor::messages::{Assign, NoPosition, Pause};
use kafka_types::TopicPartition;
use share_actor::ShareError;

use super::ConsumerHandle;
use crate::error::{Error, Result};

impl ConsumerHandle {
    /// Replaces the manual assignment; an empty list clears it. Retained partitions keep their
    /// position, pause state and buffered records. Unless you [`seek`](Self::seek), new ones start
    /// at the committed offset of `group.id`, or else by `auto.offset.reset`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let partitions = consumer.partitions_for("orders").await?;
    /// consumer.assign(partitions).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::BlankTopic`], [`Error::Closed`], [`Error::MixedUse`] while there is a subscription.
    pub fn assign<I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator,
        I::Item: Into<TopicPartition>,
    {
        let partitions = partitions.into_iter().map(Into::into);
        let start = match self.ports.coordinator {
            Some(_) => Start::Committed,
            None => Start::Reset,
        };
        self.assign_from(partitions.map(|partition| (partition, start)).collect())
    }

    /// Like [`assign`](Self::assign), with a start offset for each partition, which saves the
    /// offset lookup. A partition that is already assigned moves to its offset as by
    /// [`seek`](Self::seek), and keeps its pause state.
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// consumer
    ///     .assign_at([
    ///         (TopicPartition::new("orders", 0), 1200),
    ///         (TopicPartition::new("orders", 1), 980),
    ///     ])
    ///     .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`assign`](Self::assign), and [`Error::NegativeOffset`].
    pub fn assign_at<I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = (TopicPartition, i64)>,
    {
        let partitions = partitions.into_iter();
        self.assign_from(
            partitions
                .map(|(partition, offset)| (partition, Start::Offset(offset)))
                .collect(),
        )
    }

    fn assign_from(
        &self,
        partitions: Vec<(TopicPartition, Start)>,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let rejection = partitions.iter().find_map(|(partition, start)| {
            if partition.topic().trim().is_empty() {
                return Some(Error::BlankTopic);
            }
            match *start {
                Start::Offset(offset) if offset < 0 => Some(Error::NegativeOffset {
                    partition: partition.clone(),
                    offset,
                }),
                Start::Offset(_) | Start::Committed | Start::Reset => None,
            }
        });
        let sent = match rejection {
            Some(error) => Err(error),
            None if self.ports.share.is_some() => Err(ShareError::NotApplicable.into()),
            None => self.ports.status.assign(!partitions.is_empty(), || {
                self.ports.shared.forget_former_deliveries();
                self.command(&self.ports.buffer, Assign(partitions))
            }),
        };
        self.ports.streams.reassigned();
        async move { sent?.await }
    }

    /// The assigned partitions, unordered.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for partition in consumer.assignment() {
    ///     println!("{partition} is at {:?}", consumer.position(&partition));
    /// }
    /// # Ok(()) }
    /// ```
    pub fn assignment(&self) -> Vec<TopicPartition> {
        let states = self.ports.shared.all();
        states.iter().map(|state| state.name().clone()).collect()
    }

    /// Stops fetching and delivering these partitions. Their buffered records are kept while memory
    /// allows, and delivered after [`resume`](Self::resume) without another fetch.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // Keep polling while paused, so that the member stays in its group.
    /// consumer.pause(&consumer.assignment()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::NoPosition`] if one of them is not assigned; then none is paused.
    pub fn pause<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.set_paused(partitions, true)
    }

    /// Reverses [`pause`](Self::pause). Ignores partitions that are not paused.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// consumer.resume(&consumer.paused()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`pause`](Self::pause).
    pub fn resume<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.set_paused(partitions, false)
    }

    fn set_paused<'a, I>(
        &self,
        partitions: I,
        paused: bool,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        let pause = Pause {
            partitions: partitions.into_iter().cloned().collect(),
            paused,
        };
        let mut stalled = self.ports.streams.stalled();
        for partition in &pause.partitions {
            // The streams' driver has paused this partition, which now passes to the application.
            // It is resumed first, because the application's own command may fail as a whole.
            if let Some(partition) = stalled.take(partition) {
                let resume = Pause {
                    partitions: vec![partition],
                    paused: false,
                };
                drop(self.command(&self.ports.buffer, resume));
            }
        }
        let done = self.command(&self.ports.buffer, pause);
        async move { Ok(done.await?.map_err(NoPosition::from)?) }
    }

    /// The paused partitions, unordered.
    pub fn paused(&self) -> Vec<TopicPartition> {
        let states = self.ports.shared.all();
        let stalled = self.ports.streams.stalled();
        let paused = states
            .iter()
            .filter(|state| state.is_paused() && !stalled.contains(state.name()));
        paused.map(|state| state.name().clone()).collect()
    }
}
