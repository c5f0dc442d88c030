//! A model of the application and its reader. It polls, takes leases and delivers records one by
//! one, and checks each record against the one that must come next (I6).
//!
//! The model imitates the reader of `consumer-app`. The buffer increments a shared counter on every
//! seek, pause or reassignment. The reader checks that counter at the start of a poll and after
//! every response to a take. If it has changed, the reader first waits for the responses to all
//! takes that it has sent, including those of cancelled polls. It then discards stale records and
//! hands those of paused partitions back to the buffer.

use std::collections::VecDeque;

use buffer_actor::{Completed, FetchEpoch, Item, PartitionId};

use crate::broker::PARTITIONS;
use crate::data::Data;

/// The state of one assigned partition that the buffer shares with the reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) id: PartitionId,
    /// The partition's current data epoch. Records with an older epoch are stale and must not be
    /// delivered.
    pub(crate) data_epoch: FetchEpoch,
    /// The partition's epoch after the last seek or reset that restarted fetching. A forward seek
    /// within the fetched records increases `data_epoch` but not this field. The model uses it to
    /// check that records kept across such a seek were requested after the last restart.
    pub(crate) fetched_since: FetchEpoch,
    /// The offset of the next record that the application must receive, or `None` while the
    /// partition's starting offset is being looked up.
    pub(crate) next_offset: Option<i64>,
    pub(crate) paused: bool,
}

/// The state that the buffer shares with the reader: an entry per assigned partition, and a counter
/// (`word`) that increases with every seek, pause or reassignment.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Table {
    pub(crate) entries: [Option<Entry>; PARTITIONS],
    /// For each partition, the internal `PartitionId` that it had when it was last unassigned. Each
    /// assignment gets a new id, so records with this id are stale.
    pub(crate) retired: [Option<PartitionId>; PARTITIONS],
    pub(crate) word: u64,
}

impl Table {
    pub(crate) fn entry(&self, id: PartitionId) -> Option<&Entry> {
        self.entries.iter().flatten().find(|entry| entry.id == id)
    }

    pub(crate) fn entry_mut(&mut self, id: PartitionId) -> Option<&mut Entry> {
        self.entries
            .iter_mut()
            .flatten()
            .find(|entry| entry.id == id)
    }

    fn is_valid(&self, completed: &Completed<Data>) -> bool {
        self.entry(completed.partition)
            .is_some_and(|entry| completed.epoch >= entry.data_epoch)
    }
}

/// The state of the application's `poll` call that is in progress.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Poll {
    /// Each partition's id, data epoch and pause flag as they were when the poll began. The model
    /// uses them to check that the poll returns no record that was already stale or paused then.
    began: [Option<Entry>; PARTITIONS],
    retired: [Option<PartitionId>; PARTITIONS],
    /// The partitions that were resumed since the poll began.
    pub(crate) resumed: [bool; PARTITIONS],
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Begin,
    /// The poll has noticed a seek, pause or reassignment, and waits for the buffer's responses to
    /// all earlier takes before it removes the affected records. The value is the buffer's count of
    /// such changes when the poll noticed it.
    SettleTakes(u64),
    /// After a seek, pause or reassignment, the poll has discarded its stale records and sent a
    /// take that hands the records of paused partitions back to the buffer. It now waits for the
    /// response to that take, which the buffer sends without waiting for new records.
    ChangeApplied,
    /// The poll has nothing to deliver, and waits for the buffer to respond to a take.
    Wait,
}

/// A take that the reader has sent to the buffer, and whose result it has not processed yet.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Awaited {
    take: u64,
    /// Whether the buffer may delay its response to this take until it has records, instead of
    /// responding at once.
    waits: bool,
    response: Option<Vec<Item<Data>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Reader {
    pub(crate) poll: Option<Poll>,
    /// The takes whose response the reader has not processed yet, oldest first. Cancelling a poll
    /// does not remove them, so the next poll processes their responses.
    awaited: VecDeque<Awaited>,
    lease: VecDeque<Completed<Data>>,
    /// The buffer counts seeks, pauses and reassignments in a shared counter. This is the value up
    /// to which the reader has handled them; a different value means that some of the reader's
    /// records may be stale or paused.
    seen: u64,
    takes: u64,
    /// The number of takes whose result the reader has processed so far.
    received: u64,
    /// The records that the application still holds after they were delivered. They keep their
    /// response's memory in use.
    pub(crate) kept: Vec<Data>,
}

/// The reader's request for records.
pub(crate) struct Take {
    pub(crate) id: u64,
    pub(crate) received: u64,
    pub(crate) holding: Vec<PartitionId>,
    pub(crate) returned: Vec<Completed<Data>>,
    pub(crate) waits: bool,
}

