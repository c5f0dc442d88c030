//! The handle's group operations: subscriptions, commits and committed offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::Addr;
use buffer_actor::ChosenStarts;
use buffer_actor::messages::Assign;
use coordinator_actor::messages::{
    AreCommitsHeld, CommitBound, Committed, Confirm, EnforceRebalance, FetchCommitted,
    GetGroupMetadata, Selection, SubscribeAfter, SubscribeNamed, Unsubscribe,
};
use coordinator_actor::{
    BoundOffset, BoundOffsets, Changes, CommitOutcome, CoordinatorActor, EventId, GroupError,
    GroupMetadata, OffsetAndMetadata, Offsets, Subscription,
};
use futures_util::future::Either;
use kafka_types::TopicPartition;
use metadata_actor::NameTopics;
use share_actor::ShareError;
use share_actor::messages::ShareCommand;
use tokio::sync::oneshot;

use super::ConsumerHandle;
use super::start::choice;
use crate::config::GroupProtocol;
use crate::error::{Error, Result};
use crate::status::{Inputs, Mode};
use crate::topic_name::check_subscribed_name;

impl ConsumerHandle {
    /// Subscribes to these topics as a group member, replacing any earlier subscription; an empty
    /// list unsubscribes. The rebalance proceeds as you poll. Each partition starts at its
    /// committed offset, or else by `auto.offset.reset`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// consumer.subscribe(["orders", "refunds"]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Group`] without `group.id`; [`Error::BlankTopic`]; [`Error::InvalidTopicName`];
    /// [`Error::MixedUse`] if there is a manual assignment.
    pub fn subscribe<I>(
        &self,
        topics: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator,
        I::Item: AsRef<str>,
    {
        let topics = topics.into_iter();
        let topics: BTreeSet<Arc<str>> = topics.map(|topic| topic.as_ref().into()).collect();
        let checked = topics
            .iter()
            .try_for_each(|name| check_subscribed_name(name));
        let subscribed = if let Err(error) = checked {
            Err(error)
        } else if topics.is_empty() {
            // As in Java, an empty subscription unsubscribes.
            Ok(None)
        } else {
            Ok(Some(Inputs::names(topics)))
        };
        let sent = subscribed.and_then(|inputs| match inputs {
            Some(inputs) => self.send_subscription(inputs).map(Either::Left),
            None => Ok(Either::Right(self.unsubscribe())),
        });
        async move { sent?.await }
    }

    /// Like [`subscribe`](Self::subscribe), for all current and future topics whose whole name
    /// matches. With `group.protocol=consumer` the broker evaluates the pattern (RE2 syntax);
    /// otherwise the client does, every `metadata.max.age.ms`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// consumer.subscribe_pattern(r"orders\..*").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`subscribe`](Self::subscribe); [`Error::Group`] for an invalid pattern (from `poll`, if
    /// the broker evaluates it).
    #[doc(alias = "regex")]
    pub fn subscribe_pattern(
        &self,
        pattern: &str,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.subscribe_covering(pattern, BTreeSet::new())
    }

    /// Subscribes to a pattern that also matches the `named` topics, which keep the errors and the
    /// health of a subscription by name.
    pub(crate) fn subscribe_covering(
        &self,
        pattern: &str,
        named: BTreeSet<Arc<str>>,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let sent = self.send_subscription(Inputs {
            subscription: Subscription::Pattern(pattern.into()),
            named,
        });
        async move { sent?.await }
    }

    fn send_subscription(
        &self,
        inputs: Inputs,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let coordinator = self.coordinator()?;
        if self.ports.status.has_failed() {
            return Err(Error::Failed);
        }
        // An invalid pattern must fail before the status records the subscription.
        if self.config.group_protocol() == GroupProtocol::Classic {
            inputs.subscription.check()?;
        }
        self.survey_for_readiness();
        let subscribe = SubscribeNamed::new(inputs.subscription.clone(), inputs.named.clone());
        let inputs = Arc::new(inputs);
        let response = self.ports.status.subscribe(Arc::clone(&inputs), || {
            self.ports
                .metadata
                .do_send(NameTopics::new(subscribe.named.clone()));
            if !self.commits_starts() {
                return Either::Left(self.command(coordinator, subscribe));
            }
            self.ports.buffer.do_send(ChosenStarts::default());
            let choice = Box::pin(choice::before_joining(self.clone(), inputs));
            Either::Right(self.command(coordinator, SubscribeAfter(choice, subscribe)))
        })?;
        Ok(async move { Ok(response.await??) })
    }

    /// Clears the subscription or assignment. A member commits processed records if
    /// `enable.auto.commit` is on, then leaves the group. It waits up to 5 s for the next poll to
    /// call the [`RebalanceListener`](crate::RebalanceListener).
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // Switch from the group's assignment to a manual one.
    /// consumer.unsubscribe().await?;
    /// consumer.assign([TopicPartition::new("orders", 0)]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub fn unsubscribe(&self) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let left = self.ports.status.leave(|mode| {
            self.send_to_share(ShareCommand::Subscribe(BTreeSet::new()));
            match (&self.ports.coordinator, mode) {
                (Some(coordinator), Mode::Subscribed) => {
                    self.ports.buffer.do_send(ChosenStarts::default());
                    Either::Left(self.command(coordinator, Unsubscribe))
                }
                _ => Either::Right(self.command(&self.ports.buffer, Assign(Vec::new()))),
            }
        });
        self.ports.streams.reassigned();
        left
    }

    /// The current subscription, if any.
    pub fn subscription(&self) -> Option<Subscription> {
        self.ports.status.subscription()
    }

    /// Commits all records delivered before this call: the [position](Self::position) of each
    /// partition or, with `enable.auto.offset.store=false`, its [stored
    /// offset](Self::store_offset). With [partition streams](crate::PartitionStream) it covers only
    /// processed items. Later polls and seeks do not affect it. Commits take effect in the order of
    /// the calls; those that wait are sent as one request, with the newest offset of each
    /// partition.
    ///
    /// In a rebalance the member keeps partitions with uncommitted records until they are committed
    /// or the next poll begins, and the commit is retried. So a loop that commits before each poll
    /// processes no record twice.
    ///
    /// A group member omits the offsets that it has already committed successfully under its
    /// current assignment, except to renew them, so the cost follows the partitions that have
    /// changed. A commit without changes still fails if the member has been removed. No offset is
    /// omitted after [`assign`](Self::assign) or [`group_metadata`](Self::group_metadata), since
    /// another client may then commit.
    ///
    /// A position in a topic that has been deleted and recreated is left out. One partition's error
    /// does not keep the others from being committed.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for record in &consumer.poll(Duration::from_secs(1)).await? {
    ///     println!("processing offset {}", record.offset());
    /// }
    /// consumer.commit().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Group`] with [`GroupError::PartitionsRevoked`] if partitions were released before
    /// their records were committed; [`GroupError::CommitFailed`] if the member has been removed
    /// from the group; [`GroupError::TimedOut`] after `default.api.timeout.ms`;
    /// [`GroupError::NoGroup`].
    pub fn commit(&self) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let sent = self.send_commit(None, None);
        async move { Ok(sent.await?.result()?) }
    }

    /// Commits these offsets, each the next one to read, as an `i64` or anything else that converts
    /// to [`OffsetAndMetadata`].
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // Offset 41 was the last one processed.
    /// consumer.commit_offsets([(TopicPartition::new("orders", 0), 42)]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`commit`](Self::commit); [`Error::NegativeOffset`]; [`GroupError::NotAssigned`] for a
    /// released partition; [`GroupError::TopicRecreated`] for an offset of a deleted topic;
    /// [`GroupError::OffsetRefused`] for a partition that does not exist.
    pub fn commit_offsets<I, O>(
        &self,
        offsets: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I, O>
    where
        I: IntoIterator<Item = (TopicPartition, O)>,
        O: Into<OffsetAndMetadata>,
    {
        let offsets = offsets.into_iter();
        let offsets: Offsets = offsets
            .map(|(name, offset)| (name, offset.into()))
            .collect();
        let negative = offsets.iter().find(|(_, offset)| offset.offset < 0);
        let sent = match negative {
            Some((partition, offset)) => Err(Error::NegativeOffset {
                partition: partition.clone(),
                offset: offset.offset,
            }),
            None => {
                Ok(self.send_commit(Some(BoundOffset::chosen(&self.ports.shared, offsets)), None))
            }
        };
        async move { Ok(sent?.await?.result()?) }
    }

    /// Sends a commit that takes effect after all earlier calls. If none is pending, the offsets
    /// are already known, so the commit is usually not a [`Command`](buffer_actor::Command), and no
    /// poll waits for it.
    pub(crate) fn send_commit(
        &self,
        offsets: Option<BoundOffsets>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<CommitOutcome>> + Send + 'static + use<> {
        let (reply, response) = oneshot::channel();
        let shared = &self.ports.shared;
        let is_idle = shared.commands().is_idle();
        let offsets = match offsets {
            Some(offsets) => Selection::Chosen(offsets),
            None if is_idle => Selection::Changed(Changes::delivered(shared, actor_kit::now())),
            None => Selection::DeliveredByNow,
        };
        let commit = CommitBound::new(offsets, timeout, reply);
        let sent = self.coordinator().map(|coordinator| {
            if is_idle && shared.commands().allow_bypass() {
                coordinator.do_send(commit);
            } else {
                drop(self.command(coordinator, commit));
            }
        });
        let status = self.ports.status.clone();
        async move {
            sent?;
            response.await.map_err(|_| status.gone())
        }
    }

    /// Whether commits wait for the end of a rebalance.
    pub(crate) async fn are_commits_held(&self) -> bool {
        match &self.ports.coordinator {
            Some(coordinator) => coordinator
                .send(AreCommitsHeld::default())
                .await
                .unwrap_or(false),
            None => false,
        }
    }

    /// Reports to the coordinator that the listener has finished this event and all earlier ones.
    pub(crate) fn confirm(&self, event: EventId) {
        if let Some(coordinator) = &self.ports.coordinator {
            drop(self.command(coordinator, Confirm(event)));
        }
    }

    /// Returns the group's committed offset, if any, for each partition. The lookup waits until the
    /// earlier commits of these partitions have succeeded or failed, so it can time out behind a
    /// commit that keeps being retried.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for (partition, committed) in consumer.committed(&consumer.assignment()).await? {
    ///     match committed {
    ///         Some(next) => println!("{partition} resumes at {}", next.offset),
    ///         None => println!("{partition} has no commit"),
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Group`] without `group.id`, if the coordinator rejects the request, or after
    /// `default.api.timeout.ms`.
    pub fn committed<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, Option<OffsetAndMetadata>>>>
    + Send
    + 'static
    + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.fetch_committed(Some(partitions.into_iter().cloned().collect()))
    }

    /// Returns the committed offsets of all topics.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for (partition, committed) in consumer.all_committed().await? {
    ///     println!("{partition}: {:?}", committed.map(|next| next.offset));
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`committed`](Self::committed).
    pub fn all_committed(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, Option<OffsetAndMetadata>>>>
    + Send
    + 'static
    + use<> {
        self.fetch_committed(None)
    }

    fn fetch_committed(
        &self,
        partitions: Option<Vec<TopicPartition>>,
    ) -> impl Future<Output = Result<Committed>> + Send + 'static + use<> {
        let (reply, response) = oneshot::channel();
        let sent = self
            .coordinator()
            .map(|coordinator| self.command(coordinator, FetchCommitted { partitions, reply }));
        let status = self.ports.status.clone();
        async move {
            sent?.await?;
            Ok(response.await.map_err(|_| status.gone())??)
        }
    }

    /// The member's identity, for transactional producers that commit its offsets (KIP-447). It
    /// dates from the last poll, so brokers reject commits for partitions reassigned since.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let member = consumer.group_metadata().await?;
    /// println!("{} in generation {}", member.member_id, member.generation_id);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Group`] without `group.id`.
    pub fn group_metadata(
        &self,
    ) -> impl Future<Output = Result<GroupMetadata>> + Send + 'static + use<> {
        let request = self
            .coordinator()
            .map(|coordinator| self.command(coordinator, GetGroupMetadata));
        async move { request?.await }
    }

    /// Triggers a rebalance; the broker logs `reason` (KIP-568, KIP-800). Has no effect with
    /// `group.protocol=consumer`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// consumer.enforce_rebalance("the worker's capacity has changed")?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Group`] without `group.id`.
    pub fn enforce_rebalance(&self, reason: &str) -> Result<()> {
        let coordinator = self.coordinator()?;
        drop(self.command(coordinator, EnforceRebalance(reason.to_owned())));
        Ok(())
    }

    pub(crate) fn coordinator(&self) -> Result<&Addr<CoordinatorActor>> {
        if self.ports.share.is_some() {
            return Err(ShareError::NotApplicable.into());
        }
        let coordinator = self.ports.coordinator.as_ref();
        coordinator.ok_or(GroupError::NoGroup.into())
    }
}
