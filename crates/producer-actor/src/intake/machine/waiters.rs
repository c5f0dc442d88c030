//! The senders that wait for memory.
//!
//! Each partition has a *line*, in the order of the senders' first attempts. Free memory is
//! *granted* to each line's senders in order, up to the first that does not fit, and they are woken
//! together. Records without a key have a line of their own, in which a smaller one may pass.
//!
//! A grant keeps the memory until its sender is polled. The record cannot be admitted before that,
//! because dropping the future must still withdraw it. A future need not be polled when it is
//! woken, so a grant *lapses*. Senders with grants are admitted as they are polled, except that
//! those of one task [keep their order](TaskOrder).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use actor_kit::earlier;

use super::line::{Line, Task, TaskOrder};
use crate::machine::{Cluster, Destination, Limit, Precedence, Reserved, Room, Writer};
use crate::{Placement, View};

/// For how long a sender that has been woken keeps its grant.
const PATIENCE: Duration = Duration::from_millis(100);

/// How often the producer checks again whether a sender's memory is being released, or another
/// partition would take its record.
const RECHECK: Duration = Duration::from_secs(1);

/// Identifies a waiting sender. A lower id has waited for longer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WaiterId(u64);

/// How the sender of a record relates to the lines.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SenderKind {
    /// A call that never waits. It passes the senders that have their grants.
    Impatient,
    /// The first attempt of a call that joins its line if it fails.
    New,
    /// A sender that is in a line.
    Waiting(WaiterId),
}

/// A waiting sender, with what is needed to find its record's line again when the partition count
/// changes.
struct Waiter {
    line: LineId,
    state: State,
    task: Task,
    placement: Placement,
    key: Option<Box<[u8]>>,
    size: usize,
    /// When the sender began to wait.
    since: Instant,
    /// When the sender reaches `max.block.ms`; `None` if that time cannot be represented.
    until: Option<Instant>,
    waker: Waker,
}

#[derive(Clone, Copy)]
enum State {
    NeedsGrant,
    Granted(Grant),
    /// The sender has not used its grant in time. It may still take free memory at its next poll,
    /// or else an executor that is always late would never admit a record.
    Lapsed,
}

#[derive(Clone, Copy)]
struct Grant {
    bytes: usize,
    /// The partition that was chosen for a record without a key.
    partition: Option<i32>,
    lapses: Instant,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LineId {
    to: Destination,
    /// Whether the records can go to any of several partitions, and so have no order to keep.
    is_spread: bool,
}

impl LineId {
    /// The line for a record, by the topic's current partition count.
    fn of(cluster: &Cluster, topic: &Arc<str>, how: Placement, key: Option<&[u8]>) -> Self {
        let count = cluster.count(topic);
        let partition = match count {
            Some(1) => how.partition(key, 1).or(Some(0)),
            Some(count) => how.partition(key, count),
            None => None,
        };
        Self {
            to: Destination::new(topic, partition),
            is_spread: count.is_some() && partition.is_none(),
        }
    }
}

#[derive(Default)]
pub(super) struct Waiters {
    all: BTreeMap<WaiterId, Waiter>,
    /// The senders that have not lapsed. A lapsed one delays no other, so its time is checked only
    /// when it returns.
    present: BTreeSet<WaiterId>,
    lines: BTreeMap<LineId, Line>,
    /// The senders that have grants, by the time at which those lapse.
    grants: BTreeSet<(Instant, WaiterId)>,
    /// The senders whose grants lapsed when the machine last advanced. The actor has woken all
    /// earlier ones, but may not have woken these yet.
    just_lapsed: BTreeMap<Task, Vec<WaiterId>>,
    /// The sum of the grants.
    granted_bytes: usize,
    /// The oldest sender that [awaits released memory](Room::Coming), and its limit for the later
    /// ones. Otherwise small records could take each release, and a large one would never fit.
    foremost: Option<(WaiterId, Limit)>,
    /// When the senders without a grant must be checked again.
    recheck: Option<Instant>,
    /// The id of the sender that has joined last.
    last: WaiterId,
}

impl Waiters {
    /// What the waiting senders leave for a record.
    pub(super) fn precedence(
        &self,
        cluster: &Cluster,
        record: &View<'_>,
        sender: SenderKind,
    ) -> Precedence {
        if self.lines.is_empty() {
            return Precedence::After(Reserved::default());
        }
        if let SenderKind::Waiting(id) = sender {
            return match self.all[&id].state {
                State::NeedsGrant => Precedence::Behind,
                _ if !self.is_in_order(id) => Precedence::Behind,
                State::Granted(grant) => Precedence::Granted(grant.partition),
                State::Lapsed => Precedence::Granted(None),
            };
        }
        let id = LineId::of(cluster, record.topic, record.placement, record.key);
        // A new sender's task may have an earlier sender in the line, even if all have grants.
        if !id.is_spread
            && let Some(line) = self.lines.get(&id)
            && (matches!(sender, SenderKind::New) || line.oldest().is_some())
        {
            return Precedence::Behind;
        }
        Precedence::After(self.reserved_before(None, record.topic))
    }

