//! Holds records until Kafka has acknowledged their outputs or dead letters, outside a transaction.
//!
//! A record in the outbox has returned its slot, and normally its key, so a key does not wait for a round trip per record. Its
//! outputs enter the producer's batches in the order of the calls, which the producer keeps within each partition.
//!
//! No record finishes before an earlier one of its key. Suppose that the output of offset 1 is rejected, that of offset 2 is written,
//! and the processor stops. If offset 2 had finished, the next owner would write only offset 1, and the key would end with its older
//! value. The later outputs of the key are therefore withdrawn, and the next owner repeats those that were already sent.
//!
//! A key runs ahead only of a write that is [likely](Acknowledged) to succeed.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque, btree_map};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;
use producer_actor::{Message, Ticket};

use super::Scheduler;
use super::work::{Finish, Outcome, Purpose, Work};
use crate::queue::{Claim, OrderKey};

/// A key runs ahead if its oldest write is younger than this, and its topics have acknowledged a write within this time.
const PROMPT: Duration = Duration::from_secs(2);

/// The memory of a record's entry and link, less that of its place in the queue, which its own size includes.
const ENTRY_OVERHEAD: u64 = 256;

/// An output exists only in its batch, with a ticket in a list that may be half empty.
fn encoded_bytes(outputs: &[Message]) -> u64 {
    let sizes = outputs
        .iter()
        .map(|output| output.size() + 2 * size_of::<Ticket>());
    sizes.sum::<usize>() as u64
}

/// A partition and a key in it, and the sequence number of a record.
type Place = ((usize, OrderKey), u64);

/// A hash of the topics of one record's outputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Topics(u64);

impl Topics {
    fn of(outputs: &[Message]) -> Self {
        let mut hasher = DefaultHasher::new();
        for run in outputs.chunk_by(|one, next| one.topic() == next.topic()) {
            run[0].topic().hash(&mut hasher);
        }
        Self(hasher.finish())
    }
}

/// What some topics have acknowledged lately.
#[derive(Debug, Clone, Copy)]
struct Acknowledged {
    at: Instant,
    /// The size of the largest dead letter. A larger one may be rejected, which stops the processor. The handler's calls for the
    /// key's later records could not be withdrawn then.
    largest_letter: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// This many of its outputs are unacknowledged.
    Writing(Topics, Finish, usize),
    /// It waits for the earlier records of its key.
    Written(Finish),
    /// An operator has interrupted its dead letter, and is about to withdraw it.
    Interrupted,
}

#[derive(Debug)]
struct Entry<T> {
    work: Work<T>,
    state: State,
    /// What the entry and its outputs add to the record's memory.
    bytes: u64,
}

/// An unfinished record in the order of its key. The link stays while the record is out of the outbox to be given up.
#[derive(Debug, Clone, Copy)]
enum Link {
    Pending(Ticket, Instant),
    /// This owner will finish neither the record nor a later one of its key.
    Abandoned,
}

/// The scheduler counts its records as running. After each change, the caller settles the [`finished`](Self::pop_finished) ones.
#[doc(hidden)]
#[derive(Debug)]
pub struct Outbox<T> {
    entries: BTreeMap<Ticket, Box<Entry<T>>>,
    links: BTreeMap<Place, Link>,
    acknowledged: HashMap<Topics, Acknowledged>,
    last_ticket: Ticket,
    withdrawn: BTreeSet<Ticket>,
    finished: VecDeque<(Work<T>, Finish)>,
}

impl<T> Default for Outbox<T> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            links: BTreeMap::new(),
            acknowledged: HashMap::new(),
            last_ticket: Ticket::default(),
            withdrawn: BTreeSet::new(),
            finished: VecDeque::new(),
        }
    }
}

/// The size of an entry if it is a dead letter, or else 0.
fn letter_bytes(how: Finish, bytes: u64) -> u64 {
    bytes * u64::from(how == Finish::DeadLettered)
}

fn place<T>(work: &Work<T>) -> Option<Place> {
    Some(((work.owner.partition, work.first.key?), work.first.sequence))
}

impl<T> Outbox<T> {
    /// Whether the record must be [added](Self::add) instead of settled, even if it has no outputs.
    #[inline]
    pub fn orders(&self, work: &Work<T>) -> bool {
        !self.links.is_empty()
            && place(work).is_some_and(|place| self.links_up_to(place).next().is_some())
    }

