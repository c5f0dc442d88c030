//! The events that can occur in the model, with the conditions under which each is possible and its
//! effect on the state.

use buffer_actor::{CommittedOffset, EpochAnswer, EpochEnd, ResetTo, Sought, Start};

use crate::broker::{NODES, PARTITIONS};
use crate::data;
use crate::lane::{Wire, lane_of};
use crate::notes::Seen;
use crate::world::{World, node_id};

/// The simulated group's only committed offset, as `(partition, offset)`. The other partition has
/// none.
const COMMITTED: (usize, i64) = (0, 1);

/// One thing that can happen in the model, such as a message delivery, a network step, a call by
/// the application or a fault. The model checker tries these in every order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Event {
    /// The buffer handles the first message in its mailbox.
    Buffer,
    /// The planner handles the first message in its mailbox.
    Planner,
    /// The connection of the lane with this index advances by one step: it opens, its request
    /// reaches the broker, its response arrives, or the response body is read.
    Wire(usize),
    /// The long poll of the lane with this index reaches its maximum wait, and the broker responds
    /// without records.
    Expire(usize),
    /// The connection of the lane with this index breaks.
    Lose(usize),
    /// The metadata actor returns the result of a ListOffsets or OffsetForLeaderEpoch lookup.
    Found,
    /// The buffer receives the result of its oldest pending lookup of a committed offset
    /// (OffsetFetch).
    Committed,
    /// The application polls.
    Poll,
    /// A waiting poll continues, because the buffer has responded to its take.
    Continue,
    /// The application cancels a waiting poll, as by dropping its future.
    Cancel,
    /// An event that does not come from the buffer, such as a rebalance or a consumer-wide error,
    /// wakes a waiting poll.
    Wake,
    /// The application frees records that an earlier poll delivered and that it had held on to.
    /// This may release the memory of their Fetch response.
    DropRecords,
    /// The application seeks the partition to this target.
    Seek(usize, Target),
    Pause(usize),
    Resume(usize),
    Revoke(usize),
    Assign(usize),
    Produce(usize),
    /// Leadership of this partition moves to the other of the two brokers.
    Move(usize),
    /// The planner is sent cluster metadata with the current leaders.
    Snapshot,
    /// The planner is sent cluster metadata in which this partition has no leader, as during an
    /// election.
    Elect(usize),
    /// The broker with this index evicts all its fetch sessions.
    Evict(usize),
    /// The broker with this index will decline the next attempt to create a fetch session, as if
    /// its session cache were full.
    Refuse(usize),
    /// The simulated clock advances to the earliest timer deadline of the buffer, the planner and
    /// the lanes.
    Time,
    /// A timer of the buffer, the planner or a lane fires.
    Fire(Timer),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Target {
    Begin,
    /// A seek to the application's current position.
    Here,
    /// A seek this many records ahead of the current position, to an offset that may already be
    /// buffered.
    Ahead(u8),
    /// A seek to the start of the log, whose offset must first be looked up.
    Earliest,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Timer {
    Buffer,
    Planner,
    Lane(usize),
}

/// A kind of event that a scenario allows only a limited number of times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Allowance {
    Poll,
    Cancel,
    Wake,
    Seek,
    Skip,
    LookUp,
    Pause,
    Resume,
    Revoke,
    Assign,
    Produce,
    Move,
    Snapshot,
    Elect,
    Evict,
    Refuse,
    Lose,
    Time,
    Fire,
}

const KINDS: usize = 19;

/// For each kind of event, such as a seek or a lost connection, how many more times the scenario
/// allows it to occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct Allowances(pub(crate) [u8; KINDS]);

impl Allowances {
    /// A limit of 255 events of every kind, which is in effect unlimited.
    pub(crate) const ALL: Self = Self([u8::MAX; KINDS]);

    pub(crate) const fn of<const N: usize>(list: [(Allowance, u8); N]) -> Self {
        let mut all = [0; KINDS];
        let mut index = 0;
        while index < N {
            all[list[index].0 as usize] = list[index].1;
            index += 1;
        }
        Self(all)
    }

