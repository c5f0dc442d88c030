//! Decides what each transaction takes, and what follows from its outcome. A pure state machine.
//!
//! A transaction commits or aborts as a whole, so the planner keeps the cause of an abort out of
//! the next one.
//!
//! | cause | what waits | what follows |
//! |---|---|---|
//! | an unavailable output partition | the records that need it, and later ones with their keys | a [retry](outages) with backoff |
//! | rejected outputs | nothing | their records fail, and the accepted ones commit without [the untried ones](failed_partitions) |
//! | a timeout | what exceeds the [size limit](size) | a record that times out alone several times fails |
//! | an input topic that the coordinator does not know, or denies | its partitions | a retry after 5 s |
//! | a membership that the coordinator rejects | everything | a retry after the next heartbeat |
//!
//! For each transaction, the caller checks [`TransactionPlanner::may_begin`], calls
//! [`TransactionPlanner::begin`], passes the planner to [`Scheduler::select`] for each of the
//! returned partitions, and reports the outcome to [`TransactionPlanner::end`], also if nothing was
//! selected.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *selection* has the staged records that one partition contributes to a transaction. Outputs are
//! *accepted* if brokers took them in a transaction that another record's rejection then aborted,
//! and otherwise *untried*. A partition is *trusted* if recent rejections give no reason to doubt
//! its untried outputs.

mod failed_partitions;
mod outages;
mod outcome;
mod size;
#[cfg(test)]
mod tests;
mod topic_ids;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::TopicPartition;
use producer_actor::{Member, Unavailable};

use self::failed_partitions::FailedPartitions;
use self::outages::Outages;
pub use self::outcome::{Conclusion, Ending, NextTransaction, Rejection, RejectionCause};
use self::size::SizeLimit;
pub use self::topic_ids::TopicIdCheck;
use crate::scheduler::{Scheduler, Taken};
use crate::state::Finish;

/// The longest wait for a heartbeat after the coordinator has rejected the membership.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(15);

/// What the open transaction has taken.
#[derive(Debug, Default)]
struct TransactionDraft {
    /// In this transaction, the records that have timed out alone must wait.
    is_resting: bool,
    scope: Scope,
    /// Whether the current partition may add outputs that no broker has accepted yet.
    takes_untried: bool,
    /// What is left of the size limit.
    room: u64,
    /// The partitions with staged records that have yet to take their part of `room`.
    claimants: u64,
    /// The records that the partitions have taken so far.
    records: usize,
    /// Why records that could have committed were left out.
    cutoff: Option<Cutoff>,
    /// The partitions with records that wait for a retry.
    held: Vec<TopicPartition>,
}

/// Which outputs a transaction may take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Scope {
    #[default]
    All,
    /// Only outputs that a broker has accepted before, and the outputs of trusted partitions.
    /// Otherwise each further rejection would make the producer write the accepted outputs again.
    Accepted,
}

/// The planner's decision about one staged record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Choice {
    Take,
    /// The record is left for the next transaction, with the later records of its key.
    Skip,
    /// Like `Skip`, but the record waits for a retry, so no commit is about to free its memory.
    Hold,
    /// The partition has used up its share of the size limit.
    Stop,
}

/// Why a partition has taken fewer records than it could commit. If partitions have different
/// reasons, the later variant counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cutoff {
    /// A resumed partition commits its first record alone, which shows nothing about the size
    /// limit.
    FirstRecord,
    SizeLimit,
}

/// Decides what each transaction takes, from what the earlier transactions have shown.
#[derive(Debug)]
#[non_exhaustive]
pub struct TransactionPlanner {
    draft: TransactionDraft,
    /// The records whose outputs were accepted before the latest rejection's abort, and that have
    /// yet to commit.
    accepted: usize,
    failed_partitions: FailedPartitions,
    size: SizeLimit,
    outages: Outages,
    /// The partitions that the size limit has left out entirely. They go first in the next
    /// transaction, in this order.
    starved: VecDeque<TopicPartition>,
    /// The input partitions whose topic the coordinator has rejected, and until when they are left
    /// out.
    omitted_until: BTreeMap<TopicPartition, Instant>,
    /// A record that has timed out alone waits until this time, so that the other records get half
    /// of the time if they need it.
    rest_until: Instant,
    /// The latest transaction has delayed all partitions for a whole timeout, so the next should be
    /// quick.
    has_timed_out: bool,
    /// The group membership with which the latest transaction began.
    member: Option<Member>,
    /// When the coordinator rejected `member`.
    fenced_at: Option<Instant>,
    /// The consecutive aborts whose cause the next transaction cannot omit.
    failures: u32,
    jitter: Jitter,
}

impl TransactionPlanner {
    /// A planner without restrictions.
    pub fn new(now: Instant, jitter: Jitter) -> Self {
        Self {
            draft: TransactionDraft::default(),
            accepted: 0,
            failed_partitions: FailedPartitions::default(),
            size: SizeLimit::new(),
            outages: Outages::default(),
            starved: VecDeque::new(),
            omitted_until: BTreeMap::new(),
            rest_until: now,
            has_timed_out: false,
            member: None,
            fenced_at: None,
            failures: 0,
            jitter,
        }
    }

    /// Whether the coordinator has rejected the latest membership, so that
    /// [`may_begin`](Self::may_begin) needs the heartbeats.
    pub const fn is_fenced(&self) -> bool {
        self.fenced_at.is_some()
    }

