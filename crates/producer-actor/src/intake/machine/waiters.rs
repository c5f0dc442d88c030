//! The senders that wait for memory.
//!
//! Each partition has a *line*, in the order of the senders' first attempts. Released memory is
//! *granted* to the first sender of each line, oldest first, and no other record can take it until
//! that sender is polled. A sender whose partition holds its share delays only its own line.
//!
//! A future need not be polled when it is woken, as when its task awaits another send in the
//! meantime. Its record cannot be admitted for it, because dropping the future must still withdraw
//! the record. So a grant lapses, and the line's first senders are *absent* until they are polled
//! again. A later sender passes them only after a grant. It is then woken after them, so a task
//! that polls its futures in the order of their wake-ups keeps the order of its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use actor_kit::earlier;

use super::Intake;
use crate::intake::Receipt;
use crate::machine::{Cluster, Destination, Limit, Precedence, Reserved, Room, Writer};
use crate::{Cause, Placement, View};

/// For how long a sender that has been woken keeps its grant.
const PATIENCE: Duration = Duration::from_millis(100);

/// How many senders of a line must show at once that they are polled. Waking more would delay an
/// executor that is only busy, and so cause the next lapse.
const WOKEN_AT_LAPSE: usize = 1_000;

/// How often the producer checks again whether a sender's memory is being released, or another
/// partition would take its record.
const RECHECK: Duration = Duration::from_secs(1);

/// Identifies a waiting sender. A lower id has waited for longer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WaiterId(u64);

/// How the sender of a record relates to the lines.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SenderKind {
    /// A call that never waits. It cannot get a grant, so it passes the line if there is room for
    /// both.
    Impatient,
    /// The first attempt of a call that joins the line if it finds no room.
    New,
    /// A sender that is in a line.
    Waiting(WaiterId),
}

/// A waiting sender, with what is needed to find its record's line again when the partition count
/// changes.
struct Waiter {
    line: LineId,
    placement: Placement,
    key: Option<Box<[u8]>>,
    size: usize,
    /// The partition in which its record without a key has found no room despite a grant, and until
    /// when it expects the same.
    full_partition: Option<(i32, Instant)>,
    /// When the sender began to wait.
    since: Instant,
    /// When the sender reaches `max.block.ms`; `None` if that time cannot be represented.
    until: Option<Instant>,
    waker: Waker,
}

#[derive(Default)]
struct Line {
    /// The senders that can get a grant, which are all that are not absent.
    present: BTreeSet<WaiterId>,
    /// The senders that have not been polled since a grant lapsed.
    absent: BTreeSet<WaiterId>,
    /// The senders that a grant has woken after all earlier ones. They may pass the absent ones,
    /// also once that grant has lapsed.
    passing: BTreeSet<WaiterId>,
    /// The size of the records of all senders in the line.
    bytes: usize,
    /// The memory that is kept for one sender. A line has at most one grant at a time.
    grant: Option<Grant>,
}

struct Grant {
    waiter_id: WaiterId,
    bytes: usize,
    lapses: Instant,
}

impl Line {
    /// The sender that is admitted next.
    fn next(&self) -> Option<WaiterId> {
        self.present.first().copied()
    }

    /// Whether an earlier, absent sender may be polled right after this one.
    fn must_yield(&self, waiter_id: WaiterId) -> bool {
        self.absent
            .first()
            .is_some_and(|absent| *absent < waiter_id)
            && !self.passing.contains(&waiter_id)
    }

    fn is_granted_to(&self, waiter_id: WaiterId) -> bool {
        self.grant
            .as_ref()
            .is_some_and(|it| it.waiter_id == waiter_id)
    }

    /// Ends the line's grant, if it has one, and subtracts it from the sum of all grants.
    fn end_grant(&mut self, reserved: &mut Reserved) {
        if let Some(grant) = self.grant.take() {
            reserved.bytes -= grant.bytes;
            reserved.records -= 1;
        }
    }
}

#[derive(Default)]
pub(super) struct Waiters {
    all: BTreeMap<WaiterId, Waiter>,
    /// The present senders of all lines. An absent sender delays no other, so its time is checked
    /// only when it returns.
    present: BTreeSet<WaiterId>,
    lines: BTreeMap<LineId, Line>,
    /// The sum of the grants.
    reserved: Reserved,
    /// The oldest sender that [awaits released memory](Room::Coming), and its limit for the later
    /// ones. Otherwise small records could take each release, and a large one would never fit.
    foremost: Option<(WaiterId, Limit)>,
    /// When a grant lapses or the memory must be checked again, at the earliest.
    alarm: Option<Instant>,
    /// The id of the sender that has joined last.
    last: WaiterId,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LineId {
    /// Records without a key wait for no partition, so that they can take any that has room.
    to: Destination,
    /// Records without a key have no order to keep if the topic has several partitions. They then
    /// wait only behind records of a similar size.
    size_class: u32,
}

impl LineId {
    /// The line for a record of `size` bytes, by the topic's current partition count.
    fn of(
        cluster: &Cluster,
        topic: &Arc<str>,
        how: Placement,
        key: Option<&[u8]>,
        size: usize,
    ) -> Self {
        let count = cluster.count(topic);
        let to = Destination::new(topic, count.and_then(|count| how.partition(key, count)));
        let size_class = match (to.partition, count) {
            (None, Some(2..)) => size.ilog(4),
            _ => 0,
        };
        Self { to, size_class }
    }