impl Reader {
    /// Creates a reader with no records. Its requests to the buffer (takes) are numbered from
    /// `takes + 1`.
    pub(crate) const fn new(takes: u64) -> Self {
        Self {
            poll: None,
            awaited: VecDeque::new(),
            lease: VecDeque::new(),
            seen: 0,
            takes,
            received: 0,
            kept: Vec::new(),
        }
    }

    pub(crate) const fn begin(&mut self, table: &Table) {
        self.poll = Some(Poll {
            began: table.entries,
            retired: table.retired,
            resumed: [false; PARTITIONS],
            stage: Stage::Begin,
        });
    }

    /// Stores the buffer's response to the take with this id, for the poll to process. Returns
    /// false if the reader was not waiting for a response to that take.
    pub(crate) fn store_response(&mut self, take: u64, items: Vec<Item<Data>>) -> bool {
        let awaited = self
            .awaited
            .iter_mut()
            .find(|awaited| awaited.take == take && awaited.response.is_none());
        awaited
            .map(|awaited| awaited.response = Some(items))
            .is_some()
    }

    /// Whether a poll is waiting and the buffer has responded to the reader's oldest outstanding
    /// take.
    pub(crate) fn can_continue(&self) -> bool {
        let has_response = |awaited: &Awaited| awaited.response.is_some();
        self.poll.is_some() && self.awaited.front().is_some_and(has_response)
    }

    /// Whether a poll is in progress and is blocked on a take that the buffer holds until it has
    /// records.
    pub(crate) fn is_waiting(&self) -> bool {
        let waits = |awaited: &Awaited| awaited.waits && awaited.response.is_none();
        self.poll.is_some() && self.awaited.iter().any(waits)
    }

    /// Continues the poll in progress until it delivers records or must wait for the buffer.
    /// Returns the number of records delivered, or `None` if it must wait.
    pub(crate) fn run(
        &mut self,
        table: &mut Table,
        max_records: u32,
        keeps: bool,
        takes: &mut Vec<Take>,
    ) -> Result<Option<u32>, String> {
        while let Some(poll) = &self.poll {
            match poll.stage {
                Stage::Begin => {
                    while self.receive() {}
                    if table.word == self.seen {
                        if let Some(count) = self.deliver(table, max_records, keeps)? {
                            return Ok(Some(count));
                        }
                        self.wait(takes);
                    } else {
                        self.stage(Stage::SettleTakes(table.word));
                        if self.awaited.back().is_some_and(|awaited| awaited.waits) {
                            self.send_take(Vec::new(), false, takes);
                        }
                    }
                }
                Stage::SettleTakes(word) => {
                    while self.receive() {}
                    if !self.awaited.is_empty() {
                        break;
                    }
                    let returned = self.prune_lease(table);
                    self.seen = word;
                    self.send_take(returned, false, takes);
                    self.stage(Stage::ChangeApplied);
                }
                Stage::ChangeApplied => {
                    while self.receive() {}
                    if !self.awaited.is_empty() {
                        break;
                    }
                    if let Some(count) = self.deliver(table, max_records, keeps)? {
                        return Ok(Some(count));
                    }
                    self.wait(takes);
                }
                Stage::Wait => {
                    if !self.receive() {
                        break;
                    }
                    self.stage(Stage::Begin);
                }
            }
        }
        Ok(None)
    }

    const fn stage(&mut self, stage: Stage) {
        if let Some(poll) = &mut self.poll {
            poll.stage = stage;
        }
    }

    /// Adds the records that the buffer returned for the oldest outstanding take to the reader's
    /// lease. Returns false if the buffer has not responded to that take yet.
    fn receive(&mut self) -> bool {
        let Some(items) = self
            .awaited
            .front_mut()
            .and_then(|awaited| awaited.response.take())
        else {
            return false;
        };
        self.awaited.pop_front();
        self.received += 1;
        for item in items.into_iter().rev() {
            if let Item::Data(completed) = item {
                self.lease.push_front(completed);
            }
        }
        true
    }

    /// Discards the leased records that a seek or revocation has made stale. Also removes the
    /// leased records of paused partitions, and returns those so that the caller can hand them back
    /// to the buffer.
    fn prune_lease(&mut self, table: &Table) -> Vec<Completed<Data>> {
        let mut returned = Vec::new();
        for completed in std::mem::take(&mut self.lease) {
            match table.entry(completed.partition) {
                Some(entry) if table.is_valid(&completed) => {
                    if entry.paused {
                        returned.push(completed);
                    } else {
                        self.lease.push_back(completed);
                    }
                }
                _ => drop(completed),
            }
        }
        returned
    }

    fn wait(&mut self, takes: &mut Vec<Take>) {
        if self.awaited.is_empty() {
            self.send_take(Vec::new(), true, takes);
        }
        self.stage(Stage::Wait);
    }

