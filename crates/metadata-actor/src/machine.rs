//! The metadata state machine. It decides which requests to send, merges the responses into the
//! cluster snapshot and decides which failures reach the application. It has no clock and does no
//! I/O.
//!
//! # Inputs
//!
//! Each input is a method of [`MetadataMachine`] that takes the current time and appends to a list
//! of effects.
//!
//! - From other actors: `assignment`, `watch`, `look_up`, `stale`, `stale_at`, `rejected_by`,
//!   `apply_new_leaders`, `node_reached` and `fetch_stalled`.
//! - From the application: `count_partitions`, `list_offsets` and `list_topics`.
//! - From the shell: the results of requests (`refreshed`, `offsets` and `epochs`), and `timeout`.
//!
//! # Effects
//!
//! An [`Effect`] is a request to send, a message for another actor, the result of a call, or a
//! failure to report. At most one Metadata request is in flight. Each call gets one result, within
//! `default.api.timeout.ms`.
//!
//! # The caller must
//!
//! - Perform the effects in order. For example, the buffer must learn of a changed topic id before
//!   the snapshot is published.
//! - Report the result of every request once, including failures and timeouts: `RequestMetadata` to
//!   `refreshed`, `RequestOffsets` to `offsets`, and `RequestEpochs` to `epochs`. The machine does
//!   not time requests out.
//! - Read [`MetadataMachine::poll_timeout`] after each input, and call [`MetadataMachine::timeout`]
//!   at that time.