    /// The id that sorts before those of the topic's other lines.
    fn first(topic: &Arc<str>) -> Self {
        Self {
            to: Destination::new(topic, None),
            size_class: 0,
        }
    }
}

impl Waiters {
    /// What the waiting senders leave for a record.
    pub(super) fn precedence(
        &self,
        writer: &Writer,
        record: &View<'_>,
        sender: SenderKind,
    ) -> Precedence {
        if self.lines.is_empty() {
            return Precedence::After(Reserved::default());
        }
        let topic = record.topic;
        let size = record.size();
        let id = LineId::of(&writer.cluster, topic, record.placement, record.key, size);
        match (self.lines.get(&id), sender) {
            // Busy senders can keep a line in existence long after the shortage, by rejoining it.
            (Some(line), SenderKind::Impatient) if line.next().is_some() => {
                let mut reserved = self.reserved_before(None, record.topic);
                // The line's records will count against both the memory and their partition's share
                // of it.
                reserved.bytes += 2 * line.bytes;
                reserved.records += line.present.len();
                Precedence::After(reserved)
            }
            (Some(_), SenderKind::New) => Precedence::Behind,
            (Some(line), SenderKind::Waiting(own)) if line.next() != Some(own) => {
                Precedence::Behind
            }
            // The grant was made with the other senders' reservations in mind.
            (Some(line), SenderKind::Waiting(own)) if line.is_granted_to(own) => {
                Precedence::After(Reserved::default())
            }
            (Some(line), SenderKind::Waiting(own)) if line.must_yield(own) => Precedence::Behind,
            (_, SenderKind::Waiting(own)) => {
                Precedence::After(self.reserved_before(Some(own), record.topic))
            }
            _ => Precedence::After(self.reserved_before(None, record.topic)),
        }
    }

    /// What a sender must leave to the others: all grants, and the limit of an older sender that
    /// awaits released memory. `own` is `None` for a sender that is in no line.
    fn reserved_before(&self, own: Option<WaiterId>, topic: &str) -> Reserved {
        let earlier = self
            .foremost
            .as_ref()
            .filter(|(foremost, _)| own.is_none_or(|own| *foremost < own));
        Reserved {
            share: earlier.and_then(|(_, limit)| limit.share_for(topic)),
            ..self.reserved
        }
    }

    /// Since when the oldest present sender has waited.
    pub(super) fn oldest(&self) -> Option<Instant> {
        Some(self.all[self.present.first()?].since)
    }

    /// When a wait ends, a grant lapses or the memory must be checked again; `None` if no sender is
    /// present.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        earlier(self.all[self.present.first()?].until, self.alarm)
    }

    pub(super) fn wake_all(&self, woken: &mut Vec<Waker>) {
        woken.extend(self.all.values().map(|waiter| waiter.waker.clone()));
    }

    /// Ends the waits and the grants whose time is over. A sender that has waited for
    /// `max.block.ms` finds its entry gone.
    pub(super) fn expire(&mut self, now: Instant, woken: &mut Vec<Waker>) {
        while let Some(&waiter_id) = self.present.first()
            && self.all[&waiter_id].until.is_some_and(|until| until <= now)
        {
            woken.extend(self.remove(waiter_id).map(|waiter| waiter.waker));
        }
        self.alarm = None;
        for line in self.lines.values_mut() {
            let Some(lapses) = line.grant.as_ref().map(|grant| grant.lapses) else {
                continue;
            };
            if now < lapses {
                self.alarm = earlier(self.alarm, Some(lapses));
                continue;
            }
            // The same task may own most of the line, and a grant for each in turn would take too
            // long to find the others.
            line.end_grant(&mut self.reserved);
            for _ in 0..WOKEN_AT_LAPSE {
                let Some(waiter_id) = line.present.pop_first() else {
                    break;
                };
                self.present.remove(&waiter_id);
                line.absent.insert(waiter_id);
                woken.push(self.all[&waiter_id].waker.clone());
            }
        }
    }