    fn send_take(&mut self, returned: Vec<Completed<Data>>, waits: bool, takes: &mut Vec<Take>) {
        self.takes += 1;
        self.awaited.push_back(Awaited {
            take: self.takes,
            waits,
            response: None,
        });
        takes.push(Take {
            id: self.takes,
            received: self.received,
            holding: self.lease.iter().map(|part| part.partition).collect(),
            returned,
            waits,
        });
    }

    /// Delivers up to `max_records` leased records to the application, which ends the poll, and
    /// returns their number. If the reader has no records, it returns `None` and the poll stays in
    /// progress.
    fn deliver(
        &mut self,
        table: &mut Table,
        max_records: u32,
        keeps: bool,
    ) -> Result<Option<u32>, String> {
        let Some(poll) = &self.poll else {
            return Ok(None);
        };
        let mut count = 0;
        while count < max_records
            && let Some(mut completed) = self.lease.pop_front()
        {
            while count < max_records && completed.from < completed.next {
                check(poll, &completed, table)?;
                completed.from += 1;
                count += 1;
            }
            if completed.from < completed.next {
                self.lease.push_back(completed);
            } else if keeps {
                self.kept.push(completed.data);
            }
        }
        if count == 0 {
            return Ok(None);
        }
        self.poll = None;
        Ok(Some(count))
    }

    /// Returns the fetched records of this partition that the reader holds on lease. The caller
    /// passes them to the buffer on a forward seek, so that a target offset among them need not be
    /// fetched again.
    pub(crate) fn lease_of(&self, partition: usize) -> Option<&Completed<Data>> {
        self.lease
            .iter()
            .find(|part| part.data.partition == partition)
    }

    /// Returns how many bytes of a partition's records the reader holds.
    pub(crate) fn bytes_of(&self, partition: usize) -> u64 {
        let unread = self
            .awaited
            .iter()
            .flat_map(|awaited| awaited.response.iter().flatten())
            .filter_map(|item| match item {
                Item::Data(completed) => Some(&completed.data),
                Item::Error(_) => None,
            });
        self.lease
            .iter()
            .map(|completed| &completed.data)
            .chain(&self.kept)
            .chain(unread)
            .filter(|data| data.partition == partition)
            .map(|data| u64::from(data.bytes))
            .sum()
    }
}

/// Checks the record that the poll is about to deliver: it must have the partition's next expected
/// offset, and must not have been stale or paused when the poll began (I3, I6). Then advances the
/// expected offset.
fn check(poll: &Poll, completed: &Completed<Data>, table: &mut Table) -> Result<(), String> {
    let data = &completed.data;
    let p = data.partition;
    let offset = completed.from;
    // Valid records normally have the epoch under which they were requested. The one exception is a
    // forward seek within the fetched records, which keeps them and relabels them with the new data
    // epoch. Any other mismatch means that a stale response was used (I3).
    let is_carried =
        |entry: &Entry| data.epoch >= entry.fetched_since && completed.epoch == entry.data_epoch;
    if completed.epoch != data.epoch
        && table.is_valid(completed)
        && !table.entries[p].as_ref().is_some_and(is_carried)
    {
        return Err(format!(
            "I3: records of partition {p} that were asked for under {:?} are used under {:?}",
            data.epoch, completed.epoch
        ));
    }
    if offset < data.first || offset < data.requested || completed.next != data.next {
        return Err(format!(
            "I3: records {}..{} of partition {p}, asked for at {}, are used as {offset}..{}",
            data.first, data.next, data.requested, completed.next
        ));
    }
    let valid =
        |entry: &Entry| entry.id == completed.partition && completed.epoch >= entry.data_epoch;
    let was_stale = match &poll.began[p] {
        Some(entry) if entry.id == completed.partition => completed.epoch < entry.data_epoch,
        // Each assignment of a partition gets a new `PartitionId`, and this record's id is not the
        // one that was assigned when the poll began. If it is the id of the assignment revoked
        // before the poll, the record was stale from the start. Otherwise the partition was
        // assigned during the poll.
        _ => poll.retired[p] == Some(completed.partition),
    };
    if was_stale {
        return Err(format!(
            "I6: a poll returns record {offset} of partition {p} that was stale when it began"
        ));
    }
    let Some(entry) = table.entries[p].as_mut().filter(|entry| valid(entry)) else {
        // A seek or revocation that happened while this poll was in progress made the record stale.
        // I6 applies only to polls that begin afterwards, so this is no violation, and the next
        // expected offset stays unchanged.
        return Ok(());
    };
    let was_paused = poll.began[p].is_some_and(|began| began.id == entry.id && began.paused);
    if was_paused && entry.paused && !poll.resumed[p] {
        return Err(format!(
            "I6: a poll returns record {offset} of partition {p}, which was paused when it began"
        ));
    }
    match entry.next_offset {
        Some(expected) if expected != offset => Err(format!(
            "I6: a poll returns record {offset} of partition {p} where {expected} is the next"
        )),
        _ => {
            entry.next_offset = Some(offset + 1);
            Ok(())
        }
    }
}
