//! Decides when a failure reaches the application, either through `poll` or as the result of a
//! pending `list_offsets`, `list_topics` or `partitions_for` call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use actor_kit::Streak;
use buffer_actor::PartitionError;
use kafka_protocol::messages::ApiKey;
use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::super::failure::{OffsetLookupFailure, report_interval};
use super::super::queries::QueryId;
use super::super::request_queue::TopicSelector;
use super::super::unavailable::partition_error;
use super::super::watch::is_lasting;
use super::{Effect, MetadataMachine};
use crate::messages::FetchStalled;

/// A broker's non-retriable error is reported to the application only after this many consecutive
/// failures, so that a single corrupt response does not fail a poll.
const FAILURES_BEFORE_REPORT: u32 = 3;

impl MetadataMachine {
    /// Handles a lane's report on its connection to a broker. `failure` is `None` if the lane has
    /// connected. Otherwise it is the latest error, and `failures` counts the lane's consecutive
    /// errors.
    pub(crate) fn node_reached(
        &mut self,
        now: Instant,
        failure: Option<WireError>,
        failures: u32,
        effects: &mut Vec<Effect>,
    ) {
        match failure {
            None => self.broker_responded(effects),
            Some(error) => {
                self.unusable(now, &error, failures, effects);
                self.last_error = Some(error);
            }
        }
    }

    /// Reports a broker that repeatedly fails with an error that is not retriable, at most once per
    /// `default.api.timeout.ms`. Other brokers may still work.
    pub(super) fn unusable(
        &mut self,
        now: Instant,
        error: &WireError,
        failures: u32,
        effects: &mut Vec<Effect>,
    ) {
        let is_rate_limited = self.next_unusable_report.is_some_and(|at| now < at);
        if !error.is_retriable() && failures >= FAILURES_BEFORE_REPORT && !is_rate_limited {
            self.next_unusable_report = Some(now + self.config.api_timeout);
            effects.push(Effect::Unusable(error.clone()));
        }
    }

    pub(super) fn reachable(&mut self, effects: &mut Vec<Effect>) {
        self.silent_since = None;
        self.last_error = None;
        if std::mem::take(&mut self.reported_unreachable) {
            effects.push(Effect::Reachable);
        }
    }

    /// Records that a broker responded to a request other than Metadata, which normally shows that
    /// the cluster is reachable. The exception is when a Metadata response is still awaited and the
    /// snapshot lacks a subscribed topic or an assigned partition's leader: consuming is still
    /// blocked then, so the outage continues.
    pub(super) fn broker_responded(&mut self, effects: &mut Vec<Effect>) {
        if self.silent_since.is_none() || !self.lacks_metadata() {
            self.reachable(effects);
        }
    }

    fn lacks_metadata(&self) -> bool {
        let topics = &self.snapshot.topics;
        let mut subscribed = self.watch.topics().names.iter();
        let mut assigned = self.assigned.values();
        subscribed.any(|name| !topics.contains_key(name))
            || self.watch.is_waiting_for_ids(topics)
            || assigned.any(|name| partition_error(name, &self.snapshot).is_some())
    }

    pub(super) fn unreachable(&mut self, error: WireError, effects: &mut Vec<Effect>) {
        self.reported_unreachable = true;
        effects.push(Effect::Unreachable(error));
    }

    /// Returns the error that explains why no Metadata response has arrived: the last request
    /// failure, or a timeout error if no request has failed yet.
    fn outage_cause(&self) -> Option<WireError> {
        self.last_error.clone().or_else(|| {
            Some(WireError::NoResponse {
                peer: self.refresh.last_peer()?.clone(),
                api: ApiKey::Metadata,
                after: self.config.api_timeout,
                limit: "default.api.timeout.ms",
            })
        })
    }

    /// An ambiguous error is final once it is reported, so its report waits for a failure that
    /// shows that it has lasted.
    pub(super) fn next_outage_report(&self) -> Option<Instant> {
        let due = self.silent_since? + self.config.api_timeout;
        let is_ambiguous = self
            .last_error
            .as_ref()
            .is_some_and(WireError::is_ambiguous);
        let has_lasted = self.refresh_failed.is_some_and(|at| at >= due);
        if is_ambiguous && !has_lasted {
            return None;
        }
        Some(due)
    }

    /// Reports the cluster to `poll` as unreachable each time that `default.api.timeout.ms` passes
    /// without a Metadata response. It does not fail pending calls such as `list_offsets`, which
    /// have their own deadlines.
    pub(super) fn report_outage(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if self.next_outage_report().is_some_and(|at| at <= now) {
            self.silent_since = Some(now);
            if let Some(error) = self.outage_cause() {
                self.unreachable(error, effects);
            }
        }
    }

