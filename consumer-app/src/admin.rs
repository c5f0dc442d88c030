//! Manages topics and groups, and describes the cluster.
//!
//! ```no_run
//! use consumer_app::Consumer;
//! use consumer_app::admin::NewTopic;
//!
//! # async fn example() -> consumer_app::Result<()> {
//! let admin = Consumer::builder().bootstrap_servers("localhost:9092").build_admin()?;
//! admin.create_topic(NewTopic::new("orders", 12)).await?;
//! admin.set_topic_config("orders", [("retention.ms", "86400000")]).await?;
//! for member in admin.describe_group("billing").await?.members {
//!     println!("{} reads {:?}", member.client_id, member.partitions);
//! }
//! # Ok(()) }
//! ```
//!
//! The guide is [`crate::guide::administration`].

mod builder;
mod configs;
mod group_deletion;
mod groups;
mod records;

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use metadata_actor::admin::ClusterClient;
pub use metadata_actor::admin::{Broker, ClusterDescription, NewTopic, RequestError};
use tokio::sync::{mpsc, oneshot};

pub use self::configs::{ConfigEntry, ConfigSource};
pub use self::groups::{GroupDescription, GroupListing, GroupMember, GroupProtocol, GroupState};
pub use self::records::DeleteBefore;
use self::records::OffsetsByTopic;
pub use crate::error::operation::Operation;
use crate::topic_name::check_subscribed_name;
use crate::{Error, Result, TopicInfo, TopicPartition};

/// A call, which runs where the client's connections are.
type AdminCall = Box<dyn FnOnce(Rc<ClusterClient>) -> LocalBoxFuture<'static, ()> + Send>;

/// The admin client, from [`build_admin`](crate::ConsumerBuilder::build_admin). Clones share the
/// connections, and work on any thread and executor. The client ends when its last clone and the
/// last future of a call are dropped.
///
/// A call begins at once, and retries for `default.api.timeout.ms`. Calls run concurrently, so
/// await one before another that depends on it. A change may take effect although its call has
/// timed out, or its future was dropped.
#[derive(Clone)]
#[non_exhaustive]
pub struct Admin {
    calls: mpsc::UnboundedSender<AdminCall>,
}