    /// Grants the free memory. Returns whether a line has got none.
    pub(super) fn serve(&mut self, writer: &mut Writer, woken: &mut Vec<Waker>) -> bool {
        self.foremost = None;
        let firsts = self.lines.values().filter_map(Line::next);
        for waiter_id in BTreeSet::from_iter(firsts) {
            self.offer(&self.all[&waiter_id].line.clone(), writer, woken);
        }
        let is_blocked = |line: &Line| line.grant.is_none() && !line.present.is_empty();
        self.lines.values().any(is_blocked)
    }

    /// Gives the line's next sender a grant, if there is room for it.
    fn offer(&mut self, id: &LineId, writer: &mut Writer, woken: &mut Vec<Waker>) {
        let without_grant = self.lines.get(id).filter(|line| line.grant.is_none());
        let Some(waiter_id) = without_grant.and_then(Line::next) else {
            return;
        };
        let reserved = self.reserved_before(Some(waiter_id), &id.to.topic);
        let waiter = &self.all[&waiter_id];
        let full = waiter
            .full_partition
            .filter(|(_, until)| writer.now < *until);
        self.alarm = earlier(self.alarm, full.map(|(_, until)| until));
        let room = writer.room(
            &id.to,
            full.map(|(partition, _)| partition),
            waiter.size,
            reserved,
        );
        let Some(line) = self.lines.get_mut(id) else {
            return;
        };
        match room {
            Room::Free(bytes) => {
                let lapses = writer.now + PATIENCE;
                self.reserved.bytes += bytes;
                self.reserved.records += 1;
                self.alarm = earlier(self.alarm, Some(lapses));
                woken.push(waiter.waker.clone());
                line.passing.insert(waiter_id);
                line.grant = Some(Grant {
                    waiter_id,
                    bytes,
                    lapses,
                });
            }
            // Only the oldest sender that awaits released memory limits the later ones.
            Room::Coming(limit)
                if self
                    .foremost
                    .as_ref()
                    .is_none_or(|(oldest, _)| waiter_id <= *oldest) =>
            {
                self.foremost = Some((waiter_id, limit));
                self.alarm = earlier(self.alarm, Some(writer.now + RECHECK));
            }
            Room::Coming(_) | Room::Withheld => {}
        }
    }

    /// Moves a topic's waiters to their partitions, after its partition count has changed.
    pub(super) fn regroup(&mut self, cluster: &Cluster, topic: &Arc<str>) {
        let lines = self.lines.range(LineId::first(topic)..);
        let own = lines
            .map(|(id, _)| id)
            .take_while(|id| id.to.topic == *topic);
        let ids = Vec::from_iter(own.cloned());
        let former = Vec::from_iter(ids.into_iter().filter_map(|id| self.lines.remove(&id)));
        for mut old in former {
            old.end_grant(&mut self.reserved);
            for waiter_id in old.present {
                self.place(cluster, waiter_id).present.insert(waiter_id);
            }
            for waiter_id in old.absent {
                self.place(cluster, waiter_id).absent.insert(waiter_id);
            }
        }
    }

    /// Counts a waiter in the line to which it belongs now, and returns that line.
    fn place(&mut self, cluster: &Cluster, waiter_id: WaiterId) -> &mut Line {
        let waiter = self
            .all
            .get_mut(&waiter_id)
            .expect("a line has only waiters");
        let topic = &waiter.line.to.topic;
        let key = waiter.key.as_deref();
        waiter.line = LineId::of(cluster, topic, waiter.placement, key, waiter.size);
        let line = self.lines.entry(waiter.line.clone()).or_default();
        line.bytes += waiter.size;
        line
    }

    /// Puts a new sender at the end of its record's line.
    fn join(&mut self, writer: &Writer, record: &View<'_>, waker: &Waker) -> WaiterId {
        self.last.0 += 1;
        let waiter = Waiter {
            // `place` replaces this with the record's line.
            line: LineId::first(record.topic),
            placement: record.placement,
            key: record.key.map(Box::from),
            size: record.size(),
            full_partition: None,
            since: writer.now,
            until: writer.now.checked_add(writer.config.intake.max_block),
            waker: waker.clone(),
        };
        let waiter_id = self.last;
        self.all.insert(waiter_id, waiter);
        self.place(&writer.cluster, waiter_id)
            .present
            .insert(waiter_id);
        self.present.insert(waiter_id);
        waiter_id
    }