    pub(super) fn report_stalled_lookups(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        for (requested, failure) in self.lookups.stalled(now, &self.snapshot) {
            match failure {
                OffsetLookupFailure::Code(code) => {
                    let error = PartitionError::LookupFailed {
                        partition: requested.name.clone(),
                        error_code: code.0,
                        cause: format!("{:?} failed: {code}", requested.wanted.api()),
                    };
                    effects.push(Effect::Report(requested.name, error));
                }
                OffsetLookupFailure::Wire(error) => self.report_stalled_broker(now, error, effects),
            }
        }
    }

    pub(crate) fn fetch_stalled(
        &mut self,
        now: Instant,
        stalled: FetchStalled,
        effects: &mut Vec<Effect>,
    ) {
        match stalled {
            FetchStalled::Broker(error) => self.report_stalled_broker(now, error, effects),
            FetchStalled::Recovered(peer) => effects.push(Effect::Recovered(peer)),
            FetchStalled::Partitions(partitions) => {
                effects.extend(partitions.into_iter().filter_map(|(id, code)| {
                    let name = self.assigned.get(&id)?;
                    let error = PartitionError::FetchFailed {
                        partition: name.clone(),
                        error_code: code.0,
                        cause: code.to_string(),
                    };
                    Some(Effect::Report(name.clone(), error))
                }));
            }
        }
    }

    /// Reports a broker whose fetches or lookups keep failing, unless the whole cluster is
    /// unreachable, which has its own report. Reports are rate-limited, so that a broker is not
    /// reported once per partition.
    fn report_stalled_broker(&mut self, now: Instant, error: WireError, effects: &mut Vec<Effect>) {
        let half = self.config.api_timeout / 2;
        let is_outage =
            self.reported_unreachable || self.silent_since.is_some_and(|at| at + half <= now);
        if !is_outage && self.next_unusable_report.is_none_or(|at| at <= now) {
            self.next_unusable_report = Some(now + half);
            effects.push(Effect::Unusable(error));
        }
    }

    /// Retries a Metadata request whose response had a topic error that may keep a subscribed topic
    /// from being assigned, such as `LEADER_NOT_AVAILABLE`. Returns whether there was such an
    /// error. If it persists for 90 % of `default.api.timeout.ms`, it is reported to the
    /// application.
    ///
    /// This function ignores nonexistent topics, which are not a failure, and unauthorized topic
    /// names, which the coordinator actor reports.
    pub(super) fn retry_subscription(
        &mut self,
        now: Instant,
        kind: TopicSelector,
        errors: &BTreeMap<Arc<str>, ErrorCode>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let watched = self.watch.topics();
        let failed = errors.iter().find(|&(name, &error)| {
            let blocks = match kind {
                TopicSelector::Names => watched.names.contains(name) && !is_lasting(error),
                TopicSelector::All => watched.all && !is_lasting(error),
                TopicSelector::Ids => {
                    error != ErrorCode::UNKNOWN_TOPIC_ID
                        && error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                }
            };
            blocks && !self.snapshot.topics.contains_key(name)
        });
        let Some((name, &error)) = failed else {
            self.subscription_stalls.remove(&kind);
            return false;
        };
        self.requests.want(kind);
        let stall = self.subscription_stalls.entry(kind);
        let period = report_interval(self.config.api_timeout);
        let cause = || (Arc::clone(name), error);
        let stall = stall.or_insert_with(|| Streak::new(cause(), now, period));
        stall.record(cause(), now);
        // In a response that lists all topics, the failing topic may not match the subscription
        // pattern at all. Its error is therefore reported only if the consumer has no assigned
        // partitions.
        if stall.take_due(now) && (kind != TopicSelector::All || self.assigned.is_empty()) {
            effects.push(Effect::SubscriptionStalled(Arc::clone(name), error));
        }
        true
    }

    /// Fails the application's `partitions_for`, `list_offsets` and `list_topics` calls whose
    /// deadline has passed.
    pub(super) fn expire_calls(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let cause = self.outage_cause();
        self.partition_counts.expire(now, cause.as_ref(), effects);
        let outage = if self.silent_since.is_some() {
            cause.as_ref()
        } else {
            None
        };
        let overdue = self.queries.overdue(now, outage);
        self.end_queries(overdue, effects);
        end_listings(self.listings.overdue(now), cause, effects);
    }

    /// Fails all pending `partitions_for`, `list_offsets` and `list_topics` calls with `error`,
    /// which is not retriable.
    pub(super) fn fail_calls(&mut self, error: &WireError, effects: &mut Vec<Effect>) {
        self.partition_counts.fail_all(error, effects);
        let ended = self.queries.unreachable(error);
        self.end_queries(ended, effects);
        end_listings(self.listings.take_all(), Some(error.clone()), effects);
    }
}

/// Fails these `list_topics` calls.
fn end_listings(ended: Vec<QueryId>, error: Option<WireError>, effects: &mut Vec<Effect>) {
    if !ended.is_empty() {
        effects.push(Effect::Topics(ended, Err(error)));
    }
}
