//! A model of the application and its reader. It polls, takes leases and delivers records one by one, and checks each record
//! against the one that must come next (I6).
//!
//! The model follows the reader of `consumer-app`. It reads the change word, a counter that the buffer raises on every seek,
//! pause or reassignment, at the start of a poll and after every response. It waits for its outstanding takes before it acts on a
//! change, and those takes outlive a cancelled poll.

use std::collections::VecDeque;

use buffer_actor::{Completed, FetchEpoch, Item, PartitionId};

use crate::broker::PARTITIONS;
use crate::data::Data;

/// The shared table's entry for an assigned partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) id: PartitionId,
    /// Records of an older epoch are stale.
    pub(crate) data_epoch: FetchEpoch,
    /// The data epoch of the last seek or reset that moved the fetch position.
    pub(crate) fetched_since: FetchEpoch,
    /// The next offset that the application must receive, or `None` while the position is looked up.
    pub(crate) next_offset: Option<i64>,
    pub(crate) paused: bool,
}

/// The state that the buffer shares with the reader: the partition entries and the change word.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Table {
    pub(crate) entries: [Option<Entry>; PARTITIONS],
    /// The id of each partition's previous assignment.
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

/// A poll that has not returned.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Poll {
    /// The table's entries when the poll began.
    began: [Option<Entry>; PARTITIONS],
    retired: [Option<PartitionId>; PARTITIONS],
    /// The partitions that were resumed since the poll began.
    pub(crate) resumed: [bool; PARTITIONS],
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Begin,
    /// The change word has moved to this value. The poll first waits for its outstanding takes.
    SettleTakes(u64),
    /// The poll has dropped stale records, and returned paused ones in a take that does not wait.
    ChangeApplied,
    /// The poll has nothing to deliver and waits for the next response.
    Wait,
}

/// A take that was sent and whose response the reader has not processed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Awaited {
    take: u64,
    /// Whether the buffer may hold the take until records arrive.
    waits: bool,
    response: Option<Vec<Item<Data>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Reader {
    pub(crate) poll: Option<Poll>,
    /// The outstanding takes, oldest first. A cancelled poll leaves them here.
    awaited: VecDeque<Awaited>,
    lease: VecDeque<Completed<Data>>,
    /// The last value of the change word that the reader acted on.
    seen: u64,
    takes: u64,
    /// The number of responses received so far.
    received: u64,
    /// Records that the application keeps beyond their lease.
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
    /// Creates a reader whose take ids start after `takes`.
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

    /// Stores the buffer's response to a take. Returns whether that take was outstanding.
    pub(crate) fn store_response(&mut self, take: u64, items: Vec<Item<Data>>) -> bool {
        let awaited = self
            .awaited
            .iter_mut()
            .find(|awaited| awaited.take == take && awaited.response.is_none());
        awaited
            .map(|awaited| awaited.response = Some(items))
            .is_some()
    }

    /// Whether a waiting poll has a response to continue with.
    pub(crate) fn can_continue(&self) -> bool {
        let has_response = |awaited: &Awaited| awaited.response.is_some();
        self.poll.is_some() && self.awaited.front().is_some_and(has_response)
    }

    /// Whether the poll waits for the buffer to have records.
    pub(crate) fn is_waiting(&self) -> bool {
        let waits = |awaited: &Awaited| awaited.waits && awaited.response.is_none();
        self.poll.is_some() && self.awaited.iter().any(waits)
    }

    /// Runs the poll as far as possible. Returns the number of records that it delivered, or `None` if it waits.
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

    /// Moves the oldest outstanding take's response into the lease. Returns false if it has not arrived.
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

    /// Drops the stale records of the lease, and removes and returns the paused ones.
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

    /// Ends the poll with the records that can be delivered, and returns their number. Returns `None` if there are none.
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

    /// Returns the leased fetch of a partition, which a seek may reuse.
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

/// Checks that the next record may be delivered now, and advances the expected offset.
fn check(poll: &Poll, completed: &Completed<Data>, table: &mut Table) -> Result<(), String> {
    let data = &completed.data;
    let p = data.partition;
    let offset = completed.from;
    // Only a seek within the buffer carries records into a later epoch.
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
        // The partition was assigned during the poll, so only records of its previous assignment were stale.
        _ => poll.retired[p] == Some(completed.partition),
    };
    if was_stale {
        return Err(format!(
            "I6: a poll returns record {offset} of partition {p} that was stale when it began"
        ));
    }
    let Some(entry) = table.entries[p].as_mut().filter(|entry| valid(entry)) else {
        // The record became stale during this poll, so it does not move the position.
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