    /// Whether the sender's record would pass none that its task has sent before.
    fn is_in_order(&self, id: WaiterId) -> bool {
        let waiter = &self.all[&id];
        waiter.line.is_spread || self.lines[&waiter.line].tasks[&waiter.task].allows(id)
    }

    /// What a sender must leave to the others: all grants, and the limit of an older sender that
    /// awaits released memory. `own` is `None` for a sender that is in no line.
    fn reserved_before(&self, own: Option<WaiterId>, topic: &str) -> Reserved {
        let earlier = self
            .foremost
            .as_ref()
            .filter(|(foremost, _)| own.is_none_or(|own| *foremost < own));
        Reserved {
            bytes: self.granted_bytes,
            records: self.grants.len(),
            share: earlier.and_then(|(_, limit)| limit.share_for(topic)),
        }
    }

    /// Since when the oldest present sender has waited.
    pub(super) fn oldest(&self) -> Option<Instant> {
        Some(self.all[self.present.first()?].since)
    }

    /// Whether a sender has got no grant.
    pub(super) fn is_any_blocked(&self) -> bool {
        self.present.len() > self.grants.len()
    }

    /// When a wait ends, a grant lapses or the memory must be checked again; `None` if no sender is
    /// present.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let until = self.all[self.present.first()?].until;
        let lapse = self.grants.first().map(|(lapses, _)| *lapses);
        earlier(earlier(until, lapse), self.recheck)
    }

    pub(super) fn wake_all(&self, woken: &mut Vec<Waker>) {
        woken.extend(self.all.values().map(|waiter| waiter.waker.clone()));
    }

    /// Ends the waits and the grants whose time is over. A sender that has waited for
    /// `max.block.ms` finds its entry gone.
    pub(super) fn expire(&mut self, now: Instant, woken: &mut Vec<Waker>) {
        while let Some(&id) = self.present.first()
            && self.all[&id].until.is_some_and(|until| until <= now)
        {
            let expired = self.remove(id, woken);
            woken.extend(expired.map(|waiter| waiter.waker));
        }
        self.just_lapsed.clear();
        while let Some(&(lapses, id)) = self.grants.first()
            && lapses <= now
        {
            self.set_state(id, State::Lapsed);
            self.order_of(id).lapse(id);
            let task = self.all[&id].task;
            self.just_lapsed.entry(task).or_default().push(id);
            // The sender may have used its first wake-up, and found an earlier one of its task.
            woken.push(self.all[&id].waker.clone());
        }
        self.recheck = None;
    }

    /// Grants the free memory, to the oldest senders first.
    pub(super) fn serve(&mut self, writer: &mut Writer, woken: &mut Vec<Waker>) {
        self.foremost = None;
        let lines = Vec::from_iter(self.lines.keys().cloned());
        self.serve_lines(&lines, writer, woken);
    }

    fn serve_lines(&mut self, lines: &[LineId], writer: &mut Writer, woken: &mut Vec<Waker>) {
        let mut firsts = BTreeSet::new();
        for line in lines {
            firsts.extend(self.next_in(line, WaiterId::default(), writer));
        }
        while let Some(id) = firsts.pop_first() {
            if self.offer(id, writer, woken) {
                firsts.extend(self.next_in(&self.all[&id].line, id, writer));
            }
        }
        // Records without a key may pass the one that does not fit.
        for line in lines.iter().filter(|line| line.is_spread) {
            while let Some(id) = self.lines[line].smallest() {
                if !self.offer(id, writer, woken) {
                    break;
                }
            }
        }
    }