    pub(crate) const fn has(&self, allowance: Allowance) -> bool {
        self.0[allowance as usize] > 0
    }
}

impl Event {
    /// Returns the name of the event's kind, under which the search statistics count it.
    pub(crate) const fn kind(self) -> &'static str {
        match self {
            Self::Buffer => "buffer",
            Self::Planner => "planner",
            Self::Wire(_) => "wire",
            Self::Expire(_) => "long poll expires",
            Self::Lose(_) => "connection lost",
            Self::Found => "position found",
            Self::Committed => "committed position found",
            Self::Poll => "poll",
            Self::Continue => "poll continues",
            Self::Cancel => "poll cancelled",
            Self::Wake => "reader woken",
            Self::DropRecords => "records dropped",
            Self::Seek(..) => "seek",
            Self::Pause(_) => "pause",
            Self::Resume(_) => "resume",
            Self::Revoke(_) => "revoke",
            Self::Assign(_) => "assign",
            Self::Produce(_) => "produce",
            Self::Move(_) => "leader moves",
            Self::Snapshot => "snapshot",
            Self::Elect(_) => "leader unknown",
            Self::Evict(_) => "session evicted",
            Self::Refuse(_) => "session refused",
            Self::Time => "time",
            Self::Fire(_) => "timer",
        }
    }

    const fn allowance(self) -> Option<Allowance> {
        Some(match self {
            Self::Buffer
            | Self::Planner
            | Self::Wire(_)
            | Self::Expire(_)
            | Self::Found
            | Self::Committed
            | Self::Continue
            | Self::DropRecords => return None,
            Self::Lose(_) => Allowance::Lose,
            Self::Poll => Allowance::Poll,
            Self::Cancel => Allowance::Cancel,
            Self::Wake => Allowance::Wake,
            Self::Seek(_, Target::Earliest) => Allowance::LookUp,
            Self::Seek(_, Target::Ahead(_)) => Allowance::Skip,
            Self::Seek(..) => Allowance::Seek,
            Self::Pause(_) => Allowance::Pause,
            Self::Resume(_) => Allowance::Resume,
            Self::Revoke(_) => Allowance::Revoke,
            Self::Assign(_) => Allowance::Assign,
            Self::Produce(_) => Allowance::Produce,
            Self::Move(_) => Allowance::Move,
            Self::Snapshot => Allowance::Snapshot,
            Self::Elect(_) => Allowance::Elect,
            Self::Evict(_) => Allowance::Evict,
            Self::Refuse(_) => Allowance::Refuse,
            Self::Time => Allowance::Time,
            Self::Fire(_) => Allowance::Fire,
        })
    }
}

impl World {
    /// Returns the events that can occur now, omitting the kinds whose limit in the scenario is
    /// used up.
    pub(crate) fn enabled(&self) -> Vec<Event> {
        let mut events = Vec::with_capacity(16);
        let left = &self.left;
        self.steps(&mut events);
        for index in 0..4 {
            if self.pending(index).is_some() {
                events.push(Event::Expire(index));
            }
        }
        if left.has(Allowance::Poll) && self.reader.poll.is_none() {
            events.push(Event::Poll);
        }
        if left.has(Allowance::Cancel) && self.reader.poll.is_some() {
            events.push(Event::Cancel);
        }
        if left.has(Allowance::Wake) {
            events.push(Event::Wake);
        }
        if !self.reader.kept.is_empty() {
            events.push(Event::DropRecords);
        }
        for p in 0..PARTITIONS {
            self.partition_events(p, &mut events);
        }
        let is_current = self.leaders_are_published();
        if left.has(Allowance::Snapshot) && (self.refresh_wanted || !is_current) {
            events.push(Event::Snapshot);
        }
        for (node, broker) in self.brokers.iter().enumerate() {
            if left.has(Allowance::Evict) && broker.has_session() {
                events.push(Event::Evict(node));
            }
            if left.has(Allowance::Refuse) && !broker.refuses {
                events.push(Event::Refuse(node));
            }
        }
        if left.has(Allowance::Lose) {
            for index in 0..4 {
                if self
                    .lane_at(index)
                    .is_some_and(|actor| actor.wire != Wire::Closed)
                {
                    events.push(Event::Lose(index));
                }
            }
        }
        if left.has(Allowance::Fire) {
            self.timers(&mut events);
        }
        if left.has(Allowance::Time) && self.next_deadline().is_some() {
            events.push(Event::Time);
        }
        events
    }