    /// Takes a record that needs no further call. Returns the ticket with which the caller must write the outputs before it
    /// starts another call, unless the record is abandoned like an earlier one.
    pub fn add(
        &mut self,
        scheduler: &mut Scheduler<T>,
        mut work: Work<T>,
        how: Finish,
        outputs: &[Message],
        now: Instant,
    ) -> Option<Ticket> {
        // A batch could not wait for the earlier records of each of its keys, so there the record keeps its key.
        let route = &scheduler.routes[work.call.route.0];
        let place = place(&work)
            .filter(|_| route.batch_size == 1 && route.dispatch::<T>().claim() == Claim::OnArrival);
        let mut earlier = place.into_iter().flat_map(|place| self.links_up_to(place));
        let since = match (earlier.next(), earlier.next_back()) {
            (Some(Link::Abandoned), _) | (_, Some(Link::Abandoned)) => None,
            (Some(Link::Pending(_, since)), _) => Some(since),
            (None, _) => Some(now),
        };
        drop(earlier);
        let Some(since) = since else {
            scheduler.abandon(work, now);
            return None;
        };
        let topics = (!outputs.is_empty()).then(|| Topics::of(outputs));
        let is_recent = |at: &Instant| now < *at + PROMPT;
        let bytes = ENTRY_OVERHEAD + encoded_bytes(outputs);
        let is_likely = |known: &Acknowledged| {
            is_recent(&known.at) && letter_bytes(how, bytes) <= known.largest_letter
        };
        if place.is_some()
            && is_recent(&since)
            && topics.is_none_or(|topics| self.acknowledged.get(&topics).is_some_and(is_likely))
        {
            scheduler.partitions[work.owner.partition]
                .queue
                .release(&work.first);
            work.first.holds_key = false;
        }
        // The breaker and an adaptive limit judge the handler, so they do not wait for Kafka.
        if how == Finish::Succeeded {
            scheduler.routes[work.call.route.0].has_outputs |= topics.is_some();
            scheduler.end_call(&mut work.call, Outcome::Succeeded, now);
        }
        scheduler.set_extra_bytes(&mut work, 0, bytes);
        scheduler.detach(&mut work, now);
        // An operator may be waiting to withdraw the record.
        scheduler.revision += 1;

        let state = topics.map_or(State::Written(how), |topics| {
            State::Writing(topics, how, outputs.len())
        });
        let ticket = self.insert(Entry { work, state, bytes }, place, now);
        if topics.is_none() {
            self.finish_from(ticket);
        }
        Some(ticket)
    }

    /// Kafka has acknowledged one output of the ticket. Returns whether that was its last.
    pub fn acknowledged(&mut self, ticket: Ticket, now: Instant) -> bool {
        let Some(Entry { state, bytes, .. }) = self.entries.get_mut(&ticket).map(Box::as_mut)
        else {
            return false;
        };
        match state {
            State::Writing(_, _, unacknowledged @ 2..) => *unacknowledged -= 1,
            &mut State::Writing(topics, how, _) => {
                *state = State::Written(how);
                let letter = letter_bytes(how, *bytes);
                self.note_acknowledgement(topics, letter, now);
                self.finish_from(ticket);
                return true;
            }
            State::Written(_) | State::Interrupted => {}
        }
        false
    }

    /// Returns a record whose write has failed. The caller adds it again when it is given up, or abandons it.
    pub fn rejected(
        &mut self,
        scheduler: &mut Scheduler<T>,
        ticket: Ticket,
    ) -> Option<(Work<T>, Finish)> {
        let State::Writing(_, how, _) = self.entries.get(&ticket)?.state else {
            return None;
        };
        Some((self.take(scheduler, ticket)?, how))
    }

    /// Returns a record that an operator gives up. This takes linear time.
    pub fn withdraw(
        &mut self,
        scheduler: &mut Scheduler<T>,
        name: &TopicPartition,
        offset: i64,
    ) -> Option<Work<T>> {
        let wanted = (*scheduler.by_name.get(name)?, offset);
        let (ticket, _) = self.entries.iter().find(|(_, entry)| {
            (entry.work.owner.partition, entry.work.first.receipt.offset) == wanted
        })?;
        let mut work = self.take(scheduler, *ticket)?;
        work.call.purpose = Purpose::Dismissal;
        Some(work)
    }

    /// Ends any call that has no result. A record that has been here is not called again, since later ones of its key may have run.
    pub fn abandon(&mut self, scheduler: &mut Scheduler<T>, work: Work<T>, now: Instant) {
        let own = place(&work).and_then(|place| Some((place, *self.links.get(&place)?)));
        match own {
            Some((place, Link::Pending(..))) if !scheduler.is_halted() => {
                let (state, bytes) = (State::Interrupted, 0);
                self.insert(Entry { work, state, bytes }, Some(place), now);
                scheduler.revision += 1;
                return;
            }
            Some((place, _)) => {
                let later = self.links.range_mut(place..=(place.0, u64::MAX));
                let links = later.map(|(_, link)| std::mem::replace(link, Link::Abandoned));
                for link in Vec::from_iter(links) {
                    if let Link::Pending(ticket, _) = link
                        && let Some(work) = self.take(scheduler, ticket)
                    {
                        scheduler.abandon(work, now);
                    }
                }
            }
            None => {}
        }
        scheduler.abandon(work, now);
    }

