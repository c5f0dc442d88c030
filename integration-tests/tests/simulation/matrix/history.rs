//! What a run has shown from outside. The checkers read nothing else.
//!
//! Times are on the paused clock, from the start of the run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, SystemTime};

use consumer_app::TopicPartition;
use consumer_app::health::Snapshot;
use consumer_app::processor::{ControlError, ProcessorError};
use test_broker::ApiKey;

use super::axes::{Order, Scenario};
use super::world::REQUEST_TIMEOUT;

pub(super) const MAIN: &str = "in-main";
pub(super) const SIDE: &str = "in-side";
pub(super) const EXTRA: &str = "in-extra";
pub(super) const LATE: &str = "in-late";

/// An input partition, named by its part in the scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Input {
    /// Its records meet the trouble of handlers, outputs and dead letters.
    Troubled,
    /// The bystander in the same topic.
    Neighbour,
    Quiet,
    /// The bystander in another topic.
    Side,
    /// Its whole topic can be missing, denied or recreated.
    Extra,
    /// Only members that have resubscribed read it.
    Late,
}

impl Input {
    pub(super) const ALL: [Self; 6] = [
        Self::Troubled,
        Self::Neighbour,
        Self::Quiet,
        Self::Side,
        Self::Extra,
        Self::Late,
    ];
    pub(super) const BYSTANDERS: [Self; 2] = [Self::Neighbour, Self::Side];

    pub(super) const fn topic(self) -> &'static str {
        match self {
            Self::Troubled | Self::Neighbour | Self::Quiet => MAIN,
            Self::Side => SIDE,
            Self::Extra => EXTRA,
            Self::Late => LATE,
        }
    }

    pub(super) const fn partition(self) -> i32 {
        match self {
            Self::Neighbour => 1,
            // The assignors move the last partition first, so a new member takes the trouble over.
            Self::Troubled => 2,
            Self::Quiet | Self::Side | Self::Extra | Self::Late => 0,
        }
    }

    pub(super) fn named(topic: &str, partition: i32) -> Option<Self> {
        (Self::ALL.into_iter())
            .find(|input| input.partition() == partition && input.topic() == topic)
    }
}

pub(super) type RecordId = usize;
pub(super) type ProcessId = usize;

/// A produced record, and all that has happened to it.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) id: RecordId,
    pub(super) input: Input,
    pub(super) offset: i64,
    pub(super) key: Option<u32>,
    /// The size of its value.
    pub(super) bytes: usize,
    pub(super) written: Duration,
    pub(super) begins_batch: bool,
    /// How long the handler needs for it without trouble.
    pub(super) call_time: Duration,
    /// When its first successful call returned.
    pub(super) handled: Option<Duration>,
    /// When it was written, or its transaction committed. `None` in an open or aborted transaction.
    pub(super) committed: Option<Duration>,
    /// When retention or an operator removed it.
    pub(super) deleted: Option<Duration>,
    /// The number of outputs that a transform returns for it.
    pub(super) outputs: usize,
    /// Its own fault makes it fail, so the last resort may apply.
    pub(super) is_bad: bool,
    pub(super) calls: u32,
    /// The calls that have failed in a way that can use an attempt.
    pub(super) failures: u32,
    /// What the store or a `read_committed` reader has received for it.
    pub(super) effects: Vec<Effect>,
    /// When a letter was stored for it.
    pub(super) letters: Vec<Duration>,
    /// The retry route has received its letter.
    pub(super) is_retried: bool,
    pub(super) finish: Option<(Duration, Finish)>,
    /// When the group's progress was first seen after it although it was unfinished.
    pub(super) passed: Option<(Duration, Passing)>,
}

impl Record {
    pub(super) fn is_finished_by(&self, time: Duration) -> bool {
        self.finish.is_some_and(|(at, _)| at <= time)
    }

    /// Whether it was in the log, for `read_committed` readers too, and unfinished.
    pub(super) fn is_open_at(&self, time: Duration) -> bool {
        self.committed.is_some_and(|at| at <= time)
            && self.deleted.is_none_or(|at| at > time)
            && !self.is_finished_by(time)
    }
}

