//! The locks that one session holds in one partition, and their acknowledgements.
//!
//! One invalid range makes the broker reject all of a partition's acknowledgements. Therefore only
//! held offsets are sent, and they are sent again only after an error that leaves their locks in
//! place.
//!
//! The broker locks each record that the member acquires, until it is acknowledged or the lock
//! expires. In this file, `timeout` is the duration of such a lock.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::ErrorCode;
use kafka_wire::share::{AcknowledgeType, AcknowledgementBatch};

use super::context::{Context, Effect, count};
use crate::error::is_partition_gone;
use crate::model::Acknowledgement;
use crate::{AcknowledgeError, Acquisition};

/// How often within a lock's duration the polling task is reminded to send its acknowledgements.
/// With Kafka's default of 30 s, that is once per second.
const REMINDERS_PER_LOCK: u32 = 30;

/// Consecutive offsets of one acquisition that have no final acknowledgement yet.
#[derive(Debug, Clone)]
struct Lock {
    acquisition: Arc<Acquisition>,
    offsets: Range<i64>,
    /// The end of the lock. It is counted from the response, so the broker's lock has certainly
    /// expired by then.
    expires_at: Instant,
    /// When the lock is next renewed, if the member renews locks automatically.
    renew_at: Instant,
}

impl Lock {
    /// An acknowledgement that the member makes by itself.
    fn acknowledgement(&self, kind: AcknowledgeType) -> Acknowledgement {
        Acknowledgement {
            acquisition: Arc::clone(&self.acquisition),
            offsets: self.offsets.clone(),
            kind: Some(kind),
            expires_at: Some(self.expires_at),
            is_automatic: kind == AcknowledgeType::Renew,
        }
    }

    /// Reports the lock as lost. Consecutive locks of one acquisition share an effect.
    fn lose(self, cx: &mut Context) {
        count(&mut cx.metrics.locks_lost, &self.offsets);
        match cx.effects.last_mut() {
            Some(Effect::LocksLost(last, total)) if Arc::ptr_eq(last, &self.acquisition) => {
                count(total, &self.offsets)
            }
            _ => cx.effects.push(Effect::LocksLost(
                self.acquisition,
                self.offsets.end.abs_diff(self.offsets.start),
            )),
        }
    }
}

/// The time after which a lock is renewed. It leaves time for a second attempt.
fn renewal_interval(lock_timeout: Duration) -> Duration {
    lock_timeout / 3
}

/// Whether the same acknowledgement may succeed later, such as after the share coordinator has
/// moved. Locks do not follow a partition to its next leader, and acknowledgements fail with their
/// session.
const fn is_retriable(code: ErrorCode) -> bool {
    code.is_retried()
        && !is_partition_gone(code)
        && !matches!(
            code,
            ErrorCode::SHARE_SESSION_NOT_FOUND
                | ErrorCode::INVALID_SHARE_SESSION_EPOCH
                | ErrorCode::SHARE_SESSION_LIMIT_REACHED
        )
}

/// Reports the failure of acknowledgements, except for automatic renewals. Their records may still
/// be accepted in time, and otherwise that acknowledgement fails.
fn fail(mut failed: Vec<Acknowledgement>, error: AcknowledgeError, cx: &mut Context) {
    failed.retain(|each| !each.is_automatic);
    cx.complete(&failed, &Err(error));
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Unacknowledged offsets, by the end of their range.
    locks: BTreeMap<i64, Lock>,
    /// The acknowledgements that wait for a request.
    queued: Vec<Acknowledgement>,
    /// The acknowledgements in the request in flight.
    sent: Vec<Acknowledgement>,
    /// The maximum number of ranges per request while an invalid one is being isolated. It halves
    /// when the broker rejects several ranges with `INVALID_RECORD_STATE`, and doubles with each
    /// success. `None` is no limit.
    limit: Option<usize>,
    /// The time from which the next reminder is counted; `None` while no lock is held.
    reminded_at: Option<Instant>,
    /// Consecutive retriable errors, and the end of their backoff.
    failures: u32,
    retry_at: Option<Instant>,
}

impl Ledger {
    pub(super) fn is_empty(&self) -> bool {
        self.locks.is_empty() && self.is_settled()
    }

    /// Whether every acknowledgement has its result.
    pub(super) const fn is_settled(&self) -> bool {
        self.queued.is_empty() && self.sent.is_empty()
    }

    /// Whether acknowledgements are queued, and not in backoff.
    pub(super) fn can_send(&self, cx: &mut Context) -> bool {
        !self.queued.is_empty() && self.retry_at.is_none_or(|at| cx.is_due(at))
    }

    /// Whether a renewal is queued or in flight.
    pub(super) fn has_renewals(&self) -> bool {
        self.queued
            .iter()
            .chain(&self.sent)
            .any(Acknowledgement::is_renewal)
    }