impl Admin {
    /// Creates a topic; Java's `createTopics`. Returns `false` if it exists already, with whatever
    /// settings. A retry after a lost response also finds that.
    ///
    /// ```
    /// # use consumer_app::admin::{Admin, NewTopic};
    /// # async fn example(admin: Admin) -> consumer_app::Result<bool> {
    /// admin.create_topic(NewTopic::new("orders", 12).replication_factor(3)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// An invalid name; [`Error::TopicNotCreated`], as from
    /// [`Producer::create_topic`](crate::Producer::create_topic).
    pub fn create_topic(
        &self,
        topic: NewTopic,
    ) -> impl Future<Output = Result<bool>> + Send + 'static + use<> {
        let name = Arc::from(topic.name());
        let created = check_subscribed_name(&name)
            .map(|()| self.start(async move |client| client.create_topic(&topic).await));
        async move {
            created?.await.map_err(|source| Error::TopicNotCreated {
                topic: name,
                source: Box::new(source),
            })
        }
    }

    /// Deletes a topic with all its records; Java's `deleteTopics`. Returns `false` if it does not
    /// exist. A retry after a lost response also finds that.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<bool> {
    /// admin.delete_topic("orders.test").await
    /// # }
    /// ```
    ///
    /// # Errors
    /// An invalid name; [`Error::Admin`].
    pub fn delete_topic(
        &self,
        topic: &str,
    ) -> impl Future<Output = Result<bool>> + Send + 'static + use<> {
        self.run_for_topic(topic, Operation::DeleteTopic, ClusterClient::delete_topic)
    }

    /// Returns all topics that the client may describe, including the internal ones; Java's
    /// `listTopics` and `describeTopics`.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<()> {
    /// for (name, topic) in admin.list_topics().await? {
    ///     println!("{name} has {} partitions", topic.partitions.len());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Admin`].
    pub fn list_topics(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<Arc<str>, TopicInfo>>> + Send + 'static + use<> {
        self.run(Operation::ListTopics, ClusterClient::list_topics)
    }

    /// Grows a topic to `total` partitions; Java's `createPartitions`. Returns `false` if it has
    /// exactly that many. A retry after a lost response also finds that. Producers then send most
    /// keys to other partitions than before.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<bool> {
    /// admin.create_partitions("orders", 24).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`topic_config`](Self::topic_config). The [code](RequestError::code) is
    /// `INVALID_PARTITIONS` if the topic has more.
    pub fn create_partitions(
        &self,
        topic: &str,
        total: i32,
    ) -> impl Future<Output = Result<bool>> + Send + 'static + use<> {
        self.run_for_topic(
            topic,
            Operation::CreatePartitions,
            async move |client, topic| client.create_partitions(topic, total).await,
        )
    }

    /// Deletes the records before an offset in each listed partition; Java's `deleteRecords`.
    /// Returns the first offset that each of those partitions now has.
    ///
    /// A leader serves one deletion at a time, and each can take half a second. For many topics,
    /// use [`delete_records_of_topics`](Self::delete_records_of_topics).
    ///
    /// ```
    /// # use consumer_app::admin::{Admin, DeleteBefore};
    /// # async fn example(admin: Admin) -> consumer_app::Result<()> {
    /// admin.delete_records("orders", [(0, 1500), (1, 1320)]).await?;
    /// admin.delete_records("orders.test", [(0, DeleteBefore::End)]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`topic_config`](Self::topic_config). A negative offset, or a partition that is missing
    /// or listed twice, fails before anything is deleted, and so does an [end](DeleteBefore::End)
    /// that is not known within 10 s. After another error, records of any listed partition may have
    /// been deleted.
    pub fn delete_records<I, O>(
        &self,
        topic: &str,
        offsets: I,
    ) -> impl Future<Output = Result<BTreeMap<i32, i64>>> + Send + 'static + use<I, O>
    where
        I: IntoIterator<Item = (i32, O)>,
        O: Into<DeleteBefore>,
    {
        let owned = |(partition, offset): (i32, O)| (partition, offset.into());
        self.delete_owned(topic, offsets.into_iter().map(owned).collect())
    }

    /// Keeps the caller's types, which may borrow, out of the future.
    fn delete_owned(
        &self,
        topic: &str,
        offsets: Vec<(i32, DeleteBefore)>,
    ) -> impl Future<Output = Result<BTreeMap<i32, i64>>> + Send + 'static + use<> {
        self.run_for_topic(
            topic,
            Operation::DeleteRecords,
            async move |client, topic| {
                let offsets = OffsetsByTopic::from([(topic.into(), offsets)]);
                let starts = records::delete(client, &offsets).await;
                let starts = starts.map_err(|error| error.cause)?.into_iter();
                Ok(starts
                    .map(|(name, start)| (name.partition(), start))
                    .collect())
            },
        )
    }

    /// Like [`delete_records`](Self::delete_records), for partitions of any number of topics. Each
    /// leader gets one request for all of its partitions, as from Java's `deleteRecords`.
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # use consumer_app::admin::{Admin, DeleteBefore};
    /// # async fn example(admin: Admin) -> consumer_app::Result<()> {
    /// let orders = TopicPartition::new("orders.test", 0);
    /// let refunds = TopicPartition::new("refunds.test", 0);
    /// let ends = [(orders, DeleteBefore::End), (refunds, DeleteBefore::End)];
    /// admin.delete_records_of_topics(ends).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`delete_records`](Self::delete_records). The error names one topic for which the call
    /// has failed. If a topic is missing, nothing is deleted from the others either.
    #[doc(alias = "deleteRecords")]
    pub fn delete_records_of_topics<I, O>(
        &self,
        offsets: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, i64>>> + Send + 'static + use<I, O>
    where
        I: IntoIterator<Item = (TopicPartition, O)>,
        O: Into<DeleteBefore>,
    {
        let mut by_topic = OffsetsByTopic::new();
        for (name, offset) in offsets {
            let of_topic = by_topic.entry(name.shared_topic()).or_default();
            of_topic.push((name.partition(), offset.into()));
        }
        self.delete_by_topic(by_topic)
    }

    /// Keeps the caller's types, which may borrow, out of the future.
    fn delete_by_topic(
        &self,
        offsets: OffsetsByTopic,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, i64>>> + Send + 'static + use<> {
        let first_topic = offsets.keys().next().cloned();
        let checked = offsets.keys().try_for_each(|it| check_subscribed_name(it));
        let started = checked
            .map(|()| self.start(async move |client| Ok(records::delete(client, &offsets).await)));
        async move {
            let Some(first_topic) = first_topic else {
                return Ok(BTreeMap::new());
            };
            let result = started?.await.unwrap_or_else(|stopped| Err(stopped.into()));
            result.map_err(|error| Error::Admin {
                operation: Operation::DeleteRecords(error.topic.unwrap_or(first_topic)),
                source: Box::new(error.cause),
            })
        }
    }

    /// Returns all settings of a topic, including the defaults; Java's `describeConfigs`. A broker
    /// may learn of a change a moment after [`set_topic_config`](Self::set_topic_config) has
    /// returned.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<()> {
    /// let config = admin.topic_config("orders").await?;
    /// println!("{:?}", config["retention.ms"].value);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// An invalid name; [`Error::Admin`]. A missing topic is retried for a few seconds, because it
    /// may be new.
    pub fn topic_config(
        &self,
        topic: &str,
    ) -> impl Future<Output = Result<BTreeMap<String, ConfigEntry>>> + Send + 'static + use<> {
        self.run_for_topic(topic, Operation::TopicConfig, configs::describe)
    }

    /// Changes the listed settings of a topic, all or none, and keeps the others; Java's
    /// `incrementalAlterConfigs`. Needs Kafka 2.3.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<()> {
    /// admin.set_topic_config("orders", [("retention.ms", "86400000")]).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`topic_config`](Self::topic_config). For an invalid setting, the error has the broker's
    /// explanation.
    pub fn set_topic_config<I, K, V>(
        &self,
        topic: &str,
        settings: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I, K, V>
    where
        I: IntoIterator<Item = (K, V)>,
        K: AsRef<str>,
        V: AsRef<str>,
    {
        let owned = |(key, value): (K, V)| (key.as_ref().to_owned(), value.as_ref().to_owned());
        self.set_owned(topic, settings.into_iter().map(owned).collect())
    }

    /// Keeps the caller's types, which may borrow, out of the future.
    fn set_owned(
        &self,
        topic: &str,
        settings: BTreeMap<String, String>,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.run_for_topic(
            topic,
            Operation::SetTopicConfig,
            async move |client, topic| configs::set(client, topic, &settings).await,
        )
    }

    /// Returns all groups that the client may describe, by id; Java's `listGroups`.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<()> {
    /// for (id, group) in admin.list_groups().await? {
    ///     println!("{id} is {:?}", group.state);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Admin`] if any broker fails, since each knows only the groups that it coordinates.
    pub fn list_groups(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<String, GroupListing>>> + Send + 'static + use<> {
        self.run(Operation::ListGroups, groups::list)
    }

    /// Describes a classic group, a consumer group (KIP-848) or a share group; Java's
    /// `describeConsumerGroups` and `describeShareGroups`.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<()> {
    /// for member in admin.describe_group("billing").await?.members {
    ///     println!("{} on {} has {} partitions", member.client_id, member.host, member.partitions.len());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Admin`]. Its [code](RequestError::code) is `GROUP_ID_NOT_FOUND` if there is no such
    /// group.
    pub fn describe_group(
        &self,
        group: &str,
    ) -> impl Future<Output = Result<GroupDescription>> + Send + 'static + use<> {
        let group = Arc::<str>::from(group);
        let operation = Operation::DescribeGroup(Arc::clone(&group));
        self.run(operation, async move |client| {
            groups::describe(client, &group).await
        })
    }

    /// Deletes a group that has no members, with its offsets; Java's `deleteConsumerGroups` and
    /// `deleteShareGroups`.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<()> {
    /// admin.delete_group("billing.test").await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Admin`]. Its [code](RequestError::code) is `GROUP_ID_NOT_FOUND` if there is no such
    /// group, and `NON_EMPTY_GROUP` if it has members. Its source is
    /// [`RequestError::DeletionUnconfirmed`] if a request may have been applied, and the group is
    /// not known to be gone. Such a request is never repeated, because that might delete a new
    /// group of the same id.
    pub fn delete_group(
        &self,
        group: &str,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let group = Arc::<str>::from(group);
        let operation = Operation::DeleteGroup(Arc::clone(&group));
        self.run(operation, async move |client| {
            group_deletion::delete(client, &group).await
        })
    }

    /// Returns the cluster's id and its live brokers; Java's `describeCluster`.
    ///
    /// ```
    /// # async fn example(admin: consumer_app::admin::Admin) -> consumer_app::Result<()> {
    /// for (id, broker) in admin.cluster().await?.brokers {
    ///     println!("broker {id} is at {}", broker.address);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Admin`].
    pub fn cluster(
        &self,
    ) -> impl Future<Output = Result<ClusterDescription>> + Send + 'static + use<> {
        self.run(Operation::Cluster, async |client| {
            client.retry(async || client.describe().await).await
        })
    }

    fn run_for_topic<T, F>(
        &self,
        topic: &str,
        operation: fn(Arc<str>) -> Operation,
        call: F,
    ) -> impl Future<Output = Result<T>> + Send + 'static + use<T, F>
    where
        T: Send + 'static,
        F: AsyncFnOnce(&ClusterClient, &str) -> AdminResult<T> + Send + 'static,
    {
        let result = check_subscribed_name(topic).map(|()| {
            let topic = Arc::<str>::from(topic);
            let operation = operation(Arc::clone(&topic));
            self.run(operation, async move |client| call(client, &topic).await)
        });
        async { result?.await }
    }

    fn run<T, F>(
        &self,
        operation: Operation,
        call: F,
    ) -> impl Future<Output = Result<T>> + Send + 'static + use<T, F>
    where
        T: Send + 'static,
        F: AsyncFnOnce(&ClusterClient) -> AdminResult<T> + Send + 'static,
    {
        let result = self.start(call);
        async {
            let source = result.await.map_err(Box::new);
            source.map_err(|source| Error::Admin { operation, source })
        }
    }

    fn start<T, F>(
        &self,
        call: F,
    ) -> impl Future<Output = AdminResult<T>> + Send + 'static + use<T, F>
    where
        T: Send + 'static,
        F: AsyncFnOnce(&ClusterClient) -> AdminResult<T> + Send + 'static,
    {
        let (reply, result) = oneshot::channel();
        let queued: AdminCall = Box::new(|client| {
            Box::pin(async move {
                let result = call(&client).await;
                // The send fails only if the caller has dropped its future.
                drop(reply.send(result));
            })
        });
        // If the client has stopped, the reply is dropped here.
        drop(self.calls.send(queued));
        let running = self.clone();
        async move {
            let result = result.await;
            drop(running);
            result.unwrap_or(Err(RequestError::Stopped))
        }
    }
}

type AdminResult<T> = std::result::Result<T, RequestError>;

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}