impl std::fmt::Display for Record {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}-{} at {}",
            self.input.topic(),
            self.input.partition(),
            self.offset
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finish {
    Handled,
    /// By the last resort.
    GivenUp,
    ByOperator,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Passing {
    Commit,
    /// The broker has dropped it from a share group.
    DeliveryLimit,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Effect {
    /// Its position among all effects of its partition.
    pub(super) sequence: usize,
    /// The call that caused it.
    pub(super) call: usize,
}

/// A call of the application's handler.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) process: ProcessId,
    pub(super) records: Vec<RecordId>,
    pub(super) started: Duration,
    /// When it returned or was cancelled.
    pub(super) ended: Option<Duration>,
    /// It was held for longer than a drain waits.
    pub(super) is_long: bool,
    /// The records for which it has returned an error.
    pub(super) failed: Vec<RecordId>,
    /// The record that it has delayed with `RetryAfter`, and until when.
    pub(super) delayed: Option<(RecordId, Duration)>,
}

/// One start of the application.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) started: Duration,
    pub(super) has_resubscribed: bool,
    pub(super) signalled: Option<Duration>,
    pub(super) frozen: Option<Range<Duration>>,
    pub(super) expelled: Option<Duration>,
    pub(super) actor_restarts: Vec<Duration>,
    /// When its actor first received each record. If a restart drops that attempt, it has no call.
    pub(super) received: BTreeMap<RecordId, Duration>,
    pub(super) end: Option<(Duration, End)>,
    /// The partitions that a loop's listener has reported, each with its next offset once that is
    /// known.
    pub(super) owned: BTreeMap<TopicPartition, Option<i64>>,
}

impl Process {
    /// When it crashed, froze or was removed from the group.
    pub(super) fn cut_off(&self) -> Option<Duration> {
        match self.end {
            Some((at, End::Crashed)) => Some(at),
            _ => self
                .frozen
                .as_ref()
                .map(|frozen| frozen.start)
                .or(self.expelled),
        }
    }

    pub(super) fn reads(&self, input: Input) -> bool {
        input != Input::Late || self.has_resubscribed
    }

    pub(super) fn is_working_at(&self, time: Duration) -> bool {
        self.started <= time
            && self.signalled.is_none_or(|at| at > time)
            && self.end.as_ref().is_none_or(|(at, _)| *at > time)
            && !self
                .frozen
                .as_ref()
                .is_some_and(|frozen| frozen.contains(&time))
    }
}

#[derive(Debug)]
pub(super) enum End {
    Ok,
    /// A job reports that a signal has stopped it.
    Interrupted,
    Failed(ProcessorError),
    Crashed,
}

/// The cluster and the members at one moment. There is one for each second.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) at: Duration,
    pub(super) is_group_stable: bool,
    /// By [`Input`].
    pub(super) partitions: Vec<PartitionSample>,
    pub(super) views: Vec<View>,
}

impl Sample {
    pub(super) fn of(&self, input: Input) -> &PartitionSample {
        &self.partitions[input as usize]
    }

    pub(super) fn view(&self, process: ProcessId) -> Option<&View> {
        self.views.iter().find(|view| view.process == process)
    }
}

#[derive(Debug)]
pub(super) struct PartitionSample {
    /// `None` while the topic does not exist.
    pub(super) end: Option<i64>,
    pub(super) has_leader: bool,
    pub(super) committed: Option<i64>,
    /// An open transaction hides the outputs or letters that were committed after it began.
    pub(super) has_hidden_results: bool,
    /// A share group has an unfinished record whose current or next delivery is its last.
    pub(super) has_last_delivery: bool,
    /// The offsets that a share group's broker has locked for a frozen process.
    pub(super) frozen_locks: Vec<i64>,
    /// The working process to which the broker has assigned it; the first of them in a share group.
    pub(super) owner: Option<ProcessId>,
}

/// What a working process reports about itself.
#[derive(Debug)]
pub(super) struct View {
    pub(super) process: ProcessId,
    pub(super) snapshot: Snapshot,
}

impl View {
    pub(super) fn of(&self, input: Input) -> Option<&consumer_app::health::PartitionSnapshot> {
        (self.snapshot.partitions.iter())
            .find(|found| found.partition == input.partition() && found.topic == input.topic())
    }
}

/// The course of the trouble on one axis.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Trouble {
    pub(super) began: Option<Duration>,
    /// When the product first met it.
    pub(super) struck: Option<Duration>,
    pub(super) ended: Option<Duration>,
}

impl Trouble {
    pub(super) const fn is_active(&self) -> bool {
        self.began.is_some() && self.ended.is_none()
    }

    pub(super) fn is_active_at(&self, time: Duration) -> bool {
        self.began.is_some_and(|at| at <= time) && self.ended.is_none_or(|at| time <= at)
    }