    /// Whether a release is queued.
    pub(super) fn has_releases(&self) -> bool {
        self.queued
            .iter()
            .any(|queued| queued.kind == Some(AcknowledgeType::Release))
    }

    /// The number of locked offsets.
    pub(super) fn held(&self) -> u64 {
        let mut total = 0;
        for lock in self.locks.values() {
            count(&mut total, &lock.offsets);
        }
        total
    }

    /// Records new locks. If they cover offsets of an earlier acquisition, that one has expired.
    pub(super) fn acquire(
        &mut self,
        acquisition: &Arc<Acquisition>,
        offsets: Range<i64>,
        timeout: Duration,
        cx: &mut Context,
    ) {
        while let Some(expired) = self.take_first(&offsets, None) {
            expired.lose(cx);
        }
        // A queued acknowledgement of these offsets belongs to the earlier delivery, and the broker
        // would apply it to the new one.
        let overlaps = |queued: &mut Acknowledgement| {
            queued.offsets.start < offsets.end && offsets.start < queued.offsets.end
        };
        let stale: Vec<_> = self.queued.extract_if(.., overlaps).collect();
        fail(stale, AcknowledgeError::NotHeld, cx);
        self.lock(Arc::clone(acquisition), offsets, timeout, cx.now);
    }

    fn lock(
        &mut self,
        acquisition: Arc<Acquisition>,
        offsets: Range<i64>,
        timeout: Duration,
        now: Instant,
    ) {
        self.insert(Lock {
            acquisition,
            offsets,
            expires_at: now + timeout,
            renew_at: now + renewal_interval(timeout),
        });
    }

    /// Stores a lock, unless its range is empty.
    fn insert(&mut self, lock: Lock) {
        if !lock.offsets.is_empty() {
            self.locks.insert(lock.offsets.end, lock);
        }
    }

    /// Cuts out the first locked range within `offsets`, of the given acquisition or of any.
    fn take_first(&mut self, offsets: &Range<i64>, of: Option<&Arc<Acquisition>>) -> Option<Lock> {
        if offsets.is_empty() {
            return None;
        }
        // The keys are the ranges' exclusive ends, so this skips the locks that end before
        // `offsets`.
        let mut overlapping = self
            .locks
            .range(offsets.start + 1..)
            .take_while(|(_, lock)| lock.offsets.start < offsets.end);
        let (&end, _) =
            overlapping.find(|(_, lock)| of.is_none_or(|of| Arc::ptr_eq(of, &lock.acquisition)))?;
        let lock = self.locks.remove(&end)?;
        // The parts of the lock before and after `offsets` stay locked.
        let start = lock.offsets.start;
        self.insert(Lock {
            offsets: start..offsets.start,
            ..lock.clone()
        });
        self.insert(Lock {
            offsets: offsets.end..end,
            ..lock.clone()
        });
        Some(Lock {
            offsets: start.max(offsets.start)..end.min(offsets.end),
            ..lock
        })
    }

    /// Queues the offsets that are held, and adds the others to `not_held`.
    pub(super) fn acknowledge(
        &mut self,
        mut rest: Acknowledgement,
        not_held: &mut Vec<Acknowledgement>,
    ) {
        while let Some(lock) = self.take_first(&rest.offsets, Some(&rest.acquisition)) {
            // The offsets before this lock are not held.
            if rest.offsets.start < lock.offsets.start {
                not_held.push(Acknowledgement {
                    offsets: rest.offsets.start..lock.offsets.start,
                    ..rest.clone()
                });
            }
            self.queued.push(Acknowledgement {
                offsets: lock.offsets.clone(),
                expires_at: Some(lock.expires_at),
                ..rest.clone()
            });
            rest.offsets.start = lock.offsets.end;
            // A renewed record stays locked until its final acknowledgement.
            if rest.is_renewal() {
                self.insert(lock);
            }
        }
        if !rest.offsets.is_empty() {
            not_held.push(rest);
        }
    }

    /// Drops the locks whose time has passed, and reports them as lost.
    pub(super) fn expire(&mut self, cx: &mut Context) {
        // A pending renewal may still extend the locks.
        if self.has_renewals() {
            return;
        }
        let expired: Vec<_> = self
            .locks
            .extract_if(.., |_, lock| cx.is_due(lock.expires_at))
            .collect();
        for (_, lock) in expired {
            lock.lose(cx);
        }
    }

    /// While locks are held, periodically makes the polling task send its acknowledgements; see
    /// [`Acquisition::take_reminder`].
    pub(super) fn remind(&mut self, timeout: Duration, cx: &mut Context) {
        if self.locks.is_empty() {
            self.reminded_at = None;
            return;
        }
        self.reminded_at.get_or_insert(cx.now);
        let interval = (timeout / REMINDERS_PER_LOCK).max(Duration::from_millis(1));
        // After a reminder, the second test of the condition sets the timer for the next one.
        while self.reminded_at.is_some_and(|at| cx.is_due(at + interval)) {
            self.reminded_at = Some(cx.now);
            cx.effects.extend(
                self.locks
                    .values()
                    .map(|lock| Effect::Remind(Arc::clone(&lock.acquisition))),
            );
        }
    }

