//! What the writer does differently for the records of [parcels](crate::parcel): each has its own result, and a deadline that also
//! runs during a request.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use super::{Pending, Reporting, Writer};
use crate::intake::Status;
use crate::machine::batch::{Batch, Fate};
use crate::machine::queue::{Queue, Route, Run};
use crate::machine::{CallId, Sealed, Settled};
use crate::{Cause, Outcome, ProduceError, SendFailure, Written};

impl Writer {
    pub(in crate::machine) fn accept(&mut self, now: Instant, parcel: Sealed) {
        let Sealed {
            call,
            route,
            list,
            bytes,
            opened,
        } = parcel;
        self.calls.insert(
            call,
            Pending {
                unacknowledged: list.len(),
                enqueued: opened,
                reporting: Reporting::PerRecord,
            },
        );
        if route.partition.is_none() {
            return self.place(now, call, &list, 0..list.len());
        }
        self.use_topic(now, &route.topic);
        let indices = (0..list.len()).collect();
        self.queue(&route).waiting.insert(Run {
            call,
            list,
            indices,
            bytes,
        });
    }

    pub(in crate::machine) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    pub(super) fn is_parcel(&self, call: CallId) -> bool {
        self.calls
            .get(&call)
            .is_some_and(|call| call.reporting == Reporting::PerRecord)
    }

    /// Reports the result of some records, unless their parcel has expired.
    pub(super) fn settle(
        &mut self,
        call: CallId,
        indices: VecDeque<usize>,
        result: Result<Written, (Cause, Outcome)>,
    ) {
        let Some(pending) = self.calls.get_mut(&call) else {
            return;
        };
        pending.unacknowledged -= indices.len();
        if pending.unacknowledged == 0 {
            self.calls.remove(&call);
        }
        if let (Err((Cause::Write(error), _)), Some(_)) = (&result, &self.config.transactions)
            && self.results.is_empty()
        {
            self.results
                .push((call, Err(SendFailure::new(0, ProduceError::clone(error)))));
        }
        self.settled.push(Settled {
            call,
            indices,
            result,
        });
    }

    /// Takes the records of parcels out of a batch that is in doubt and cannot be sent again unchanged. In another batch, they could
    /// be written twice.
    pub(super) fn settle_doubt(&mut self, batch: &mut Batch, error: &ProduceError) {
        let is_lost = |run: &mut Run| batch.fate == Fate::InDoubt && self.is_parcel(run.call);
        for run in Vec::from_iter(batch.runs.extract_if(.., is_lost)) {
            self.settle(run.call, run.indices, Err((error.into(), Outcome::Unknown)));
        }
    }

    /// When the oldest parcel expires.
    pub(super) fn parcel_deadline(&self) -> Option<Instant> {
        self.deadline_of(self.calls.first_key_value()?.1)
    }

    fn deadline_of(&self, call: &Pending) -> Option<Instant> {
        call.enqueued.checked_add(
            self.config
                .intake
                .deadline
                .filter(|_| call.reporting == Reporting::PerRecord)?,
        )
    }

    pub(super) fn expire_parcels(&mut self, now: Instant) {
        let expired = self
            .calls
            .iter()
            .take_while(|(_, call)| self.deadline_of(call).is_some_and(|at| at <= now));
        if let Some((&last, _)) = expired.last() {
            self.has_expired = true;
            self.fail_parcels(last, |queue| {
                Cause::Expired(queue.last_error.clone().map(Box::new))
            });
        }
    }

    pub(crate) fn fail_all_parcels(&mut self, cause: &Cause) {
        self.has_expired |= matches!(cause, Cause::Closed) && self.has_calls();
        self.fail_parcels(CallId(u64::MAX), |_| cause.clone());
    }

    /// Fails what is left of the parcels up to `last`. Their records stay in the batches that were transmitted.
    fn fail_parcels(&mut self, last: CallId, cause: impl Fn(&Queue) -> Cause) {
        let mut failed = Vec::new();
        for queue in self.queues.values_mut() {
            let sent = queue
                .sent
                .iter()
                .flat_map(|batch| &batch.runs)
                .take_while(|run| run.call <= last)
                .filter(|run| self.calls.contains_key(&run.call));
            failed.extend(sent.map(|run| {
                (
                    run.call,
                    run.indices.clone(),
                    (cause(queue), Outcome::Unknown),
                )
            }));
            while let Some(call) = queue
                .waiting
                .front()
                .map(|run| run.call)
                .filter(|call| *call <= last)
                && let Some(run) = queue.waiting.withdraw(call)
            {
                failed.push((call, run.indices, (cause(queue), Outcome::NotWritten)));
            }
        }
        for (call, indices, failure) in failed {
            self.settle(call, indices, Err(failure));
        }
    }

    /// Until when the queue's next batch waits for more records.
    pub(super) fn linger(&self, queue: &Queue) -> Option<Instant> {
        let linger = Some(self.config.intake.linger).filter(|linger| !linger.is_zero())?;
        let is_retry = queue.round.transmitted < queue.sent.len();
        let first = queue.waiting.front().filter(|run| {
            !is_retry
                && run.call >= self.urgent_below
                && queue.waiting.bytes() < self.config.batch_size
        })?;
        self.calls
            .get(&first.call)?
            .enqueued
            .checked_add(linger)
            .filter(|end| Some(*end) > self.now)
    }

    /// How many more bytes would only join the records that already wait in a partition.
    pub(crate) fn slack(&self, route: &Route) -> usize {
        match self
            .queues
            .get(route)
            .map_or(0, |queue| queue.waiting.bytes())
        {
            0 => 0,
            waiting => self
                .config
                .batch_size
                .checked_sub(waiting)
                .unwrap_or(self.config.batch_size),
        }
    }

    pub(crate) fn partition_count(&self, topic: &Arc<str>) -> Option<i32> {
        self.cluster.count(topic)
    }

    pub(in crate::machine) fn status(&self, now: Instant) -> Status {
        let failing = self
            .queues
            .values()
            .filter_map(|queue| Some((now - queue.failing_since?, queue.last_error.as_ref()?)));
        let busy = self
            .brokers
            .iter()
            .filter_map(|(node, broker)| Some((now - broker.busy_since()?, node.0)));
        Status {
            totals: self.totals,
            oldest_record: self
                .calls
                .first_key_value()
                .map(|(_, call)| now.saturating_duration_since(call.enqueued)),
            failing: failing
                .max_by_key(|(time, _)| *time)
                .map(|(time, error)| (time, error.clone())),
            silent: busy.max().filter(|_| self.has_calls()),
            throttle: self.throttle(),
            refusal: self.sequences.refusals.first().cloned(),
            ..Status::default()
        }
    }
}
