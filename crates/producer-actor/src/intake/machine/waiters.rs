//! The senders that wait for memory, in the order of their first attempts within each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use super::{Intake, Topic};
use crate::intake::Receipt;
use crate::machine::Route;
use crate::{Cause, Placement, View};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::intake) struct Ticket(u64);

struct Waiter {
    /// Records without a key wait in the line of no partition, so that they can take any that has room.
    line: Route,
    placement: Placement,
    key: Option<Box<[u8]>>,
    since: Instant,
    waker: Waker,
}

#[derive(Default)]
pub(super) struct Waiters {
    all: BTreeMap<Ticket, Waiter>,
    lines: BTreeMap<Route, BTreeSet<Ticket>>,
    last: Ticket,
}

impl Waiters {
    pub(super) fn has_earlier(&self, line: impl FnOnce() -> Route, ticket: Option<Ticket>) -> bool {
        !self.lines.is_empty()
            && self
                .lines
                .get(&line())
                .and_then(BTreeSet::first)
                .is_some_and(|first| ticket.is_none_or(|own| *first < own))
    }

    pub(super) fn oldest(&self) -> Option<Instant> {
        Some(self.all.first_key_value()?.1.since)
    }

    pub(super) fn wake_first_of_each_line(&self, woken: &mut Vec<Waker>) {
        woken.extend(
            self.lines
                .values()
                .filter_map(|line| Some(self.all[line.first()?].waker.clone())),
        );
    }

    pub(super) fn wake_all(&self, woken: &mut Vec<Waker>) {
        woken.extend(self.all.values().map(|waiter| waiter.waker.clone()));
    }

    /// Removes those that have waited for `limit`. Each finds its ticket gone.
    pub(super) fn expire(&mut self, now: Instant, limit: Duration, woken: &mut Vec<Waker>) {
        while let Some((&ticket, first)) = self.all.first_key_value()
            && now.saturating_duration_since(first.since) >= limit
        {
            woken.push(first.waker.clone());
            self.remove(ticket, woken);
        }
    }

    /// Moves a topic's waiters to their partitions, after its partition count has changed.
    pub(super) fn regroup(&mut self, name: &Arc<str>, topic: &Topic) {
        self.lines.retain(|line, _| line.topic != *name);
        for (ticket, waiter) in self
            .all
            .iter_mut()
            .filter(|(_, waiter)| waiter.line.topic == *name)
        {
            waiter.line.partition = topic
                .required(waiter.placement, waiter.key.as_deref())
                .flatten();
            self.lines
                .entry(waiter.line.clone())
                .or_default()
                .insert(*ticket);
        }
    }

    fn remove(&mut self, ticket: Ticket, woken: &mut Vec<Waker>) {
        if let Some(waiter) = self.all.remove(&ticket)
            && let Some(line) = self.lines.get_mut(&waiter.line)
        {
            line.remove(&ticket);
            match line.first() {
                Some(next) => woken.push(self.all[next].waker.clone()),
                None => drop(self.lines.remove(&waiter.line)),
            }
        }
    }
}

impl Intake {
    /// Like [`admit`](Self::admit), but waits for memory. A caller that stops waiting must [`leave`](Self::leave) with its `ticket`.
    pub(in crate::intake) fn poll_admit(
        &mut self,
        record: &View<'_>,
        ticket: &mut Option<Ticket>,
        waker: &Waker,
        now: Instant,
        wall: fn() -> Duration,
    ) -> Poll<Result<Receipt, Cause>> {
        if ticket
            .take_if(|own| !self.waiters.all.contains_key(own))
            .is_some()
        {
            return Poll::Ready(Err(Cause::Full));
        }
        let result = self.admit(record, *ticket, now, wall);
        if !matches!(result, Err(Cause::Full)) || self.config.max_block.is_zero() {
            if let Some(own) = ticket.take() {
                self.leave(own);
            }
            return Poll::Ready(result);
        }
        if let Some(waiter) = ticket.and_then(|own| self.waiters.all.get_mut(&own)) {
            waiter.waker.clone_from(waker);
            return Poll::Pending;
        }
        // The actor keeps the time, because the caller may have no runtime.
        if self.waiters.all.is_empty() {
            self.call_actor();
        }
        let partition = self
            .topics
            .get(record.topic)
            .and_then(|topic| topic.required(record.placement, record.key)?);
        let (line, waiters) = (
            Route {
                topic: Arc::clone(record.topic),
                partition,
            },
            &mut self.waiters,
        );
        waiters.last.0 += 1;
        waiters
            .lines
            .entry(line.clone())
            .or_default()
            .insert(*ticket.insert(waiters.last));
        waiters.all.insert(
            waiters.last,
            Waiter {
                line,
                placement: record.placement,
                key: record.key.map(Box::from),
                since: now,
                waker: waker.clone(),
            },
        );
        Poll::Pending
    }

    pub(in crate::intake) fn leave(&mut self, ticket: Ticket) {
        self.waiters.remove(ticket, &mut self.woken);
    }
}
