//! The state behind the lock: the machine, and the senders, receipts and flushes that wait for it.
//! It does no I/O.
//!
//! An application gets a *receipt* for each record, which is the future of its result. A *set* is
//! records whose receipts share one *promise*, through which they get their results. Sets have
//! ascending ids, and a *run* is the part of one that is consecutive in a batch. An *output* is a
//! record that a processor writes for an input record, which its *ticket* names.

mod line;
mod outputs;
mod waiters;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Instant;

use actor_kit::earlier;
use kafka_types::Address;

pub(super) use self::line::Task;
pub(crate) use self::waiters::SenderKind;
pub(super) use self::waiters::WaiterId;
use self::waiters::Waiters;
use super::results::{Promise, Unreported};
use super::{Counts, Receipt, Status, Tally, TopicTotals, lock};
use crate::machine::{CallId, Effect, Ending, Precedence, ProducerMachine, Run, Settled};
use crate::streak::Streak;
use crate::{Cause, FailedRecord, Failure, Outcome, OutputResults, RetriedError, View};

pub(crate) struct Intake {
    pub(crate) machine: ProducerMachine,
    /// Whether a close has begun, so that no further record is admitted.
    is_closed: bool,
    /// The senders that wait for memory.
    waiters: Waiters,
    /// When the actor advances next, unless it is woken.
    alarm: Option<Instant>,
    /// Whether a caller's thread must send the actor a message.
    wakeup: Wakeup,
    counts: Counts,
    /// The topics whose latest result is a failure.
    failing: BTreeMap<Arc<str>, Streak<Failure>>,
    /// The failures that a flush may still have to report.
    pub(super) unreported: Arc<Mutex<Unreported>>,
    /// Whether failures are counted for the next flush. They are not while a transaction is ending,
    /// because its own result reports them.
    tallies_failures: bool,
    /// The results that the processor has yet to take.
    output_results: OutputResults,
    /// Wakes the processor's task that waits for `output_results`.
    output_waker: Option<Waker>,
    /// The tasks to wake once the lock has been released.
    pub(super) woken: Vec<Waker>,
}

/// The state of the message that wakes the actor. At most one is sent between two calls of
/// [`Intake::advance`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wakeup {
    /// The actor's timer rings soon enough.
    NotNeeded,
    /// The current caller must send the message.
    Due,
    /// The message has been sent.
    Sent,
}

/// What the actor must do and publish after the machine has advanced.
pub(crate) struct Advanced {
    pub(crate) effects: Vec<Effect>,
    /// When the machine must advance again.
    pub(crate) next: Option<Instant>,
    /// All of an application's sets before this one have their results.
    pub(crate) resolved: CallId,
    pub(crate) retried_error: Option<RetriedError>,
    /// There is no record without a result, and no transaction.
    pub(crate) is_idle: bool,
}

impl Intake {
    pub(crate) fn new(machine: ProducerMachine) -> Self {
        Self {
            machine,
            is_closed: false,
            waiters: Waiters::default(),
            alarm: None,
            wakeup: Wakeup::NotNeeded,
            counts: Counts::default(),
            failing: BTreeMap::new(),
            unreported: Arc::new(Mutex::new(Unreported::new())),
            tallies_failures: true,
            output_results: OutputResults::default(),
            output_waker: None,
            woken: Vec::new(),
        }
    }

    /// Admits a record, if it has room after the senders that have waited for longer.
    pub(crate) fn admit(
        &mut self,
        record: &View<'_>,
        sender: SenderKind,
    ) -> Result<Receipt, Cause> {
        if self.is_closed {
            return Err(Cause::Closed);
        }
        if !self.machine.takes_records() {
            return Err(Cause::Aborted);
        }
        let writer = &mut self.machine.writer;
        let precedence = self.waiters.precedence(&writer.cluster, record, sender);
        let promise = |set| Promise::new(set, record.topic, &self.unreported);
        let admitted = writer.admit(record, precedence, promise);
        // The memory is full, and lingering records would only delay its release.
        if let (Err(Cause::Full), Precedence::After(_)) = (&admitted, precedence) {
            self.hurry();
        }
        let (receipt, due) = admitted?;
        self.counts.admitted += 1;
        self.needs_actor(due);
        Ok(receipt)
    }