    pub(super) fn strike(&mut self, now: Duration) {
        if self.is_active() {
            self.struck.get_or_insert(now);
        }
    }
}

#[derive(Debug)]
pub(super) struct Pause {
    /// The topic of the paused route, or `None` for the processor.
    pub(super) topic: Option<&'static str>,
    pub(super) during: Range<Duration>,
    /// The processes that have refused it, because an error was stopping them.
    pub(super) refused_by: Vec<usize>,
}

/// An operator's `skip` or `dead_letter`.
#[derive(Debug)]
pub(super) struct Dismissal {
    pub(super) record: RecordId,
    /// `None` if the call did not return.
    pub(super) result: Option<Result<(), ControlError>>,
}

/// Records that were written at once, to measure a rate. A range is empty if the run has no such
/// backlog.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    /// The scenario's load, in a twin.
    pub(super) load: Range<RecordId>,
    /// That of a bystander, during the trouble.
    pub(super) bystander: Range<RecordId>,
    /// The burst after the trouble.
    pub(super) burst: Range<RecordId>,
}

/// The broker's counters at the end.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) produced_bytes: u64,
    pub(super) fetched_bytes: u64,
    /// The entries of the troubled output partition, including aborted records and markers.
    pub(super) output_entries: u64,
    pub(super) transactions: u64,
    pub(super) transactional_ids: usize,
    pub(super) open_transactions: usize,
}

#[derive(Debug)]
pub(super) struct History {
    pub(super) scenario: Scenario,
    pub(super) records: Vec<Record>,
    /// How many of the first records precede a start at the end. Like aborted ones, they must not
    /// be delivered.
    pub(super) earlier_records: usize,
    pub(super) calls: Vec<Call>,
    pub(super) processes: Vec<Process>,
    pub(super) samples: Vec<Sample>,
    pub(super) handler_trouble: Trouble,
    pub(super) topic_trouble: Trouble,
    pub(super) broker_trouble: Trouble,
    pub(super) member_trouble: Trouble,
    /// The partitions of the member that has crashed within a transaction.
    pub(super) in_open_transaction: Vec<Input>,
    pub(super) pauses: Vec<Pause>,
    pub(super) dismissals: Vec<Dismissal>,
    /// The times at which all members of a job had returned `Ok`, each with the start of that job.
    pub(super) jobs: Vec<Range<Duration>>,
    /// When the burst that measures the recovery was written.
    pub(super) burst: Option<Duration>,
    pub(super) backlogs: Backlogs,
    /// The run without the trouble. A job has none, because it would not read the backlogs.
    pub(super) twin: Option<Box<Self>>,
    /// For each request that a broker has failed or lost, the time within which that happened.
    /// Each has its type, unless it was lost with a whole connection or broker.
    pub(super) lost_requests: Vec<(Range<Duration>, Option<ApiKey>)>,
    /// The input whose producers have yet to follow the members to the mirror.
    pub(super) without_producers: Option<Input>,
    /// How far the clock of the product's lag is ahead of the records' timestamps.
    pub(super) clock_offset: Duration,
    /// When the traffic had stopped, and the members had been given time to finish and commit.
    pub(super) settled: Duration,
    pub(super) totals: Totals,
    /// What the application has received although its settings or its assignment rule it out.
    pub(super) wrong_deliveries: Vec<String>,
    /// The actions of the run, for a person to read.
    pub(super) notes: Vec<(Duration, String)>,
}

