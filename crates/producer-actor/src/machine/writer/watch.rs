//! Observes the writes of an isolating transaction, so that its failure can be attributed to records, to partitions or to a quota.
//!
//! A *suspect* is a partition that was unavailable in an earlier transaction. It is written first, with one record, and its first
//! failure ends the transaction. A retry therefore holds back the last stable offset of no healthy partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Writer;
use crate::machine::CallId;
use crate::machine::queue::{Queue, Route, State};
use crate::{Outcome, ProduceError, SendFailure, Unavailable, UnwritableTopic, WriteReport};

/// For how long a partition may keep failing, at most. A leader election takes less, and should not cost an abort.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Watch {
    call: CallId,
    /// A suspect leaves this map when it has acknowledged a batch.
    pub(super) suspects: BTreeMap<Route, Unavailable>,
    /// The partitions that have failed the transaction.
    blamed: BTreeMap<Route, Unavailable>,
    /// When the writes began, until they end.
    writing_since: Option<Instant>,
    pub(super) report: WriteReport,
}

impl Writer {
    /// Must precede the call's [`enqueue`](Self::enqueue).
    pub(in crate::machine) fn begin_watch(
        &mut self,
        call: CallId,
        suspects: Vec<Unavailable>,
        timeout: Duration,
    ) {
        let suspects = suspects.into_iter().map(|found| (route_of(&found), found));
        self.watch = Some(Watch {
            call,
            suspects: suspects.collect(),
            blamed: BTreeMap::new(),
            writing_since: None,
            report: WriteReport {
                timeout,
                ..WriteReport::default()
            },
        });
    }

    pub(in crate::machine) const fn is_watched(&self) -> bool {
        self.watch.is_some()
    }

    pub(in crate::machine) const fn writes_began(&mut self, now: Instant) {
        if let Some(watch) = &mut self.watch {
            watch.writing_since = Some(now);
        }
    }

    /// Notes what has not been written. It must precede the withdrawal of the call.
    pub(super) fn writes_ended(&mut self, call: CallId) {
        let throttled_until = self.throttled.values().max().copied();
        let Some(watch) = self.watch.as_mut().filter(|watch| watch.call == call) else {
            return;
        };
        let runs = self.queues.values().flat_map(Queue::runs);
        let unwritten = runs
            .filter(|run| run.call == call)
            .flat_map(|run| &run.indices);
        watch.report.unwritten.extend(unwritten);
        if let Some((since, now)) = watch.writing_since.take().zip(self.now) {
            watch.report.write_time = Some(now.saturating_duration_since(since));
            watch.report.throttle_left = throttled_until
                .map_or(Duration::ZERO, |until| until.saturating_duration_since(now));
        }
    }

    pub(in crate::machine) fn end_watch(&mut self, started: Instant) -> Option<WriteReport> {
        let Watch {
            blamed, mut report, ..
        } = self.watch.take()?;
        report.unavailable = blamed.into_values().collect();
        report.total_time = self.now?.saturating_duration_since(started);
        report.throttle_time = self.throttle_time;
        report.rejected.sort_by_key(|failure| failure.index);
        report.unwritten.sort_unstable();
        Some(report)
    }

    /// Fails records of a call, which are no longer in a queue. A watched call continues if the records themselves are the cause, so
    /// that one abort finds all such records.
    pub(super) fn fail_records(
        &mut self,
        call: CallId,
        mut indices: impl ExactSizeIterator<Item = usize>,
        error: &ProduceError,
    ) {
        if self.is_parcel(call) {
            return self.settle(
                call,
                indices.collect(),
                Err((error.into(), Outcome::NotWritten)),
            );
        }
        let (true, Some(watch), Some(pending)) = (
            self.is_rejection(error),
            &mut self.watch,
            self.calls.get_mut(&call),
        ) else {
            if let Some(index) = indices.next() {
                self.fail((call, index), error.clone());
            }
            return;
        };
        pending.unacknowledged -= indices.len();
        (watch.report.rejected).extend(indices.map(|index| SendFailure::new(index, error.clone())));
        if pending.unacknowledged == 0 {
            self.complete(call);
        }
    }

    /// Reports a partition whose topic rejects all records as unavailable too, so that the caller collects further records for it.
    /// Otherwise a steady stream of them would abort every transaction.
    pub(super) fn note_rejecting(&mut self, route: &Route, error: &ProduceError) {
        let mut found = self.unavailable(route);
        found.error = Some(error.clone());
        if let Some(watch) = &mut self.watch {
            watch.blamed.insert(route_of(&found), found);
        }
    }

    fn unavailable(&self, route: &Route) -> Unavailable {
        let partition = route.partition.zip(self.cluster.count(&route.topic));
        Unavailable::new(Arc::clone(&route.topic), partition)
    }

    /// The first rejected record of the watched call.
    pub(in crate::machine) fn rejection(&self) -> Option<&SendFailure> {
        self.watch.as_ref()?.report.rejected.first()
    }