    /// The line's next sender for a grant, from `first` on.
    fn next_in(&self, id: &LineId, first: WaiterId, writer: &mut Writer) -> Option<WaiterId> {
        let line = &self.lines[id];
        if !id.is_spread {
            return line.oldest();
        }
        // A record that needs the memory of stalled partitions must not keep a later one from
        // becoming the foremost.
        let mut is_attainable = |id: &WaiterId| writer.is_attainable(self.all[id].size);
        line.smallest().filter(&mut is_attainable)?;
        line.waiting_from(first).find(is_attainable)
    }

    /// Gives a sender its grant and wakes it, if its record fits. Returns whether it does.
    fn offer(&mut self, id: WaiterId, writer: &mut Writer, woken: &mut Vec<Waker>) -> bool {
        let waiter = &self.all[&id];
        let to = &waiter.line.to;
        let reserved = self.reserved_before(Some(id), &to.topic);
        let granted = self.lines[&waiter.line].granted_bytes;
        let is_oldest = self.foremost.as_ref().is_none_or(|(other, _)| id <= *other);
        match writer.room(to, granted, waiter.size, reserved) {
            Room::Free { bytes, partition } => {
                woken.push(waiter.waker.clone());
                let grant = Grant {
                    bytes,
                    partition,
                    lapses: writer.now + PATIENCE,
                };
                self.set_state(id, State::Granted(grant));
                return true;
            }
            Room::Coming(limit) if is_oldest => self.foremost = Some((id, limit)),
            Room::Coming(_) | Room::Withheld => {}
        }
        self.recheck.get_or_insert(writer.now + RECHECK);
        false
    }

    /// Offers memory to a sender that has just begun to need a grant, if no other comes first.
    fn offer_if_next(&mut self, id: WaiterId, writer: &mut Writer, woken: &mut Vec<Waker>) {
        let line_id = &self.all[&id].line;
        let line = &self.lines[line_id];
        if line.oldest() == Some(id) || (line_id.is_spread && line.smallest() == Some(id)) {
            self.offer(id, writer, woken);
        }
    }

    /// Changes a sender's state, with all sums and indexes that depend on it.
    fn set_state(&mut self, id: WaiterId, state: State) {
        let waiter = self.all.get_mut(&id).expect("the sender is waiting");
        let line = self.lines.get_mut(&waiter.line).expect("it has a line");
        match std::mem::replace(&mut waiter.state, state) {
            State::NeedsGrant => {
                line.pull(id, waiter.size);
                self.foremost.take_if(|(foremost, _)| *foremost == id);
            }
            State::Granted(grant) => {
                line.granted_bytes -= grant.bytes;
                self.granted_bytes -= grant.bytes;
                self.grants.remove(&(grant.lapses, id));
            }
            State::Lapsed => {
                self.present.insert(id);
            }
        }
        match state {
            State::NeedsGrant => line.push(id, waiter.size),
            State::Granted(grant) => {
                line.granted_bytes += grant.bytes;
                self.granted_bytes += grant.bytes;
                self.grants.insert((grant.lapses, id));
            }
            State::Lapsed => {
                self.present.remove(&id);
            }
        }
    }

    /// The senders of the same task and line. Creates the line if necessary.
    fn order_of(&mut self, id: WaiterId) -> &mut TaskOrder {
        let waiter = &self.all[&id];
        let line = self.lines.entry(waiter.line.clone()).or_default();
        line.tasks.entry(waiter.task).or_default()
    }

    /// Puts a sender into its line. It needs a grant, unless it has lapsed.
    fn insert(&mut self, id: WaiterId, mut waiter: Waiter) {
        // A lapsed sender counts in no sum, so `set_state` can begin from there.
        let state = std::mem::replace(&mut waiter.state, State::Lapsed);
        self.all.insert(id, waiter);
        if matches!(state, State::Lapsed) {
            self.order_of(id).lapse(id);
        } else {
            self.order_of(id).arrive(id);
            self.set_state(id, State::NeedsGrant);
        }
    }