    /// Abandons the records of partitions that start no further call, and withdraws their writes.
    pub fn cancel(&mut self, scheduler: &mut Scheduler<T>, names: &[TopicPartition], now: Instant) {
        let ids = ids(scheduler, names);
        for (((id, _), _), link) in &mut self.links {
            if ids.contains(id) {
                *link = Link::Abandoned;
            }
        }
        for ticket in Vec::from_iter(self.tickets()) {
            if ids.contains(&self.entries[&ticket].work.owner.partition)
                && let Some(work) = self.take(scheduler, ticket)
            {
                scheduler.abandon(work, now);
            }
        }
    }

    /// Revokes cancelled partitions in the scheduler, which ignores their remaining calls from then on.
    pub fn revoke(&mut self, scheduler: &mut Scheduler<T>, names: &[TopicPartition]) {
        let ids = ids(scheduler, names);
        self.links.retain(|((id, _), _), _| !ids.contains(id));
        scheduler.revoke(names);
    }

    /// The tickets of all records.
    pub(crate) fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.entries.keys().copied()
    }

    #[inline]
    pub fn has_withdrawals(&self) -> bool {
        !self.withdrawn.is_empty()
    }

    /// The writes that the caller must withdraw from the producer.
    pub fn take_withdrawals(&mut self) -> BTreeSet<Ticket> {
        std::mem::take(&mut self.withdrawn)
    }

    pub fn pop_finished(&mut self) -> Option<(Work<T>, Finish)> {
        self.finished.pop_front()
    }

    fn note_acknowledgement(&mut self, topics: Topics, letter: u64, now: Instant) {
        let is_recent = |known: &Acknowledged| now < known.at + PROMPT;
        if let Some(known) = self
            .acknowledged
            .get_mut(&topics)
            .filter(|it| is_recent(it))
        {
            (known.at, known.largest_letter) = (now, known.largest_letter.max(letter));
            return;
        }
        if self.acknowledged.len() == self.acknowledged.capacity() {
            self.acknowledged.retain(|_, known| is_recent(known));
        }
        let known = Acknowledged {
            at: now,
            largest_letter: letter,
        };
        self.acknowledged.insert(topics, known);
    }

    fn links_up_to(&self, place: Place) -> impl DoubleEndedIterator<Item = Link> {
        self.links
            .range((place.0, 0)..=place)
            .map(|(_, link)| *link)
    }

    fn insert(&mut self, entry: Entry<T>, place: Option<Place>, now: Instant) -> Ticket {
        self.last_ticket.0 += 1;
        self.entries.insert(self.last_ticket, Box::new(entry));
        self.links
            .extend(place.map(|place| (place, Link::Pending(self.last_ticket, now))));
        self.last_ticket
    }

    /// Removes an entry and its write, and leaves its link.
    fn take(&mut self, scheduler: &mut Scheduler<T>, ticket: Ticket) -> Option<Work<T>> {
        let mut entry = self.entries.remove(&ticket)?;
        if let State::Writing(..) = entry.state {
            self.withdrawn.insert(ticket);
        }
        scheduler.set_extra_bytes(&mut entry.work, entry.bytes, 0);
        Some(entry.work)
    }

    /// Finishes the record if it can, and then the later ones of its key that have only waited for it. An operator's decision does
    /// not wait for earlier records, which may be the stuck ones.
    fn finish_from(&mut self, mut ticket: Ticket) {
        while let btree_map::Entry::Occupied(entry) = self.entries.entry(ticket)
            && let State::Written(how) = entry.get().state
        {
            let place = place(&entry.get().work);
            let has_earlier =
                place.is_some_and(|place| self.links.range((place.0, 0)..place).next().is_some());
            if has_earlier && entry.get().work.call.purpose != Purpose::Dismissal {
                return;
            }
            self.finished.push_back((entry.remove().work, how));
            let Some(place) = place else { return };
            self.links.remove(&place);
            match self.links.range(place..=(place.0, u64::MAX)).next() {
                Some((_, Link::Pending(next, _))) => ticket = *next,
                _ => return,
            }
        }
    }
}

fn ids<T>(scheduler: &Scheduler<T>, names: &[TopicPartition]) -> BTreeSet<usize> {
    let id_of = |name| scheduler.by_name.get(name).copied();
    names.iter().filter_map(id_of).collect()
}