    /// Notes that a sender is being polled. Returns `false` if its time is over.
    fn polled(&mut self, waiter_id: WaiterId, waker: &Waker) -> bool {
        let Some(waiter) = self.all.get_mut(&waiter_id) else {
            return false;
        };
        waiter.waker.clone_from(waker);
        if let Some(line) = self.lines.get_mut(&waiter.line)
            && line.absent.remove(&waiter_id)
        {
            // The later senders must yield to this one again.
            line.passing.retain(|passing| *passing <= waiter_id);
            line.present.insert(waiter_id);
            self.present.insert(waiter_id);
        }
        true
    }

    /// Lets a sender continue to wait, after an attempt that has found no room.
    fn stay(&mut self, waiter_id: WaiterId, writer: &mut Writer, woken: &mut Vec<Waker>) {
        let id = self.all[&waiter_id].line.clone();
        let Some(line) = self.lines.get_mut(&id) else {
            return;
        };
        let is_next = line.next() == Some(waiter_id);
        let had_grant = line.is_granted_to(waiter_id);
        if had_grant {
            line.end_grant(&mut self.reserved);
        }
        match (is_next, had_grant) {
            // The sender has come to the front, or an earlier sender has returned and can have its
            // grant.
            (true, false) | (false, true) => self.offer(&id, writer, woken),
            // The grant has not sufficed. Repeating that estimate at each release would keep the
            // memory from the other lines.
            (true, true) => {
                let chosen = writer.cluster.spread_partition(&id.to.topic);
                if let Some(waiter) = self.all.get_mut(&waiter_id) {
                    waiter.full_partition =
                        chosen.map(|partition| (partition, writer.now + RECHECK));
                }
                self.serve(writer, woken);
            }
            (false, false) => {}
        }
    }

    /// Removes a sender with its grant, and its line if that is empty afterwards.
    fn remove(&mut self, waiter_id: WaiterId) -> Option<Waiter> {
        let waiter = self.all.remove(&waiter_id)?;
        self.present.remove(&waiter_id);
        self.foremost
            .take_if(|(foremost, _)| *foremost == waiter_id);
        let line = self.lines.get_mut(&waiter.line)?;
        if line.is_granted_to(waiter_id) {
            line.end_grant(&mut self.reserved);
        }
        line.bytes -= waiter.size;
        line.present.remove(&waiter_id);
        line.absent.remove(&waiter_id);
        line.passing.remove(&waiter_id);
        if line.present.is_empty() && line.absent.is_empty() {
            self.lines.remove(&waiter.line);
        }
        Some(waiter)
    }
}

impl Intake {
    /// Like [`admit`](Self::admit), but waits for memory. A caller that stops waiting must
    /// [`leave`](Self::leave) with its `waiter_id`.
    pub(in crate::intake) fn poll_admit(
        &mut self,
        record: &View<'_>,
        waiter_id: &mut Option<WaiterId>,
        waker: &Waker,
    ) -> Poll<Result<Receipt, Cause>> {
        // The sender's entry is gone, because it has waited for `max.block.ms`.
        if let Some(own) = *waiter_id
            && !self.waiters.polled(own, waker)
        {
            return Poll::Ready(Err(Cause::Full));
        }
        let sender = waiter_id.map_or(SenderKind::New, SenderKind::Waiting);
        let result = self.admit(record, sender);
        let writer = &mut self.machine.writer;
        if !matches!(result, Err(Cause::Full)) || writer.config.intake.max_block.is_zero() {
            if let Some(own) = waiter_id.take() {
                self.pass_on(own);
            }
            return Poll::Ready(result);
        }
        let own = *waiter_id.get_or_insert_with(|| self.waiters.join(writer, record, waker));
        self.waiters.stay(own, writer, &mut self.woken);
        // The actor keeps the time, because the caller may have no runtime.
        self.needs_actor(self.waiters.next_timeout());
        Poll::Pending
    }

    /// Removes a sender whose future has been dropped.
    pub(in crate::intake) fn leave(&mut self, waiter_id: WaiterId) {
        self.pass_on(waiter_id);
        // The sender's grant may be what another line waits for.
        if self.waiters.oldest().is_some() {
            self.needs_actor(Some(self.machine.writer.now));
        }
    }

    /// Removes a sender, and offers the memory to the next one of its line.
    fn pass_on(&mut self, waiter_id: WaiterId) {
        let was_foremost = self
            .waiters
            .foremost
            .as_ref()
            .is_some_and(|(foremost, _)| *foremost == waiter_id);
        let Some(waiter) = self.waiters.remove(waiter_id) else {
            return;
        };
        let writer = &mut self.machine.writer;
        // The sender's limit has applied to other lines too, so any of them may have room now.
        if was_foremost {
            self.waiters.serve(writer, &mut self.woken);
        } else {
            self.waiters.offer(&waiter.line, writer, &mut self.woken);
        }
        self.needs_actor(self.waiters.next_timeout());
    }
}