impl History {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            records: Vec::new(),
            earlier_records: 0,
            calls: Vec::new(),
            processes: Vec::new(),
            samples: Vec::new(),
            handler_trouble: Trouble::default(),
            topic_trouble: Trouble::default(),
            broker_trouble: Trouble::default(),
            member_trouble: Trouble::default(),
            in_open_transaction: Vec::new(),
            pauses: Vec::new(),
            dismissals: Vec::new(),
            jobs: Vec::new(),
            burst: None,
            backlogs: Backlogs::default(),
            twin: None,
            lost_requests: Vec::new(),
            without_producers: None,
            clock_offset: SystemTime::UNIX_EPOCH.elapsed().unwrap(),
            settled: Duration::ZERO,
            totals: Totals::default(),
            wrong_deliveries: Vec::new(),
            notes: Vec::new(),
        }
    }

    pub(super) fn records_of(&self, input: Input) -> impl Iterator<Item = &Record> + Clone {
        self.records
            .iter()
            .filter(move |record| record.input == input)
    }

    /// The time from the writing of a backlog until the handler has returned for all of it, or
    /// until the run's end.
    pub(super) fn time_for(&self, backlog: &Range<RecordId>) -> Option<Range<Duration>> {
        let records = self.records[backlog.clone()]
            .iter()
            .filter(|record| record.committed.is_some());
        let end = records
            .map(|record| {
                record
                    .handled
                    .or(record.passed.map(|(at, _)| at))
                    .unwrap_or(self.settled)
            })
            .max()?;
        Some(self.records[backlog.start].written..end)
    }

    /// Whether the API must handle `later` after `earlier`.
    pub(super) fn is_ordered(&self, earlier: &Record, later: &Record) -> bool {
        earlier.offset < later.offset
            && self
                .lane(earlier)
                .is_some_and(|lane| self.lane(later) == Some(lane))
    }

    /// What the records that are ordered with this one have in common.
    pub(super) fn lane(&self, record: &Record) -> Option<(Input, Option<u32>)> {
        let api = self.scenario.api;
        let key = match self.scenario.order {
            _ if api.is_share() => return None,
            _ if !api.is_processor() => None,
            Order::Unordered => return None,
            Order::Partition => None,
            Order::Key => record.key,
            Order::NonNullKey => Some(record.key?),
        };
        Some((record.input, key))
    }

    pub(super) fn requests_lost_in(&self, during: Range<Duration>) -> usize {
        self.lost_in(during).count()
    }

    /// Whether a lost request can have carried a commit, a write or the membership, or can have
    /// been ahead of one.
    pub(super) fn has_lost_progress_in(&self, during: Range<Duration>) -> bool {
        use ApiKey::{Fetch, ListOffsets, OffsetForLeaderEpoch};
        self.lost_in(during)
            .any(|api| !matches!(api, Some(Fetch | ListOffsets | OffsetForLeaderEpoch)))
    }

    /// Whether an OffsetCommit that the broker has delayed beyond its timeout can arrive at this
    /// time. Several delays can add up.
    pub(super) fn has_late_commit_at(&self, at: Duration) -> bool {
        let sent = at.saturating_sub(4 * REQUEST_TIMEOUT)..at.saturating_sub(REQUEST_TIMEOUT);
        self.lost_in(sent)
            .any(|api| api == Some(ApiKey::OffsetCommit))
    }

    fn lost_in(&self, during: Range<Duration>) -> impl Iterator<Item = Option<ApiKey>> {
        self.lost_requests
            .iter()
            .filter(move |(lost, _)| lost.start <= during.end && during.start <= lost.end)
            .map(|(_, api)| *api)
    }

    pub(super) fn has_last_delivery(&self, input: Input, window: Range<Duration>) -> bool {
        let mut samples = self.samples_in(window).iter();
        samples.any(|sample| sample.of(input).has_last_delivery)
    }

    pub(super) fn finished_in(&self, during: Range<Duration>) -> impl Iterator<Item = Finish> {
        let ends = self.records.iter().filter_map(|record| record.finish);
        ends.filter_map(move |(at, how)| during.contains(&at).then_some(how))
    }

    pub(super) fn samples_in(&self, during: Range<Duration>) -> &[Sample] {
        let after = |time| self.samples.partition_point(|sample| sample.at < time);
        &self.samples[after(during.start)..after(during.end).max(after(during.start))]
    }

    /// The process that has owned the partition at all of these samples.
    pub(super) fn steady_owner(&self, input: Input, during: Range<Duration>) -> Option<ProcessId> {
        let samples = self.samples_in(during);
        let owner = samples.first()?.of(input).owner?;
        (samples
            .iter()
            .all(|sample| sample.of(input).owner == Some(owner)))
        .then_some(owner)
    }

    pub(super) fn is_paused(&self, input: Input, during: &Range<Duration>) -> bool {
        self.pauses.iter().any(|pause| {
            pause.topic.is_none_or(|topic| topic == input.topic())
                && pause.during.start < during.end
                && during.start < pause.during.end
        })
    }

    /// Whether the group reads this partition by the end of the run.
    pub(super) fn is_subscribed(&self, input: Input) -> bool {
        self.processes.last().is_some_and(|last| last.reads(input))
    }

    pub(super) const fn troubles(&self) -> [Trouble; 4] {
        [
            self.handler_trouble,
            self.topic_trouble,
            self.broker_trouble,
            self.member_trouble,
        ]
    }
}