    /// Appends to `events` the steps that the system takes by itself: message deliveries, network
    /// steps and lookup results. Application calls, timers and faults are not included.
    pub(crate) fn steps(&self, events: &mut Vec<Event>) {
        if !self.to_buffer.is_empty() {
            events.push(Event::Buffer);
        }
        if !self.to_planner.is_empty() {
            events.push(Event::Planner);
        }
        for index in 0..4 {
            if self.lane_at(index).is_some_and(|actor| !actor.is_quiet()) {
                events.push(Event::Wire(index));
            }
        }
        if !self.lookups.is_empty() {
            events.push(Event::Found);
        }
        if !self.committed.is_empty() {
            events.push(Event::Committed);
        }
        if self.reader.can_continue() {
            events.push(Event::Continue);
        }
    }

    fn partition_events(&self, p: usize, events: &mut Vec<Event>) {
        let left = &self.left;
        match &self.table.entries[p] {
            Some(entry) => {
                if left.has(Allowance::Seek) {
                    events.push(Event::Seek(p, Target::Begin));
                    if entry
                        .next_offset
                        .is_some_and(|next_offset| next_offset != 0)
                    {
                        events.push(Event::Seek(p, Target::Here));
                    }
                }
                if left.has(Allowance::Skip)
                    && let Some(next_offset) = entry.next_offset
                {
                    let steps =
                        (1..=2).filter(|&step| next_offset + i64::from(step) < self.logs.end(p));
                    events.extend(steps.map(|step| Event::Seek(p, Target::Ahead(step))));
                }
                if left.has(Allowance::LookUp) {
                    events.push(Event::Seek(p, Target::Earliest));
                }
                if left.has(Allowance::Pause) && !entry.paused {
                    events.push(Event::Pause(p));
                }
                if left.has(Allowance::Resume) && entry.paused {
                    events.push(Event::Resume(p));
                }
                if left.has(Allowance::Revoke) {
                    events.push(Event::Revoke(p));
                }
            }
            None => {
                if left.has(Allowance::Assign) {
                    events.push(Event::Assign(p));
                }
            }
        }
        if !self.frame.scenario.assigned[p] {
            return;
        }
        if left.has(Allowance::Produce) {
            events.push(Event::Produce(p));
        }
        if left.has(Allowance::Move) {
            events.push(Event::Move(p));
        }
        if left.has(Allowance::Elect) && self.published_leaders[p].is_some() {
            events.push(Event::Elect(p));
        }
    }

    /// Appends to `events` a `Fire` event for each timer of the buffer, the planner or a lane whose
    /// deadline has been reached.
    pub(crate) fn timers(&self, events: &mut Vec<Event>) {
        let due = |at: Option<std::time::Instant>| at.is_some_and(|at| at <= self.now);
        if due(self.buffer.get().poll_timeout()) {
            events.push(Event::Fire(Timer::Buffer));
        }
        if due(self.planner.get().poll_timeout()) {
            events.push(Event::Fire(Timer::Planner));
        }
        for index in 0..4 {
            if self
                .lane_at(index)
                .is_some_and(|actor| due(actor.deadline()))
            {
                events.push(Event::Fire(Timer::Lane(index)));
            }
        }
    }

    /// Returns the earliest timer deadline of all machines, or `None` if there is none or it has
    /// already passed.
    pub(crate) fn next_deadline(&self) -> Option<std::time::Instant> {
        let lanes = (0..4).filter_map(|index| self.lane_at(index)?.deadline());
        let next = [
            self.buffer.get().poll_timeout(),
            self.planner.get().poll_timeout(),
        ]
        .into_iter()
        .flatten()
        .chain(lanes)
        .min()?;
        (next > self.now).then_some(next)
    }