    /// Like [`admit`](Self::admit), but waits for memory. A caller that stops waiting must
    /// [`leave`](Self::leave) with its `waiter_id`.
    pub(super) fn poll_admit(
        &mut self,
        record: &View<'_>,
        waiter_id: &mut Option<WaiterId>,
        (task, waker): (Task, &Waker),
    ) -> Poll<Result<Receipt, Cause>> {
        let own = match *waiter_id {
            Some(own) if self.waiters.polled(own, waker) => own,
            // The sender's entry is gone, because it has waited for `max.block.ms`.
            Some(_) => return Poll::Ready(Err(Cause::Full)),
            None => {
                let result = self.admit(record, SenderKind::New);
                let writer = &mut self.machine.writer;
                if !matches!(result, Err(Cause::Full)) || writer.config.intake.max_block.is_zero() {
                    return Poll::Ready(result);
                }
                *waiter_id.insert(self.waiters.join(record, (task, waker), writer))
            }
        };
        let result = self.admit(record, SenderKind::Waiting(own));
        let writer = &mut self.machine.writer;
        let poll = if matches!(result, Err(Cause::Full)) {
            self.waiters.stay(own, writer, &mut self.woken);
            Poll::Pending
        } else {
            *waiter_id = None;
            self.waiters.leave(own, writer, &mut self.woken);
            Poll::Ready(result)
        };
        if poll.is_pending() && self.waiters.is_any_blocked() {
            self.hurry();
        }
        // The actor keeps the time, because the caller may have no runtime.
        self.needs_actor(self.waiters.next_timeout());
        poll
    }

    /// Removes a sender whose future has been dropped.
    pub(super) fn leave(&mut self, waiter_id: WaiterId) {
        let writer = &mut self.machine.writer;
        self.waiters.leave(waiter_id, writer, &mut self.woken);
        // The sender's grant may be what another line waits for.
        if self.waiters.oldest().is_some() {
            self.needs_actor(Some(self.machine.writer.now));
        }
    }

    /// Ends the linger of all records so far, and returns the set that follows them.
    fn hurry(&mut self) -> CallId {
        let ended = self.machine.writer.close_sets();
        if !ended.is_empty() {
            self.needs_actor(Some(self.machine.writer.now));
        }
        ended.end
    }

    /// Returns the id of the first set after all records so far, and holds a mark there in
    /// [`Unreported`]. The caller must release that mark.
    pub(super) fn begin_flush(&mut self) -> CallId {
        let end = self.hurry();
        lock(&self.unreported).hold(end)
    }

