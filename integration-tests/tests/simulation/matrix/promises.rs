//! The checkers, one for each promise, and two for the run itself. Each is a function of the
//! [`History`].

mod bounded_cost;
mod causes;
mod done;
mod explained;
mod isolation;
mod no_loss;
mod no_repeat;
mod order;
mod proof;
mod recovery;
mod settings;

use std::fmt::Display;

pub(super) use self::bounded_cost::running_bytes;
pub(super) use self::explained::STALL;
pub(super) use self::recovery::BURST_TIME;
use super::axes::{Client, Cluster, Start, Topic};
use super::history::{History, Input, Record};
use super::limits::Limit;
use super::world::SECOND;

/// A way to break a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Breach {
    CommitPassedRecord,
    OffsetExpired,
    Repeated,
    Reordered,
    JobEndedEarly,
    ReadyEarly,
    LagTooLow,
    LagRemains,
    /// The lag in seconds contradicts the timestamps.
    WrongAge,
    BystanderStarved,
    /// A bystander with a backlog has less than half of its rate in the twin.
    BystanderSlowed,
    GoodRecordGivenUp,
    /// Trouble with an output or a dead letter has stopped all work.
    StoppedForOneTopic,
    /// The twin has less than half of the rate that its settings allow.
    TwinTooSlow,
    TooMuchMemory,
    TooManyWrites,
    TooManyFetches,
    TransactionsLeft,
    /// A process has ended with an error that needs no operator.
    Ended,
    /// Records stay unfinished, or a job does not end, although there is no trouble.
    Hangs,
    SlowAfterTrouble,
    /// A key's own trouble has ended, and it waits for that of others.
    KeyNotRecovered,
    UnhealthyAfterTrouble,
    StandbyNotReady,
    StallUnexplained,
    /// The health names a trouble that does not exist.
    FalseCause,
    /// The member is healthy while it gives most records up.
    LossUnreported,
    /// The member waits for its group.
    RebalanceUnexplained,
    RemedyFailed,
    ShutdownLate,
    SettingIgnored,
    /// The scenario has not tested what it names.
    NotProven,
    Panic,
}

impl Breach {
    /// The number of the promise in `docs/limits.md`.
    pub(super) const fn promise(self) -> Option<u8> {
        Some(match self {
            Self::CommitPassedRecord | Self::OffsetExpired => 1,
            Self::Repeated => 2,
            Self::Reordered => 3,
            Self::JobEndedEarly
            | Self::ReadyEarly
            | Self::LagTooLow
            | Self::LagRemains
            | Self::WrongAge => 4,
            Self::BystanderStarved
            | Self::BystanderSlowed
            | Self::KeyNotRecovered
            | Self::GoodRecordGivenUp
            | Self::StoppedForOneTopic => 5,
            Self::TwinTooSlow
            | Self::TooMuchMemory
            | Self::TooManyWrites
            | Self::TooManyFetches
            | Self::TransactionsLeft => 6,
            Self::Ended
            | Self::Hangs
            | Self::SlowAfterTrouble
            | Self::UnhealthyAfterTrouble
            | Self::StandbyNotReady => 7,
            Self::StallUnexplained
            | Self::FalseCause
            | Self::LossUnreported
            | Self::RebalanceUnexplained
            | Self::RemedyFailed
            | Self::ShutdownLate => 8,
            Self::SettingIgnored | Self::NotProven | Self::Panic => return None,
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) breach: Breach,
    /// The exception whose condition holds.
    pub(super) limit: Option<Limit>,
    /// The first case.
    pub(super) detail: String,
}

/// At most one finding for each breach and exception.
#[derive(Default)]
pub(super) struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, breach: Breach, limit: Option<Limit>, detail: impl Display) {
        if !self
            .0
            .iter()
            .any(|found| (found.breach, found.limit) == (breach, limit))
        {
            self.0.push(Finding {
                breach,
                limit,
                detail: detail.to_string(),
            });
        }
    }
}

pub(super) fn check(history: &History) -> Vec<Finding> {
    let mut findings = Findings::default();
    for checker in [
        no_loss::check,
        no_repeat::check,
        order::check,
        done::check,
        isolation::check,
        bounded_cost::check,
        recovery::check,
        explained::check,
        causes::check,
        settings::check,
        proof::check,
    ] {
        checker(history, &mut findings);
    }
    findings.0
}

/// Whether the group has yet to finish this record. The oracle is a plain consumer, which would
/// deliver it however slow it is.
pub(super) fn is_owed(history: &History, record: &Record) -> bool {
    history.is_subscribed(record.input) && record.is_open_at(std::time::Duration::MAX)
}

/// The exception under which the group may start after this record, without having seen it.
fn may_be_passed_over(history: &History, record: &Record) -> Option<Limit> {
    let scenario = history.scenario;
    let has_new_log = record.input == Input::Extra
        && matches!(scenario.topic, Topic::InputMissing | Topic::Recreated);
    // The position is reset at an unknown time before the burst.
    let is_early = history
        .burst
        .is_none_or(|burst| record.committed < Some(burst));
    // The broker has refused the commit of the start, or the member has crashed during it. The
    // group is then still new.
    let is_start_lost = scenario.start == Start::AtEnd
        && ((scenario.topic, record.input) == (Topic::InputDenied, Input::Extra)
            || history.in_open_transaction.contains(&record.input))
        && (history.records_of(record.input))
            .all(|other| other.offset > record.offset || other.calls == 0)
        && (history.samples.iter())
            .find_map(|sample| sample.of(record.input).committed)
            .is_none_or(|first| first > record.offset)
        && (history
            .samples_in(std::time::Duration::ZERO..record.written.max(SECOND))
            .last())
        .is_some_and(|sample| sample.of(record.input).committed.is_none());
    // A topic's records count as history only if they are there when a member subscribes, and its
    // requests get through.
    let lookup = SECOND + 10 * scenario.request_time();
    let is_history = !scenario.commits_start()
        || history.processes.iter().any(|process| {
            process.started + lookup > record.written
                || history.requests_lost_in(process.started..process.started + lookup) > 0
        });
    // Without a committed start, the next owner applies `latest` again.
    let may_lose_start = !scenario.member.is_graceful()
        || scenario.broker.loses_requests()
        || scenario.client == Client::Librdkafka;
    let is_unseen = record.calls == 0 || may_lose_start && !scenario.commits_start();
    let is_handled = record.finish.is_some();
    if is_early
        && scenario.start != Start::NewGroup
        && (is_start_lost || has_new_log && is_history && (is_unseen || is_handled))
    {
        Some(Limit::ResetToLatest)
    } else {
        let commits_by_name =
            scenario.api.is_exactly_once() && scenario.cluster == Cluster::OldTransactions;
        let recreated = history.topic_trouble.ended.unwrap_or_default();
        let is_prompt = history
            .samples_in(recreated..recreated + 6 * SECOND)
            .iter()
            .any(|sample| sample.of(record.input).committed > Some(record.offset));
        (is_prompt && has_new_log && commits_by_name).then_some(Limit::RecreatedInput)
    }
}
