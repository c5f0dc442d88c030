//! The senders that wait for memory, in the order of their first attempts within each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Instant;

use super::Intake;
use crate::intake::Receipt;
use crate::machine::{Cluster, Destination};
use crate::{Cause, Placement, View};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

struct Waiter {
    line: Destination,
    placement: Placement,
    key: Option<Box<[u8]>>,
    since: Instant,
    until: Option<Instant>,
    waker: Waker,
}

#[derive(Default)]
pub(super) struct Waiters {
    all: BTreeMap<Ticket, Waiter>,
    lines: BTreeMap<Destination, BTreeSet<Ticket>>,
    last: Ticket,
}

/// Records without a key wait in the line of no partition, so that they can take any that has room.
fn line(cluster: &Cluster, topic: &Arc<str>, how: Placement, key: Option<&[u8]>) -> Destination {
    let count = cluster.count(topic);
    Destination::new(topic, count.and_then(|count| how.partition(key, count)))
}

impl Waiters {
    pub(super) fn has_earlier(
        &self,
        cluster: &Cluster,
        record: &View<'_>,
        own: Option<Ticket>,
    ) -> bool {
        let line = || line(cluster, record.topic, record.placement, record.key);
        let first = || self.lines.get(&line())?.first().copied();
        !self.lines.is_empty() && first().is_some_and(|first| own.is_none_or(|own| first < own))
    }

    pub(super) fn oldest(&self) -> Option<Instant> {
        Some(self.all.values().next()?.since)
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.all.values().next()?.until
    }

    pub(super) fn wake_first_of_each_line(&self, woken: &mut Vec<Waker>) {
        let firsts = self.lines.values().filter_map(BTreeSet::first);
        woken.extend(firsts.map(|first| self.all[first].waker.clone()));
    }

    pub(super) fn wake_all(&self, woken: &mut Vec<Waker>) {
        woken.extend(self.all.values().map(|waiter| waiter.waker.clone()));
    }

    /// Removes those that have waited for `max.block.ms`. Each finds its ticket gone.
    pub(super) fn expire(&mut self, now: Instant, woken: &mut Vec<Waker>) {
        while let Some((&ticket, first)) = self.all.first_key_value()
            && first.until.is_some_and(|until| until <= now)
        {
            woken.push(first.waker.clone());
            self.remove(ticket, woken);
        }
    }

    /// Moves a topic's waiters to their partitions, after its partition count has changed.
    pub(super) fn regroup(&mut self, cluster: &Cluster, topic: &Arc<str>) {
        self.lines.retain(|line, _| line.topic != *topic);
        for (ticket, waiter) in (self.all.iter_mut()).filter(|(_, it)| it.line.topic == *topic) {
            waiter.line = line(cluster, topic, waiter.placement, waiter.key.as_deref());
            (self.lines.entry(waiter.line.clone()).or_default()).insert(*ticket);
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
    ) -> Poll<Result<Receipt, Cause>> {
        if ticket.is_some_and(|own| !self.waiters.all.contains_key(&own)) {
            return Poll::Ready(Err(Cause::Full));
        }
        let (result, writer) = (self.admit(record, *ticket), &self.machine.writer);
        let max_block = writer.config.intake.max_block;
        if !matches!(result, Err(Cause::Full)) || max_block.is_zero() {
            ticket.take().into_iter().for_each(|own| self.leave(own));
            return Poll::Ready(result);
        }
        let waiters = &mut self.waiters;
        if let Some(waiter) = ticket.and_then(|own| waiters.all.get_mut(&own)) {
            waiter.waker.clone_from(waker);
            return Poll::Pending;
        }
        let waiter = Waiter {
            line: line(&writer.cluster, record.topic, record.placement, record.key),
            placement: record.placement,
            key: record.key.map(Box::from),
            since: writer.now,
            until: writer.now.checked_add(max_block),
            waker: waker.clone(),
        };
        waiters.last.0 += 1;
        let (own, until) = (*ticket.insert(waiters.last), waiter.until);
        (waiters.lines.entry(waiter.line.clone()).or_default()).insert(own);
        waiters.all.insert(own, waiter);
        // The actor keeps the time, because the caller may have no runtime.
        self.needs_actor(until);
        Poll::Pending
    }

    pub(in crate::intake) fn leave(&mut self, ticket: Ticket) {
        self.waiters.remove(ticket, &mut self.woken);
    }
}