    /// Renews all locks when the first is due, so that they share a request.
    pub(super) fn renew(&mut self, timeout: Duration, cx: &mut Context) {
        if !self.has_renewals() && self.locks.values().any(|lock| cx.is_due(lock.renew_at)) {
            for lock in self.locks.values_mut() {
                lock.renew_at = cx.now + renewal_interval(timeout);
                self.queued
                    .push(lock.acknowledgement(AcknowledgeType::Renew));
            }
        }
    }

    /// Queues a release of every locked record, so that the broker can deliver it again.
    pub(super) fn release_all(&mut self) {
        let locks = std::mem::take(&mut self.locks).into_values();
        self.queued
            .extend(locks.map(|lock| lock.acknowledgement(AcknowledgeType::Release)));
    }

    /// Leaves the release of the locks to the end of the session.
    pub(super) fn abandon_locks(&mut self) {
        self.locks.clear();
    }

    /// Takes the ranges for a request, ascending and disjoint. Renewals go first and alone: they
    /// must precede the final acknowledgement of their record, and a group may forbid them.
    pub(super) fn send(&mut self) -> Vec<AcknowledgementBatch> {
        let renews = self.has_renewals();
        let limit = self.limit.unwrap_or(usize::MAX);
        self.queued.sort_by_key(|queued| queued.offsets.start);
        self.queued.dedup_by(|next, first| {
            first.is_automatic == next.is_automatic
                && first.absorb(&next.acquisition, &next.offsets, next.kind)
        });
        // A range that overlaps the previous one stays queued for a later request.
        let mut end = 0;
        let sendable = self.queued.extract_if(.., |queued| {
            let fits = queued.is_renewal() == renews && queued.offsets.start >= end;
            if fits {
                end = queued.offsets.end;
            }
            fits
        });
        self.sent.extend(sendable.take(limit));
        self.sent
            .iter()
            .map(|sent| (sent.offsets.clone(), sent.kind))
            .collect()
    }

    /// Applies the broker's result to the ranges that were sent.
    pub(super) fn responded(&mut self, code: ErrorCode, timeout: Duration, cx: &mut Context) {
        // The session calls this for every response, also if the request had no range of this
        // partition. Such a response must not change the backoff.
        let mut sent = std::mem::take(&mut self.sent);
        if !sent.is_empty() {
            if is_retriable(code) {
                return self.retry(sent, code, cx);
            }
            self.failures = 0;
            self.retry_at = None;
        }
        if code == ErrorCode::INVALID_RECORD_STATE && sent.len() > 1 {
            // The broker applied none of them. Halving finds the ranges that are still valid.
            self.limit = Some(sent.len() / 2);
            self.queued.append(&mut sent);
            return;
        }
        if !code.is_ok() {
            return fail(sent, AcknowledgeError::Rejected(code), cx);
        }
        cx.complete(&sent, &Ok(()));
        self.limit = self.limit.and_then(|limit| limit.checked_mul(2));
        // A confirmed renewal restarts the locks that are still held.
        for mut rest in sent.into_iter().filter(Acknowledgement::is_renewal) {
            while let Some(lock) = self.take_first(&rest.offsets, Some(&rest.acquisition)) {
                rest.offsets.start = lock.offsets.end;
                self.lock(lock.acquisition, lock.offsets, timeout, cx.now);
            }
        }
    }

    /// Queues again the ranges whose locks outlast the backoff, and fails the others.
    fn retry(&mut self, mut sent: Vec<Acknowledgement>, code: ErrorCode, cx: &mut Context) {
        let backoff = cx.config.retry.delay(self.failures, cx.jitter.next());
        let retry_at = cx.now + backoff.max(Duration::from_millis(1));
        let is_held = |each: &mut Acknowledgement| each.expires_at.is_some_and(|at| retry_at < at);
        let held: Vec<_> = sent.extract_if(.., is_held).collect();
        self.failures = self.failures.saturating_add(1);
        self.retry_at = (!held.is_empty()).then_some(retry_at);
        self.queued.extend(held);
        fail(sent, AcknowledgeError::Rejected(code), cx);
    }

    /// Fails all pending acknowledgements and reports all locks as lost, because the broker has
    /// dropped them.
    pub(super) fn lose(mut self, error: &AcknowledgeError, cx: &mut Context) {
        self.sent.append(&mut self.queued);
        fail(self.sent, error.clone(), cx);
        for lock in self.locks.into_values() {
            lock.lose(cx);
        }
    }
}