    /// Runs pending internal events, such as message deliveries and network steps, until none is
    /// left.
    pub(crate) fn settle(&mut self) {
        loop {
            let mut steps = Vec::new();
            self.steps(&mut steps);
            let Some(&step) = steps.first() else {
                break;
            };
            self.step(step);
        }
    }

    /// Runs one event, and counts it against the scenario's limit for events of that kind.
    pub(crate) fn step(&mut self, event: Event) {
        self.log(|| format!("* {event:?}"));
        if let Some(allowance) = event.allowance() {
            self.spend(allowance);
        }
        data::record(true);
        self.apply(event);
        self.notice_drops();
        data::record(false);
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Buffer => self.deliver_to_buffer(),
            Event::Planner => self.deliver_to_planner(),
            Event::Wire(index) => self.advance(index),
            Event::Expire(index) => self.expire(index),
            Event::Lose(index) => self.lose(index),
            Event::Found => {
                let (id, epoch, sought) = self.lookups.remove(0);
                self.buffer(|machine, now, effects| match sought {
                    Sought::End(_) => machine.position_found([(id, epoch, 0)], effects),
                    Sought::EpochEnd(leader_epoch) => {
                        // The model's logs are never truncated. The simulated OffsetForLeaderEpoch
                        // response therefore has the highest possible end offset, so that the
                        // buffer detects no truncation.
                        let end = EpochAnswer::Ends(EpochEnd {
                            leader_epoch,
                            offset: i64::MAX,
                        });
                        machine.validated(now, [(id, epoch, end)], effects);
                    }
                });
            }
            Event::Committed => {
                let (id, epoch) = self.committed.remove(0);
                let committed = (id.slot() == COMMITTED.0).then_some(CommittedOffset {
                    offset: COMMITTED.1,
                    leader_epoch: None,
                });
                self.buffer(|machine, now, effects| {
                    machine.committed_found(now, [(id, epoch, committed)], effects);
                });
            }
            Event::Poll => {
                self.reader.begin(&self.table);
                self.continue_poll();
            }
            Event::Continue => self.continue_poll(),
            Event::Wake => {
                self.has_outside_event = true;
                self.buffer(|machine, _, effects| machine.wake_reader(effects));
            }
            Event::Cancel => self.reader.poll = None,
            Event::DropRecords => drop(self.reader.kept.remove(0)),
            Event::Seek(p, target) => self.seek(p, target),
            Event::Pause(p) => self.pause(p, true),
            Event::Resume(p) => self.pause(p, false),
            Event::Revoke(p) => self.assign_but(p, None),
            Event::Assign(p) => self.assign_but(p, Some(self.frame.scenario.start)),
            Event::Produce(p) => {
                self.logs.batches[p] += 1;
                self.wake();
            }
            Event::Move(p) => {
                self.logs.leaders[p] = 1 - self.logs.leaders[p];
                self.logs.leader_epochs[p] += 1;
                self.wake();
            }
            Event::Snapshot => self.send_snapshot(None),
            Event::Elect(p) => self.send_snapshot(Some(p)),
            Event::Evict(node) => self.brokers[node].evict(),
            Event::Refuse(node) => self.brokers[node].refuses = true,
            Event::Time => {
                if let Some(at) = self.next_deadline() {
                    self.now = at;
                }
            }
            Event::Fire(Timer::Buffer) => {
                self.buffer(|machine, now, effects| machine.timeout(now, effects));
            }
            Event::Fire(Timer::Planner) => {
                self.planner(|machine, now, effects| machine.timeout(now, effects));
            }
            Event::Fire(Timer::Lane(index)) => {
                self.session(index, |machine, now, effects| machine.timeout(now, effects));
            }
        }
    }

    fn continue_poll(&mut self) {
        let scenario = &self.frame.scenario;
        let (records, keeps) = (scenario.poll_records, scenario.keeps);
        let mut takes = Vec::new();
        let run = self.reader.run(&mut self.table, records, keeps, &mut takes);
        // This flag means that a rebalance or a consumer-wide error is waiting for `poll` to notice
        // it. The real `poll` checks for both whenever it runs, so the simulated `poll` clears the
        // flag.
        self.has_outside_event = false;
        for take in takes {
            self.send_take(take);
        }
        match run {
            Ok(Some(count)) => self.log(|| format!("the poll returns {count} records")),
            Ok(None) => {}
            Err(text) => self.violated(text),
        }
    }

    fn seek(&mut self, p: usize, target: Target) {
        let name = self.frame.name(p).clone();
        let here = self.table.entries[p].and_then(|entry| entry.next_offset);
        let leased = match target {
            Target::Ahead(_) => self.reader.lease_of(p).cloned(),
            _ => None,
        };
        // Cloning the leased records creates one more reference to their Fetch response's memory,
        // which the model must count.
        if let Some(leased) = &leased
            && let Some(held) = self
                .held
                .iter_mut()
                .find(|held| held.reply == leased.data.reply)
        {
            held.parts += 1;
            self.alive[p] += u64::from(leased.data.bytes);
        }
        let fetch_state = (self.newly_fetchable[p], self.last_failed[p]);
        let fetched_since = self.table.entries[p].map(|entry| entry.fetched_since);
        let mut skipped = false;
        let sought = self.buffer(|machine, now, effects| match target {
            Target::Ahead(step) => {
                let offset = here.unwrap_or(0) + i64::from(step);
                skipped = machine.skip_to(&name, offset, leased, effects);
                if skipped {
                    Ok(())
                } else {
                    machine.seek(now, &name, offset, effects)
                }
            }
            Target::Begin => machine.seek(now, &name, 0, effects),
            Target::Here => machine.seek(now, &name, here.unwrap_or(0), effects),
            Target::Earliest => machine.seek_to(now, &name, ResetTo::Earliest, effects),
        });
        if skipped && let Some((entry, since)) = self.table.entries[p].as_mut().zip(fetched_since) {
            // The forward seek only skipped records that were already fetched, so the fetch
            // position did not change. The model treats every seek as a restart of fetching, so
            // those changes to its bookkeeping are undone.
            self.notes.see(Seen::Skipped);
            (self.newly_fetchable[p], self.last_failed[p]) = fetch_state;
            entry.fetched_since = since;
        }
        if let Err(error) = sought {
            self.violated(error.to_string());
        }
    }

    fn pause(&mut self, p: usize, paused: bool) {
        let name = self.frame.name(p).clone();
        let done = self.buffer(|machine, _, effects| machine.pause([&name], paused, effects));
        if let Err(error) = done {
            self.violated(error.to_string());
        }
    }

    fn assign_but(&mut self, p: usize, start: Option<Start>) {
        let mut starts = self
            .table
            .entries
            .map(|entry| entry.map(|_| Start::Offset(0)));
        starts[p] = start;
        self.assign(starts);
    }

    /// Describes the lanes, partitions, mailboxes and reader, for a violation report.
    pub(crate) fn describe(&self) -> String {
        let mut text = String::new();
        for index in 0..4 {
            if let Some(actor) = self.lane_at(index) {
                let (node, lane) = lane_of(index);
                text += &format!(
                    "\n  lane {}/{lane}: {:?}, work {:?}",
                    node_id(node),
                    actor.wire,
                    actor.work
                );
            }
        }
        for (p, entry) in self.table.entries.iter().enumerate() {
            let reason = entry.map(|entry| self.buffer.get().reason(entry.id));
            text += &format!("\n  partition {p}: {entry:?}, {reason:?}");
        }
        text + &format!(
            "\n  to the buffer: {:?}\n  to the planner: {:?}\n  reader: {:?}\n  logs: {:?}\n  memory used: {}",
            self.to_buffer,
            self.to_planner,
            self.reader,
            self.logs,
            self.buffer.get().memory_used()
        )
    }
}

const _: () = assert!(NODES == 2);