    /// Stops admitting records. The waiting senders are woken to fail, and the admitted records no
    /// longer linger.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.waiters.wake_all(&mut self.woken);
        self.hurry();
    }

    /// Commits or aborts an application's transaction, whose records then no longer linger.
    pub(crate) fn end(&mut self, transaction: CallId, ending: Ending) {
        if self.machine.writer.config.transactions.is_some() {
            self.hurry();
            self.tally_failures(false);
        }
        self.machine.end(transaction, ending);
    }

    /// Turns the counting of failures for a flush on or off, and discards those counted so far.
    fn tally_failures(&mut self, is_on: bool) {
        self.tallies_failures = is_on;
        lock(&self.unreported).clear();
    }

    /// Notes that the machine must advance by `at`. The actor is woken only if its timer would ring
    /// later.
    fn needs_actor(&mut self, at: Option<Instant>) {
        if earlier(self.alarm, at) != self.alarm {
            self.wakeup = self.wakeup.max(Wakeup::Due);
        }
    }

    /// Whether the caller must wake the actor. It returns `true` only once until the actor has run.
    pub(crate) fn take_wakeup(&mut self) -> bool {
        let is_due = self.wakeup == Wakeup::Due;
        if is_due {
            self.wakeup = Wakeup::Sent;
        }
        is_due
    }

    /// Advances the machine, passes results to the receipts and the processor, and grants free
    /// memory to waiting senders.
    pub(crate) fn advance(&mut self, is_open: &dyn Fn(&Address) -> bool) -> Advanced {
        let effects = self.machine.advance(is_open);
        let effects = effects
            .into_iter()
            .filter_map(|effect| self.apply(effect))
            .collect();
        let has_ended_linger = self.serve_waiters();
        let machine = &self.machine;
        self.alarm = earlier(machine.next_timeout(), self.waiters.next_timeout());
        // The machine has advanced already, so it must advance again to send those records.
        if has_ended_linger {
            self.alarm = earlier(self.alarm, Some(machine.writer.now));
        }
        self.wakeup = Wakeup::NotNeeded;
        Advanced {
            effects,
            next: self.alarm,
            resolved: machine.writer.resolved(),
            retried_error: machine.retried_error(),
            is_idle: !machine.writer.has_records() && !machine.is_transaction_active(),
        }
    }

    /// Ends the waits that are over, and grants free memory to waiting senders. Returns whether a
    /// sender that still lacks memory has ended the linger of other records.
    fn serve_waiters(&mut self) -> bool {
        self.waiters
            .expire(self.machine.writer.now, &mut self.woken);
        // The transaction takes no further record, so the senders are woken to fail.
        if !self.machine.takes_records() {
            self.waiters.wake_all(&mut self.woken);
            return false;
        }
        let writer = &mut self.machine.writer;
        self.waiters.serve(writer, &mut self.woken);
        if !self.waiters.is_any_blocked() {
            return false;
        }
        writer.note_shortage()
    }

    /// Applies an effect that concerns the intake. Returns it if the actor must perform it.
    fn apply(&mut self, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::Settle(settled) if settled.tickets.is_empty() => self.settle(settled),
            Effect::Settle(settled) => self.settle_outputs(settled),
            Effect::Repartitioned(topic) => {
                let cluster = &self.machine.writer.cluster;
                self.waiters.regroup(cluster, &topic, &mut self.woken);
            }
            // A flush in the new transaction reports only that transaction's failures.
            Effect::Opened(_) => {
                self.tally_failures(true);
                return Some(effect);
            }
            effect => return Some(effect),
        }
        None
    }

    /// Counts the results of an application's records, and passes them to their receipts.
    fn settle(&mut self, settled: Settled) {
        self.count_for_topic(&settled);
        let Settled {
            runs, to, result, ..
        } = settled;
        match result {
            Ok(first) => {
                self.failing.remove(&to.topic);
                for run in runs {
                    self.counts.written += run.count() as u64;
                    if let Some(promise) = &run.receipts {
                        let result = Ok(first.advanced(run.position));
                        promise.fulfil(run.indices, result, &mut self.woken);
                    }
                }
            }
            Err((failure, records)) => {
                let failure = Arc::new(failure);
                for run in runs {
                    self.count_failure(&run, &failure);
                    if let Some(promise) = &run.receipts {
                        let first = records
                            .as_ref()
                            .map(|batch| FailedRecord::first_of(&run, batch));
                        let result = Err((Arc::clone(&failure), first));
                        promise.fulfil(run.indices, result, &mut self.woken);
                    }
                }
            }
        }
    }

    /// Adds the results of one batch to its topic's metrics.
    fn count_for_topic(&mut self, settled: &Settled) {
        let records = settled.runs.iter().map(Run::count).sum::<usize>() as u64;
        let mut added = TopicTotals::default();
        if settled.result.is_ok() {
            added.written = records;
            added.written_bytes = settled.batch_bytes as u64;
        } else {
            added.failed = records;
        }
        self.machine.writer.count(&settled.to.topic, added);
    }

    /// Notes a failure for the metrics, the flushes and the health.
    fn count_failure(&mut self, run: &Run, failure: &Failure) {
        let now = self.machine.writer.now;
        let count = run.count() as u64;
        match failure.outcome {
            Outcome::NotWritten => self.counts.not_written += count,
            Outcome::Unknown => self.counts.unknown += count,
        }
        if self.tallies_failures {
            lock(&self.unreported).add(run.set, failure, count);
        }
        // An abort or a close says nothing about the topic's health.
        if !matches!(failure.cause, Cause::Aborted | Cause::Closed) {
            let earlier = self.failing.remove(&failure.topic);
            // An application may write to any number of topics, so the ended streaks are removed
            // whenever the map has doubled.
            if earlier.is_none() && self.failing.len().is_power_of_two() {
                self.failing
                    .retain(|_, streak| streak.duration(now, false).is_some());
            }
            let streak = Streak::after(earlier, run.admitted, now, failure.clone());
            self.failing.insert(Arc::clone(&failure.topic), streak);
        }
    }

    /// Fails every record that has no result, because the actor has gone. Returns the failures that
    /// no flush has reported.
    pub(crate) fn stop(&mut self) -> Tally {
        self.close();
        for effect in self.machine.abandon() {
            self.apply(effect);
        }
        // A panic may have dropped records, and any flush could be waiting for one of them.
        let mut unreported = lock(&self.unreported);
        let lost = self.counts.pending();
        if lost > 0 {
            let failure = Failure::new(&Arc::default(), Cause::Closed, Outcome::Unknown);
            unreported.add_to_all(&failure, lost);
        }
        unreported.rest()
    }

    /// The machine's status, with what only the intake knows.
    pub(crate) fn status(&mut self) -> Status {
        let topics = self.machine.writer.topic_totals();
        let writer = &self.machine.writer;
        let failing = self.failing.iter().filter_map(|(topic, streak)| {
            let time = streak.duration(writer.now, writer.has_records_for(topic))?;
            Some((time, streak.error.clone()))
        });
        Status {
            counts: self.counts,
            topics,
            blocked: self.waiters.oldest().map(|since| writer.now - since),
            failed: failing.max_by_key(|(time, _)| *time),
            is_closing: self.is_closed,
            ..self.machine.status()
        }
    }
}