    /// Whether a transaction of `member` can commit. A member that was removed from its group
    /// learns that only from its next heartbeat, and would write the same outputs again and again
    /// until then. `confirmed_at` is the time of the last successful heartbeat.
    pub fn may_begin(
        &mut self,
        member: &Member,
        confirmed_at: Option<Instant>,
        now: Instant,
    ) -> bool {
        let is_stale = |at: Instant| {
            // The producer rejects a member without a generation before it writes anything.
            member.generation >= 0
                && self.member.as_ref() == Some(member)
                && confirmed_at.is_none_or(|confirmed| confirmed <= at)
                && now < at + HEARTBEAT_WAIT
        };
        if self.fenced_at.is_some_and(is_stale) {
            return false;
        }
        self.member = Some(member.clone());
        self.fenced_at = None;
        true
    }

    /// Begins a transaction. Returns which of the [uncommitted](Scheduler::take_uncommitted)
    /// `partitions` it may include, in the order of their selection.
    pub fn begin<T>(
        &mut self,
        scheduler: &mut Scheduler<T>,
        mut partitions: Vec<TopicPartition>,
        now: Instant,
    ) -> Vec<TopicPartition> {
        scheduler.begin_transaction();
        self.outages.begin(now);
        self.failed_partitions.advance_to(now);
        self.omitted_until.retain(|_, until| *until > now);
        partitions.retain(|partition| !self.omitted_until.contains_key(partition));
        // The scheduler must offer these partitions again, even if they do not change.
        for partition in self.omitted_until.keys() {
            scheduler.commit_again(partition);
        }
        let scope = match self.accepted {
            0 => Scope::All,
            _ => Scope::Accepted,
        };
        self.draft = TransactionDraft {
            is_resting: now < self.rest_until,
            scope,
            room: self.size.bytes(),
            ..TransactionDraft::default()
        };
        let starved: BTreeMap<_, _> = self.starved.drain(..).zip(0_usize..).collect();
        // A partition with few staged bytes goes before one with many, which can then use the room
        // that is left over. The outputs are written in this order too.
        partitions.sort_by_cached_key(|partition| {
            let claim = scheduler.claim(partition);
            if claim > 0 {
                self.draft.claimants += 1;
            }
            let starved_place = starved.get(partition).copied().unwrap_or(usize::MAX);
            (starved_place, claim)
        });
        // The timeout has just delayed all partitions, so this transaction is kept small.
        if std::mem::take(&mut self.has_timed_out) && self.draft.claimants > 1 {
            self.draft.room /= 4;
        }
        partitions
    }

    /// Begins the selection from the next partition with staged records, and returns its *share*,
    /// the most bytes that it may take. That is an equal part of what is left of the size limit.
    pub(crate) fn next_share(&mut self, partition: usize) -> u64 {
        self.draft.takes_untried =
            self.draft.scope == Scope::All || self.failed_partitions.trust(partition);
        let claimants = self.draft.claimants.max(1);
        self.draft.claimants = claimants - 1;
        self.draft.room / claimants
    }

    /// Decides about a record of a partition that has `taken` bytes of its `share`.
    pub(crate) fn choose(&mut self, record: &Taken, taken: u64, share: u64) -> Choice {
        let draft = &self.draft;
        let outputs = &record.outputs;
        if self.outages.hold(&outputs.messages) || (outputs.timeouts > 0 && draft.is_resting) {
            return Choice::Hold;
        }
        // A broker may reject a handler's untried outputs, which would abort the accepted ones
        // again.
        let is_risky = !outputs.is_accepted
            && outputs.how == Finish::Succeeded
            && outputs.messages.count() > 0;
        if is_risky && !draft.takes_untried {
            return Choice::Skip;
        }
        // A partition's first record may exceed its share, and the transaction's first record the
        // whole limit. A large record could otherwise never commit.
        let fits = match taken {
            0 => draft.records == 0 || record.weight() <= draft.room,
            _ => taken.saturating_add(record.weight()) <= share,
        };
        if fits { Choice::Take } else { Choice::Stop }
    }

    /// Notes what a partition has taken. `is_held` says that a record waits for a retry.
    pub(crate) fn selected(
        &mut self,
        partition: &TopicPartition,
        records: &[Taken],
        cutoff: Option<Cutoff>,
        is_held: bool,
    ) {
        let draft = &mut self.draft;
        draft.records += records.len();
        draft.cutoff = draft.cutoff.max(cutoff);
        if is_held {
            draft.held.push(partition.clone());
        }
        for record in records {
            draft.room = draft.room.saturating_sub(record.weight());
        }
        if cutoff.is_some() && records.is_empty() {
            self.starved.push_back(partition.clone());
        }
        self.outages
            .include(records.iter().map(|record| &record.outputs.messages));
    }

    /// The output partitions that earlier transactions have found unavailable. The producer writes
    /// to them first.
    pub fn suspects(&self) -> Vec<Unavailable> {
        self.outages.all().cloned().collect()
    }

    /// An unavailable partition for which records wait.
    pub fn unavailable(&self) -> Option<&Unavailable> {
        self.outages.needed()
    }

    /// The input partitions whose records the latest transaction has left for a retry.
    pub fn held(&self) -> &[TopicPartition] {
        &self.draft.held
    }

    /// Whether the next transaction must wait for its backoff, however much is staged.
    pub const fn is_backing_off(&self) -> bool {
        self.failures > 0
    }

    /// Whether records wait because a transaction has failed.
    pub fn is_failing(&self) -> bool {
        self.is_backing_off() || self.unavailable().is_some()
    }
}