    pub(super) fn suspect(&self, route: &Route) -> Option<&Unavailable> {
        self.watch.as_ref()?.suspects.get(route)
    }

    /// Whether records wait for a suspect, so that no other partition may be written.
    pub(super) fn is_testing_suspects(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| {
            let mut queues = (watch.suspects.keys()).filter_map(|route| self.queues.get(route));
            queues.any(|queue| queue.runs().any(|run| run.call == watch.call))
        })
    }

    /// The queues with unacknowledged records of the watched call.
    fn watched_queues(&self) -> impl Iterator<Item = (&Route, &Queue)> + Clone {
        let call = self.watch.as_ref().map(|watch| watch.call);
        let queues = call.map(|_| self.queues.iter()).unwrap_or_default();
        queues.filter(move |(_, queue)| queue.runs().any(|run| Some(run.call) == call))
    }

    /// Whether a watched record has no leader. The coordinator can end no transaction that includes its partition.
    pub(in crate::machine) fn lacks_leader(&self) -> bool {
        (self.watched_queues()).any(|(route, _)| self.cluster.leader(route).is_none())
    }

    /// Until when a quota keeps watched records from being sent.
    pub(in crate::machine) fn throttled_until(&self) -> Option<Instant> {
        let leaders = (self.watched_queues()).filter_map(|(route, _)| self.cluster.leader(route));
        (leaders.filter_map(|(node, _)| self.throttled.get(&node).copied())).max()
    }

    /// Whether a request that the queue waits for has had no response for half of the transaction timeout.
    fn is_silent(&self, now: Instant, route: &Route, timeout: Duration) -> bool {
        let leader = self.cluster.leader(route).map(|(node, _)| node);
        self.brokers.iter().any(|(node, broker)| {
            broker
                .busy_since()
                .is_some_and(|since| now.saturating_duration_since(since) >= timeout / 2)
                && (leader == Some(*node)
                    || broker
                        .in_flight
                        .iter()
                        .any(|request| request.routes.contains(route)))
        })
    }

    /// Whether partitions have failed for so long that the transaction should end without waiting for its timeout.
    pub(in crate::machine) fn has_lost_patience(&self, now: Instant) -> bool {
        let Some(watch) = &self.watch else {
            return false;
        };
        let timeout = watch.report.timeout;
        let (mut has_lost, patience) = (false, PATIENCE.min(timeout / 5));
        for (route, queue) in self.watched_queues() {
            let is_suspect = watch.suspects.contains_key(route);
            match queue.failing_since {
                // Only a request of an earlier transaction can be in flight before the writes have begun.
                _ if is_suspect
                    && watch.writing_since.is_none()
                    && self.is_silent(now, route, timeout) =>
                {
                    has_lost = true;
                }
                // This suspect may have recovered, which another one's failure must not hide.
                None if is_suspect && watch.writing_since.is_some() => return false,
                Some(since) if matches!(queue.state, State::BackingOff(_)) => {
                    // If the data can name any topic, each transaction could otherwise wait for another missing one.
                    has_lost |=
                        (self.policy_of(queue)).is_some_and(|it| it != UnwritableTopic::Fail);
                    has_lost |= is_suspect || (queue.failures > 1 && now - since >= patience);
                }
                _ => {}
            }
        }
        has_lost
    }

    /// Reports the partitions that are failing or silent, and returns the first. The records for a topic fail if it has been
    /// missing for longer than the delivery timeout, over all transactions, unless they wait for it.
    pub(in crate::machine) fn blame_partitions(&mut self, now: Instant) -> Option<Unavailable> {
        let timeout = self.watch.as_ref()?.report.timeout;
        let (mut blamed, mut expired) = (BTreeMap::new(), Vec::new());
        for (route, queue) in self.watched_queues() {
            if queue.failing_since.is_none() && !self.is_silent(now, route, timeout) {
                continue;
            }
            let mut found = self.unavailable(route);
            let earlier = self.suspect(&route_of(&found));
            found.error.clone_from(&queue.last_error);
            found.failures =
                (earlier.map_or(0, |earlier| earlier.failures)).saturating_add(queue.failures);
            found.ambiguous_since = (queue.ambiguous_since)
                .map(|since| earlier.and_then(|it| it.ambiguous_since).unwrap_or(since));
            if (found.ambiguous_since)
                .is_some_and(|since| now - since >= self.config.delivery_timeout)
                && self.policy_of(queue) != Some(UnwritableTopic::Wait)
                && queue.state != State::InFlight
            {
                expired.extend(found.error.clone().map(|error| (route.clone(), error)));
            }
            blamed.insert(route_of(&found), found);
        }
        let first = blamed.values().next().cloned();
        self.watch.as_mut()?.blamed.extend(blamed);
        for (route, error) in expired {
            self.fail_queue(now, &route, &error);
        }
        first
    }
}

fn route_of(found: &Unavailable) -> Route {
    Route {
        topic: Arc::clone(&found.topic),
        partition: found.partition.map(|(partition, _)| partition),
    }
}