mod epochs;
mod failures;
mod merge;
mod offsets;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Cursor, Streak};
use buffer_actor::messages::IdChange;
use buffer_actor::{EpochAnswer, FetchEpoch, Lookup, PartitionError, PartitionId};
use kafka_types::{Address, ClusterSnapshot, ErrorCode, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;

pub use self::report::MetadataReport;
use super::listing::{ListingResult, Listings};
use super::lookups::{LookupApi, OffsetLookups, PartitionLookup};
use super::partition_counts::{PartitionCounts, PartitionsUnknown};
use super::queries::{EndedQuery, Listed, OffsetsUnknown, Queries, QueryId};
use super::refresh::RefreshSchedule;
use super::request_queue::{RequestQueue, RequestedTopics, TopicSelector};
use super::topic_ids::{AssignedTopicId, TopicIdHistory};
use super::unavailable::{UnavailablePartitions, report_after};
use super::view::MetadataView;
use super::watch::GroupTopics;
use crate::messages::WatchTopics;
use crate::model::ListedOffset;

/// The settings of the metadata state machine, with the Java client's keys.
#[derive(Debug, Clone)]
pub struct MetadataConfig {
    /// `bootstrap.servers`.
    pub bootstrap: Vec<Address>,
    /// The time `metadata.recovery.rebootstrap.trigger.ms`, or `None` for
    /// `metadata.recovery.strategy=none`, which disables rebootstrapping. If it is set, the client
    /// tries the bootstrap servers after all known brokers have failed (KIP-899). Once no broker
    /// has responded for this long, it tries them before the known brokers (KIP-1102).
    pub rebootstrap: Option<Duration>,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`.
    pub retry: Backoff,
    /// `reconnect.backoff.ms` and `reconnect.backoff.max.ms`.
    pub reconnect: Backoff,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`.
    pub api_timeout: Duration,
    /// `metadata.max.age.ms`.
    pub max_age: Duration,
}

/// The result for one partition of a ListOffsets request; `None` if there is no such offset.
pub(crate) type Offset = Result<Option<ListedOffset>, ErrorCode>;

/// The result for one partition of an OffsetForLeaderEpoch request.
pub(crate) type EpochEndResult = Result<EpochAnswer, ErrorCode>;

/// An action that the shell must perform for the machine.
#[derive(Debug, Clone)]
pub(super) enum Effect {
    /// Send a Metadata request for these topics, and fail it after `limit`.
    RequestMetadata {
        peer: Peer,
        topics: RequestedTopics,
        /// Whether the broker may create missing topics, provided that `allow.auto.create.topics`
        /// is set.
        may_create: bool,
        limit: Duration,
    },
    /// Send a ListOffsets request to this leader.
    RequestOffsets {
        peer: Peer,
        requested: Vec<PartitionLookup>,
    },
    /// Send an OffsetForLeaderEpoch request to this leader.
    RequestEpochs {
        peer: Peer,
        requested: Vec<PartitionLookup>,
    },
    /// Send the changed cluster snapshot to the planner and the other subscribers.
    Publish(Arc<ClusterSnapshot>),
    /// Send the buffer the offsets that ListOffsets returned for partitions whose fetch position is
    /// being reset.
    Found(Vec<(PartitionId, FetchEpoch, i64)>),
    /// Send the buffer the leader epochs of the positions that follow.
    FoundEpochs(Vec<(PartitionId, FetchEpoch, i32)>),
    /// Send the buffer the end offsets of leader epochs, for position validation.
    EpochsEnd(Vec<(PartitionId, FetchEpoch, EpochAnswer)>),
    /// Notify the buffer that the id of this topic changed. The list has the topic's assigned
    /// partitions.
    Recreated(Arc<str>, Vec<PartitionId>, IdChange),
    /// Notify the buffer that the response came from a cluster with another id.
    ClusterChanged { former: Arc<str>, current: Arc<str> },
    /// Send the buffer a partition error for `poll` to return.
    Report(TopicPartition, PartitionError),
    /// Report to the application that the cluster is unreachable. Either no broker has responded
    /// for `default.api.timeout.ms`, or every address was tried and the last one failed with a
    /// non-retriable error, such as a server that is not a Kafka broker.
    Unreachable(WireError),
    /// A broker responds again. Withdraw the `Unreachable` error if no poll has returned it yet.
    Reachable,
    /// Report to the application that requests to one broker keep failing.
    Unusable(WireError),
    /// Fetching from this broker works again. Withdraw the error about it if no poll has returned
    /// it yet.
    Recovered(Peer),
    /// Complete a `list_offsets` call.
    Listed(QueryId, Result<Listed, OffsetsUnknown>),
    /// Complete these `list_topics` calls.
    Topics(Vec<QueryId>, ListingResult),
    /// Complete a `count_partitions` call.
    Partitions(QueryId, Result<usize, PartitionsUnknown>),
    /// Report to the application that Metadata keeps returning this error for a subscribed topic.
    SubscriptionStalled(Arc<str>, ErrorCode),
    /// Log that a topic, a partition or its leader is missing from metadata.
    Missing(Arc<str>, ErrorCode),
}

/// The state machine. The [module documentation](self) states its contract.
#[derive(Debug)]
pub(super) struct MetadataMachine {
    config: MetadataConfig,
    snapshot: Arc<ClusterSnapshot>,
    assigned: BTreeMap<PartitionId, TopicPartition>,
    /// The same partitions by topic.
    assigned_topics: BTreeMap<Arc<str>, BTreeSet<PartitionId>>,
    partition_counts: PartitionCounts,
    /// The assigned partitions that are missing from metadata or have no leader.
    unavailable: UnavailablePartitions,
    /// The brokers that have rejected a request for a partition since the last Metadata response.
    /// The next response replaces them as leaders, whatever its leader epochs are. A lost connection
    /// does not count: a deposed leader could then take its place, and reset a valid position.
    failed_leaders: BTreeSet<NodeId>,
    topic_ids: TopicIdHistory,
    watch: GroupTopics,
    /// The timers for reporting that Metadata keeps returning an error for a subscribed topic,
    /// which therefore cannot be assigned. There is one timer per kind of request: by name, by id
    /// or for all topics.
    subscription_stalls: BTreeMap<TopicSelector, Streak<(Arc<str>, ErrorCode)>>,
    requests: RequestQueue,
    /// The sorted topics of the latest request by name.
    requested_names: Vec<Arc<str>>,
    refresh: RefreshSchedule,
    lookups: OffsetLookups,
    queries: Queries,
    listings: Listings,
    refreshed: Option<Instant>,
    /// The start of the current wait for a Metadata response, or `None` if there is no such wait.
    /// After `default.api.timeout.ms` the cluster is reported as unreachable and this time
    /// restarts, so that the report repeats at that interval.
    silent_since: Option<Instant>,
    last_error: Option<WireError>,
    /// When a Metadata request last failed.
    refresh_failed: Option<Instant>,
    /// The number of consecutive ListOffsets and OffsetForLeaderEpoch requests that got no usable
    /// response.
    failed_lookups: u32,
    /// The earliest time at which a failing broker may be reported to the application again. It
    /// limits the rate of [`Effect::Unusable`].
    next_unusable_report: Option<Instant>,
    /// Whether the cluster was reported to the application as unreachable, and has not recovered
    /// since.
    reported_unreachable: bool,
}

impl MetadataMachine {
    pub(super) fn new(config: MetadataConfig, seed: u64) -> Self {
        Self {
            refresh: RefreshSchedule::new(
                config.retry,
                config.reconnect,
                config.request_timeout,
                seed,
            ),
            lookups: OffsetLookups::new(config.retry, config.api_timeout, seed),
            queries: Queries::default(),
            listings: Listings::default(),
            config,
            snapshot: Arc::default(),
            assigned: BTreeMap::new(),
            assigned_topics: BTreeMap::new(),
            partition_counts: PartitionCounts::default(),
            subscription_stalls: BTreeMap::new(),
            unavailable: UnavailablePartitions::default(),
            failed_leaders: BTreeSet::new(),
            topic_ids: TopicIdHistory::default(),
            watch: GroupTopics::default(),
            requests: RequestQueue::default(),
            requested_names: Vec::new(),
            refreshed: None,
            silent_since: None,
            last_error: None,
            refresh_failed: None,
            failed_lookups: 0,
            next_unusable_report: None,
            reported_unreachable: false,
        }
    }

    #[cfg(test)]
    pub(super) fn snapshot(&self) -> Arc<ClusterSnapshot> {
        Arc::clone(&self.snapshot)
    }

    #[cfg(test)]
    pub(super) const fn config(&self) -> &MetadataConfig {
        &self.config
    }

    /// Applies a change of the assignment. It triggers a metadata refresh if an added partition has
    /// no known leader, or if its topic may have been recreated since the topic's id was cached.
    pub(super) fn assignment(
        &mut self,
        now: Instant,
        added: Vec<(PartitionId, TopicPartition)>,
        removed: &[PartitionId],
        effects: &mut Vec<Effect>,
    ) {
        for id in removed {
            self.lookups.remove_position(*id);
            if let Some(name) = self.assigned.remove(id) {
                if let Some(partitions) = self.assigned_topics.get_mut(name.topic()) {
                    let was_assigned = partitions.remove(id);
                    if was_assigned && partitions.is_empty() {
                        self.assigned_topics.remove(name.topic());
                    }
                }
                self.unavailable.remove(&name);
                self.topic_ids.release(now, name.topic());
            }
        }
        let mut changed = Vec::new();
        let begun = added.iter().map(|(_, name)| name.topic());
        for topic in begun.collect::<BTreeSet<_>>() {
            if !self.is_assigned(topic) {
                self.request_if_new(topic);
                match self.topic_ids.assign(now, topic, !self.watch.is_empty()) {
                    AssignedTopicId::Ready => {}
                    AssignedTopicId::Unconfirmed => {
                        self.requests.want(TopicSelector::Names);
                        self.requests.hurry();
                    }
                    AssignedTopicId::Changed => changed.push(Arc::from(topic)),
                }
            }
        }
        let mut topics = Cursor::new(&self.snapshot.topics);
        for (id, name) in added {
            let known = topics.get(name.topic());
            if known.is_none_or(|known| known.leader(name.partition()).is_none()) {
                self.requests.want(TopicSelector::Names);
            }
            let topic = self.assigned_topics.entry(name.shared_topic());
            topic.or_default().insert(id);
            self.assigned.insert(id, name);
        }
        for topic in changed {
            self.id_changed(topic, IdChange::WhileAssigned, effects);
        }
        self.send_requests(now, effects);
    }

    /// Replaces the set of topics that the consumer group needs metadata for.
    pub(super) fn watch(&mut self, now: Instant, topics: WatchTopics, effects: &mut Vec<Effect>) {
        let former = self.watch.topics();
        let starts_listing = topics.all && !former.all;
        let stops_listing = former.all && !topics.all;
        // Named topics go first, because a request that also has the topics of a pattern must not
        // create any.
        let may_request_names = !starts_listing || !self.watch.named.is_empty();
        let has_new_names = !topics.names.is_subset(&former.names);
        let grows = starts_listing || has_new_names || !topics.ids.is_subset(&former.ids);
        if may_request_names && has_new_names {
            self.requests.want(TopicSelector::Names);
        }
        if starts_listing {
            self.requests.want(TopicSelector::All);
        }
        if *former != topics {
            self.subscription_stalls.clear();
        }
        self.watch.replace(topics);
        if stops_listing {
            let mut next = ClusterSnapshot::clone(&self.snapshot);
            let wanted = self.names();
            next.topics
                .retain(|name, _| wanted.binary_search(name).is_ok());
            self.publish(next, effects);
        } else if self.watch.missing(&self.snapshot.topics) != self.snapshot.missing {
            self.publish(ClusterSnapshot::clone(&self.snapshot), effects);
        } else {
            self.request_unknown_ids();
        }
        if grows {
            self.requests.hurry();
        }
        self.send_requests(now, effects);
    }

    /// Requests a topic's metadata without a backoff, unless it is cached or the latest request
    /// included it.
    fn request_if_new(&mut self, topic: &str) {
        if self.snapshot.topics.contains_key(topic) {
            return;
        }
        let position = self
            .requested_names
            .binary_search_by(|name| (**name).cmp(topic));
        if position.is_err() {
            self.requests.want(TopicSelector::Names);
            self.requests.hurry();
        }
    }

    /// Records which topics of the next subscription the application has named.
    pub(super) fn name_topics(&mut self, named: BTreeSet<Arc<str>>) {
        self.watch.named = named;
    }

    /// Requests a metadata refresh, because leaders, broker addresses or topic ids may have
    /// changed.
    pub(super) fn stale(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        self.requests.want(TopicSelector::Names);
        self.send_requests(now, effects);
    }

    /// Requests a metadata refresh, because `node` has rejected a request for a partition.
    pub(super) fn rejected_by(&mut self, now: Instant, node: NodeId, effects: &mut Vec<Effect>) {
        self.failed_leaders.insert(node);
        self.stale(now, effects);
    }

    /// Like [`stale`](Self::stale), but the Metadata request goes to the broker `node` only after
    /// all others have failed, because `node` may be down.
    pub(super) fn stale_at(&mut self, now: Instant, node: NodeId, effects: &mut Vec<Effect>) {
        if let Some(address) = self.snapshot.brokers.get(&node) {
            self.refresh.suspect(address.clone());
        }
        self.stale(now, effects);
    }

    /// Combines [`stale_at`](Self::stale_at) and [`rejected_by`](Self::rejected_by).
    pub(super) fn failed_at(&mut self, now: Instant, node: NodeId, effects: &mut Vec<Effect>) {
        self.failed_leaders.insert(node);
        self.stale_at(now, node, effects);
    }

    /// Starts the application's request for the partition count of a topic.
    pub(super) fn count_partitions(
        &mut self,
        now: Instant,
        id: QueryId,
        topic: Arc<str>,
        effects: &mut Vec<Effect>,
    ) {
        let watched = self.watch.topics();
        if watched.all || watched.names.contains(&topic) || self.is_assigned(&topic) {
            if let Some(known) = self.snapshot.topics.get(&topic) {
                effects.push(Effect::Partitions(id, Ok(known.partitions.len())));
                return;
            }
        } else {
            // The topic is neither assigned nor subscribed, so refreshes have not kept its cached
            // partition count current. The cached entry is removed, so that the count comes from a
            // new Metadata response.
            self.forget(&[Arc::clone(&topic)], effects);
        }
        let until = now + self.config.api_timeout;
        self.request_if_new(&topic);
        self.partition_counts.begin(id, topic, until);
        self.requests.want(TopicSelector::Names);
        self.send_requests(now, effects);
    }

    /// Starts the ListOffsets and OffsetForLeaderEpoch lookups that the buffer needs to reset or
    /// validate fetch positions.
    pub(super) fn look_up(
        &mut self,
        now: Instant,
        lookups: Vec<Lookup>,
        effects: &mut Vec<Effect>,
    ) {
        for lookup in lookups {
            self.lookups.insert(now, lookup.into());
        }
        self.send_requests(now, effects);
    }

    /// Starts the application's `list_topics` call.
    pub(super) fn list_topics(&mut self, now: Instant, id: QueryId, effects: &mut Vec<Effect>) {
        self.refresh.forget_equal_responses();
        self.listings.begin(id, now + self.config.api_timeout);
        self.requests.want(TopicSelector::All);
        self.send_requests(now, effects);
    }

    fn end_queries(
        &mut self,
        ended: impl IntoIterator<Item = EndedQuery>,
        effects: &mut Vec<Effect>,
    ) {
        for (id, result) in ended {
            self.lookups.remove_query(id);
            effects.push(Effect::Listed(id, result));
        }
    }

    /// Handles the result of the Metadata request in flight.
    pub(super) fn refreshed(
        &mut self,
        now: Instant,
        result: Result<MetadataView, WireError>,
        effects: &mut Vec<Effect>,
    ) {
        match result {
            Ok(view) => {
                self.reachable(effects);
                let before = Arc::clone(&self.snapshot);
                let complete = self.merge(now, view, effects);
                let is_equal = Arc::ptr_eq(&before, &self.snapshot);
                self.refresh.succeeded(now, complete, is_equal);
            }
            Err(error) => {
                self.requests.failed();
                // With `metadata.recovery.strategy=none`, `REBOOTSTRAP_REQUIRED` (KIP-1102) is an
                // ordinary failure, as in the Java client.
                let rebootstrap = matches!(
                    error,
                    WireError::Rejected {
                        code: ErrorCode::REBOOTSTRAP_REQUIRED,
                        ..
                    }
                );
                if rebootstrap && self.config.rebootstrap.is_some() {
                    self.refresh.skip_known_brokers(&self.snapshot);
                }
                if error.is_misrouted() {
                    self.refresh.misrouted();
                }
                let is_fatal = !error.is_retriable() && !rebootstrap;
                self.last_error = Some(error.clone());
                self.refresh_failed = Some(now);
                let rounds = self.refresh.failed_rounds();
                let bootstrap = self.bootstrap();
                self.refresh.failed(now, &self.snapshot, &bootstrap);
                if error.is_final_rejection() && self.snapshot.brokers.is_empty() {
                    // Every bootstrap server has had its attempt, perhaps from another actor or in
                    // an earlier round, so the report need not wait for the end of this round.
                    self.fail_calls(&error, effects);
                    if !self.reported_unreachable {
                        self.unreachable(error, effects);
                    }
                } else if is_fatal && self.refresh.failed_rounds() > rounds {
                    // The error is not retriable, as when the server is not a Kafka broker. Once
                    // every address has been tried, the application's pending offset and topic
                    // queries therefore fail without waiting for their deadlines.
                    self.fail_calls(&error, effects);
                    if rounds == 0 {
                        self.unreachable(error, effects);
                    }
                }
            }
        }
        self.send_requests(now, effects);
    }

    fn report_after(&self) -> Duration {
        report_after(self.config.api_timeout)
    }

    /// Returns when [`timeout`](Self::timeout) must be called next.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let needs_metadata = !self.assigned.is_empty() || !self.watch.is_empty();
        let age = if needs_metadata {
            self.refreshed.map(|at| at + self.config.max_age)
        } else {
            None
        };
        let silence = self.next_outage_report();
        let report = self.unavailable.next_report();
        [
            self.partition_counts.poll_timeout(),
            age,
            silence,
            report,
            self.watch.next_gone(),
            self.queries.poll_timeout(),
            self.listings.poll_timeout(),
            self.refresh.poll_timeout(),
            self.lookups.poll_timeout(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Handles every deadline that has passed.
    pub(super) fn timeout(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if self
            .refreshed
            .is_some_and(|at| at + self.config.max_age <= now)
        {
            self.refreshed = Some(now);
            self.refresh.forget_equal_responses();
            self.requests.want(if self.watch.topics().all {
                TopicSelector::All
            } else {
                TopicSelector::Names
            });
        }
        let mut gone = self.watch.gone(now);
        // `gone` lists the subscribed topics to remove from the snapshot because Metadata keeps
        // returning an error for them. Assigned topics are excluded: `unavailable.report` below
        // decides on their removal, together with the error for the application.
        gone.retain(|topic| !self.is_assigned(topic));
        let is_named = |topic: &str| self.watch.is_named(topic);
        gone.extend(
            self.unavailable
                .report(now, &self.snapshot, is_named, effects),
        );
        self.forget(&gone, effects);
        self.report_stalled_lookups(now, effects);
        self.report_outage(now, effects);
        self.expire_calls(now, effects);
        self.send_requests(now, effects);
    }

    /// Sends the offset lookups and the Metadata request that are ready to be sent.
    fn send_requests(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let (requests, leaderless) = self.lookups.dispatch(now, &self.snapshot);
        if leaderless {
            self.requests.want(TopicSelector::Names);
        }
        for ((node, api), requested) in requests {
            if let Some(address) = self.snapshot.brokers.get(&node) {
                let peer = Peer {
                    node: Some(node.0),
                    address: address.clone(),
                };
                effects.push(match api {
                    LookupApi::ListOffsets | LookupApi::ListHighWatermarks => {
                        Effect::RequestOffsets { peer, requested }
                    }
                    LookupApi::OffsetForLeaderEpoch => Effect::RequestEpochs { peer, requested },
                });
            }
        }
        let bootstrap = self.bootstrap();
        self.refresh.want(!self.requests.is_empty());
        if self.requests.is_urgent() {
            self.refresh.skip_retry_backoff();
        }
        let trigger = self.config.rebootstrap.unwrap_or_default();
        let attempt = self.refresh.next(now, &self.snapshot, &bootstrap, trigger);
        if let Some(attempt) = attempt {
            self.silent_since.get_or_insert(now);
            let topics = self.next_topics();
            effects.push(Effect::RequestMetadata {
                peer: attempt.peer,
                may_create: self.may_create(&topics),
                topics,
                limit: attempt.limit,
            });
        }
    }

    /// Returns the bootstrap addresses that a Metadata request may be sent to. With
    /// `metadata.recovery.strategy=none`, the list is empty once any broker is known.
    fn bootstrap(&self) -> Vec<Address> {
        if self.config.rebootstrap.is_some() || self.snapshot.brokers.is_empty() {
            self.config.bootstrap.clone()
        } else {
            Vec::new()
        }
    }

    /// Marks the next queued Metadata request as in flight, and returns the topics to request.
    fn next_topics(&mut self) -> RequestedTopics {
        match self.requests.begin() {
            TopicSelector::Names => {
                self.requested_names = self.names();
                RequestedTopics::Names(self.requested_names.clone())
            }
            TopicSelector::Ids => {
                RequestedTopics::Ids(self.watch.topics().ids.iter().copied().collect())
            }
            TopicSelector::All => {
                self.listings.request_sent();
                RequestedTopics::All
            }
        }
    }

    /// Whether a Metadata request may auto-create `topics`. It may only if the application
    /// subscribed to or assigned all of them by name. A missing topic that a pattern had matched
    /// was deleted, and a request for its metadata must not recreate it.
    fn may_create(&self, topics: &RequestedTopics) -> bool {
        match topics {
            // A KIP-848 member with a pattern and no partitions watches nothing, but may look up
            // the ends of the pattern's topics.
            RequestedTopics::Names(_) if self.watch.is_empty() && self.queries.has_partial() => {
                false
            }
            RequestedTopics::Names(names) => names.iter().all(|name| self.watch.is_named(name)),
            RequestedTopics::Ids(_) | RequestedTopics::All => false,
        }
    }

    /// Returns the sorted names of the topics to request metadata for: those that are assigned or
    /// subscribed, and those of pending offset lookups and `partitions_for` calls. A topic that a
    /// KIP-848 assignment identifies by id is included once its name is known.
    fn names(&self) -> Vec<Arc<str>> {
        let watched = self.watch.topics();
        let with_id = self.snapshot.topics.iter();
        let with_id = with_id.filter(|(_, known)| watched.ids.contains(&known.topic.id));
        let mut names: Vec<Arc<str>> = self
            .lookups
            .topics()
            .chain(self.assigned_topics.keys().cloned())
            .chain(self.partition_counts.topics().cloned())
            .chain(watched.names.iter().cloned())
            .chain(with_id.map(|(name, _)| Arc::clone(name)))
            .collect();
        // The parts are sorted already, so a stable sort only merges them.
        names.sort();
        names.dedup();
        names
    }
}