    /// Removes a sender with its grant, and its line if that is empty afterwards.
    fn remove(&mut self, id: WaiterId, woken: &mut Vec<Waker>) -> Option<Waiter> {
        let state = self.all.get(&id)?.state;
        // This takes the sender out of all sums.
        self.set_state(id, State::Lapsed);
        let waiter = self.all.remove(&id)?;
        let line = self.lines.get_mut(&waiter.line)?;
        let order = line.tasks.get_mut(&waiter.task)?;
        order.remove(id);
        // The task's next sender may have been polled already, and have waited only for this one.
        if !waiter.line.is_spread
            && let Some(next) = order.first()
            && matches!(self.all[&next].state, State::Granted(_))
        {
            woken.push(self.all[&next].waker.clone());
        }
        if order.is_empty() {
            line.tasks.remove(&waiter.task);
        }
        if line.tasks.is_empty() {
            self.lines.remove(&waiter.line);
        }
        Some(Waiter { state, ..waiter })
    }

    /// Moves a topic's senders to their partitions, after its partition count has changed.
    pub(super) fn regroup(&mut self, cluster: &Cluster, topic: &Arc<str>, woken: &mut Vec<Waker>) {
        let first = LineId {
            to: Destination::new(topic, None),
            is_spread: false,
        };
        let lines = self.lines.range(first..);
        let lines = lines.take_while(|(id, _)| id.to.topic == *topic);
        let orders = lines.flat_map(|(_, line)| line.tasks.values());
        for id in Vec::from_iter(orders.flat_map(TaskOrder::senders)) {
            if let Some(mut waiter) = self.remove(id, woken) {
                waiter.line = LineId::of(cluster, topic, waiter.placement, waiter.key.as_deref());
                self.insert(id, waiter);
            }
        }
    }

    /// Puts a new sender at the end of its record's line. It gets its grant at once if it fits.
    pub(super) fn join(
        &mut self,
        record: &View<'_>,
        (task, waker): (Task, &Waker),
        writer: &mut Writer,
    ) -> WaiterId {
        self.last.0 += 1;
        let id = self.last;
        let waiter = Waiter {
            line: LineId::of(&writer.cluster, record.topic, record.placement, record.key),
            state: State::NeedsGrant,
            task,
            placement: record.placement,
            key: record.key.map(Box::from),
            size: record.size(),
            since: writer.now,
            until: writer.now.checked_add(writer.config.intake.max_block),
            waker: waker.clone(),
        };
        self.insert(id, waiter);
        // The sender is being polled, so it needs no wake-up.
        self.offer_if_next(id, writer, &mut Vec::new());
        id
    }

    /// Notes that a sender is being polled. Returns `false` if its time is over.
    pub(super) fn polled(&mut self, id: WaiterId, waker: &Waker) -> bool {
        let Some(waiter) = self.all.get_mut(&id) else {
            return false;
        };
        waiter.waker.clone_from(waker);
        self.order_of(id).arrive(id);
        true
    }

    /// Lets a sender continue to wait, after an attempt that has not admitted its record.
    pub(super) fn stay(&mut self, id: WaiterId, writer: &mut Writer, woken: &mut Vec<Waker>) {
        let was_in_order = self.is_in_order(id);
        // The actor wakes a lapsed sender only after it has released the lock. This sender could
        // be polled again before that, and pass one whose task is willing to poll it.
        if self.order_of(id).stay(id)
            && let Some(lapsed) = self.just_lapsed.get(&self.all[&id].task)
        {
            let lapsed = lapsed.iter().filter_map(|it| self.all.get(it));
            woken.extend(lapsed.map(|waiter| waiter.waker.clone()));
        }
        match self.all[&id].state {
            State::NeedsGrant => {}
            State::Granted(_) if !was_in_order => {
                // A sender that has only had to yield can continue at once.
                if self.is_in_order(id) {
                    woken.push(self.all[&id].waker.clone());
                }
            }
            // The grant has lapsed, or was an estimate that has not sufficed.
            State::Granted(_) | State::Lapsed => {
                self.set_state(id, State::NeedsGrant);
                self.offer_if_next(id, writer, woken);
            }
        }
    }

    /// Removes a sender that no longer waits.
    pub(super) fn leave(&mut self, id: WaiterId, writer: &mut Writer, woken: &mut Vec<Waker>) {
        let Some(waiter) = self.remove(id, woken) else {
            return;
        };
        // Records usually take less than their grants, so the rest may admit further senders.
        let line = self.lines.get(&waiter.line);
        if line.is_some_and(|line| line.granted_bytes == 0) {
            self.serve_lines(&[waiter.line], writer, woken);
        }
    }
}
