//! The application's work on its records, which is the same under every API, and the store that
//! receives its effects.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::processor::{
    BadRecords, BoxError, DeadLetter, DeadLetterSink, Outage, Output, Overloaded, Permanent,
    RetryAfter,
};
use consumer_app::{Field, NotDecodable, TopicPartition};
use tokio::time::sleep;

use super::axes::{Client, Controls, Handler, Load, Records, Scenario, Slots, Topic};
use super::director::TROUBLE;
use super::history::{Call, Effect, Finish, History, Input, MAIN, Record, RecordId};
use super::members::Process;
use super::traffic::id_of;
use super::world::{MAX_OUTPUT_BYTES, OUTPUTS, SECOND, TROUBLED_OUTPUTS};

/// For each partition of the outputs, a key whose CRC-32 selects it, according to zlib.
const CRC_KEYS: [&str; 6] = ["7", "2", "17", "9", "4", "0"];

const CALL_TIME: Duration = Duration::from_millis(50);
const WRITE_TIME: Duration = Duration::from_millis(900);
const SLOW_CALL_TIME: Duration = Duration::from_secs(30);
pub(super) const FAN_OUT_BYTES: usize = 8_000;

/// When the smaller of two dependencies recovers, from the start of the trouble.
pub(super) const SHORT_OUTAGE: Duration = Duration::from_secs(16);
/// The calls per second that a dependency with a quota accepts.
const QUOTA: usize = 10;

impl Scenario {
    pub(super) fn call_time(&self, is_measured: bool) -> Duration {
        match self.api {
            api if api.is_sink() => WRITE_TIME,
            api if api.is_processor() && is_measured => 6 * CALL_TIME,
            // Fast calls let a backlog pile up before a transaction.
            api if api.has_outputs() && matches!(self.load, Load::Backlog | Load::Flood) => {
                CALL_TIME / 50
            }
            // A record then takes about as long as in the other loops.
            _ if self.messages_per_call() == 1 => CALL_TIME / 25,
            _ => CALL_TIME,
        }
    }
}

/// What the dependency does with one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Ok,
    /// It succeeds after this time.
    Takes(Duration),
    Hang,
    Slow,
    Error,
    Permanent,
    Undecodable,
    Outage,
    Overloaded,
    /// It asks for a retry at this time of the run.
    RetryAfter(Duration),
}

impl Verdict {
    fn error(self, now: Duration) -> Option<BoxError> {
        match self {
            Self::Ok | Self::Takes(_) | Self::Hang | Self::Slow => None,
            Self::Error => Some("rejected".into()),
            Self::Permanent => Some(Permanent::new("malformed").into()),
            Self::Undecodable => Some(Box::new(NotDecodable {
                partition: TopicPartition::new(MAIN, 0),
                offset: 0,
                field: Field::Value,
                source: "not UTF-8".into(),
            })),
            Self::Outage => Some(Outage::new("unavailable").into()),
            Self::Overloaded => Some(Overloaded::new("too many requests").into()),
            Self::RetryAfter(at) => Some(RetryAfter::new("locked", at.saturating_sub(now)).into()),
        }
    }

    const fn is_failure(self) -> bool {
        !matches!(self, Self::Ok | Self::Takes(_) | Self::Hang | Self::Slow)
    }
}

/// The records that have been singled out. The first records that meet a trouble are chosen, so
/// that no other trouble can hide it.
#[derive(Default)]
pub(super) struct Victims {
    of_handler: Vec<RecordId>,
    of_letters: Vec<RecordId>,
}

fn is_among(victims: &mut Vec<RecordId>, most: usize, id: RecordId) -> bool {
    if victims.len() < most && !victims.contains(&id) {
        victims.push(id);
    }
    victims.contains(&id)
}

/// If the handler has a filter or a cache, whether the record needs no dependency.
pub(super) const fn is_filtered(record: &Record) -> bool {
    record.offset % 2 == 1
}

/// Under [`Handler::TwoDependencies`], whether the record needs the one that recovers first.
pub(super) fn has_short_outage(record: &Record) -> bool {
    record.input == Input::Troubled && record.key.is_some_and(|key| key % 12 == 1)
}

fn verdict(history: &mut History, victims: &mut Victims, id: RecordId, now: Duration) -> Verdict {
    let (scenario, trouble) = (history.scenario, history.handler_trouble);
    let is_over_quota = history
        .calls
        .iter()
        .rev()
        .nth(QUOTA - 1)
        .is_some_and(|call| call.started.as_secs() == now.as_secs());
    let record = &mut history.records[id];
    let is_troubled = record.input == Input::Troubled;
    record.calls += 1;
    // Trouble with the dead-letter topic brings its own bad record.
    if scenario.topic.blocks_letters()
        && is_troubled
        && (history.topic_trouble.is_active() || victims.of_letters.contains(&id))
        && !victims.of_handler.contains(&id)
        && is_among(&mut victims.of_letters, 1, id)
    {
        record.is_bad = true;
        history.topic_trouble.strike(now);
        return Verdict::Permanent;
    }
    let mut is_victim = |most| is_troubled && is_among(&mut victims.of_handler, most, id);
    let outage = if scenario.controls.has_breaker() {
        Verdict::Error
    } else if scenario.slots == Slots::Adaptive {
        Verdict::Overloaded
    } else {
        Verdict::Outage
    };
    let verdict = match scenario.handler {
        _ if !trouble.is_active() => Verdict::Ok,
        Handler::Poison if is_victim(1) => Verdict::Error,
        Handler::PoisonRun if is_victim(30) => match scenario.records {
            Records::Decodable => Verdict::Error,
            Records::Undecodable => Verdict::Undecodable,
        },
        Handler::Flaky if is_troubled && record.offset % 5 == 1 && record.failures == 0 => {
            Verdict::Error
        }
        Handler::RetryAfter if is_victim(1) => {
            let end = trouble.began.unwrap_or(now) + TROUBLE;
            Verdict::RetryAfter(end.max(now + 5 * SECOND))
        }
        Handler::SomeKeysDown if is_troubled && record.key.is_none_or(|key| key % 4 != 3) => {
            Verdict::Outage
        }
        Handler::TwoDependencies
            if has_short_outage(record)
                && trouble.began.is_some_and(|at| now >= at + SHORT_OUTAGE) =>
        {
            Verdict::Ok
        }
        Handler::TwoDependencies if is_troubled => Verdict::Outage,
        Handler::CacheHits if is_troubled && is_filtered(record) => Verdict::Takes(Duration::ZERO),
        Handler::CacheHits if is_troubled => Verdict::Takes(2 * SECOND),
        Handler::Quota if is_over_quota => Verdict::Overloaded,
        // An API with few calls stays within the quota.
        Handler::Quota => Verdict::Takes(record.call_time),
        Handler::AllDown => outage,
        Handler::Unmarked => Verdict::Error,
        Handler::Filtered | Handler::FilteredAtOnce if !is_filtered(record) => outage,
        Handler::Hang if is_victim(1) => Verdict::Hang,
        Handler::RareTimeouts if is_victim(1) || is_troubled && record.offset % 100 == 50 => {
            Verdict::Hang
        }
        Handler::FifthDown if is_troubled && record.offset % 5 == 1 => Verdict::Outage,
        Handler::PartitionHangs if is_troubled => Verdict::Hang,
        Handler::Slow if is_victim(3) => Verdict::Slow,
        _ => Verdict::Ok,
    };
    if verdict != Verdict::Ok {
        record.is_bad |= scenario.handler.is_poison() || scenario.handler == Handler::RetryAfter;
        if scenario.controls == Controls::HandlerTimeout && scenario.handler.has_long_calls() {
            record.is_bad = true;
            record.failures += 1;
        }
        history.handler_trouble.strike(now);
    }
    verdict
}

/// A running call. Dropping it records its end, also if the product cancels it.
pub(super) struct Running {
    process: Arc<Process>,
    call: usize,
    records: Vec<(RecordId, Verdict)>,
}

impl Process {
    pub(super) fn call(self: &Arc<Self>, records: Vec<RecordId>) -> Running {
        let (mut history, now) = (self.world.history(), self.world.now());
        let mut victims = self.victims.lock().unwrap();
        let mut judge = |id: &RecordId| (*id, verdict(&mut history, &mut victims, *id, now));
        let verdicts: Vec<_> = records.iter().map(&mut judge).collect();
        history.calls.push(Call {
            process: self.id,
            records,
            started: now,
            ended: None,
            is_long: (verdicts.iter())
                .any(|(_, verdict)| matches!(verdict, Verdict::Hang | Verdict::Slow)),
            failed: Vec::new(),
            delayed: None,
        });
        Running {
            process: Arc::clone(self),
            call: history.calls.len() - 1,
            records: verdicts,
        }
    }
}

impl Running {
    /// Stores all records or none.
    pub(super) async fn store(self) -> Result<(), BoxError> {
        self.write(|_| self.error().is_none()).await;
        self.error().map_or(Ok(()), Err)
    }

    /// A sink's write. The store names the records that it cannot take for now, and rejects a batch
    /// with poison as a whole.
    pub(super) async fn store_in_bulk(self) -> Result<(), BoxError> {
        let handler = self.process.world.scenario.handler;
        if handler.is_poison() || handler == Handler::AllDown {
            self.write(|_| self.error().is_none()).await;
            return self.error().map_or(Ok(()), Err);
        }
        self.write(|verdict| !verdict.is_failure()).await;
        let errors = (self.records.iter().enumerate()).filter_map(|(index, (_, verdict))| {
            Some((index, verdict.error(self.process.world.now())?))
        });
        let named = errors.fold(BadRecords::others_written(), |named, (index, error)| {
            named.with(index, error)
        });
        Ok(named.into_result()?)
    }

    /// The outputs name their record, their index and this call. The record is finished when a
    /// reader can see them.
    pub(super) async fn transform(self) -> Result<Vec<Output>, BoxError> {
        self.write(|_| false).await;
        if let Some(error) = self.error() {
            return Err(error);
        }
        let (world, id) = (&self.process.world, self.records[0].0);
        let history = &mut *world.history();
        let (record, trouble) = (&mut history.records[id], &mut history.topic_trouble);
        let is_troubled = record.input == Input::Troubled;
        let mut bytes = if record.outputs > 1 {
            FAN_OUT_BYTES
        } else {
            24
        };
        if is_troubled && world.scenario.topic.blocks_outputs() {
            trouble.strike(world.now());
            if world.scenario.fails_unwritable_outputs() && trouble.is_active() {
                record.is_bad = true;
                record.failures += 1;
            }
        }
        if is_troubled
            && world.scenario.topic == Topic::RejectedOutputs
            && trouble.is_active()
            && record.offset % 10 == 3
        {
            trouble.strike(world.now());
            (bytes, record.outputs, record.is_bad) = (MAX_OUTPUT_BYTES + 1, 1, true);
            record.failures += 1;
        }
        if world.scenario.cannot_commit(record.outputs) {
            record.is_bad = true;
            record.failures += 1;
        }
        let output = |index: usize| {
            let mut value = [id, index, self.call].map(usize::to_be_bytes).concat();
            value.resize(bytes, 0);
            let (output, partition) = match is_troubled {
                true => (Output::to(TROUBLED_OUTPUTS), 0),
                false => (Output::to(OUTPUTS), record.input as usize),
            };
            match world.scenario.client {
                Client::Partitioner | Client::Librdkafka => {
                    output.value(value).key(CRC_KEYS[partition])
                }
                _ => output.value(value).partition(partition as i32),
            }
        };
        Ok((0..record.outputs).map(output).collect())
    }

    fn error(&self) -> Option<BoxError> {
        self.records
            .iter()
            .find_map(|(_, verdict)| verdict.error(self.process.world.now()))
    }

    /// The store applies a write when it receives it, and responds later. A cancelled call can
    /// therefore have had its effect.
    async fn write(&self, is_stored: impl Fn(Verdict) -> bool) {
        let world = &self.process.world;
        let has = |wanted| self.records.iter().any(|(_, verdict)| *verdict == wanted);
        let hold = if has(Verdict::Hang) {
            Duration::from_secs(3_600)
        } else if has(Verdict::Slow) {
            SLOW_CALL_TIME
        } else {
            Duration::ZERO
        };
        world
            .until(hold, SECOND, || {
                !world.history().handler_trouble.is_active()
            })
            .await;
        self.process.thawed().await;
        let stored =
            (self.records.iter()).filter_map(|(id, verdict)| is_stored(*verdict).then_some(*id));
        let stored: Vec<_> = stored.collect();
        for (sequence, id) in (self.process.next_sequences(stored.len())..).zip(&stored) {
            world.history().records[*id].effects.push(Effect {
                sequence,
                call: self.call,
            });
        }
        let is_immediate = world.scenario.handler == Handler::FilteredAtOnce
            && is_filtered(&world.history().records[self.records[0].0]);
        if !is_immediate {
            let times = self.records.iter().map(|(id, verdict)| match verdict {
                Verdict::Takes(time) => *time,
                _ => world.history().records[*id].call_time,
            });
            let time = times.max().unwrap_or_default();
            sleep(time).await;
        }
        self.process.thawed().await;
        stored
            .iter()
            .for_each(|id| world.finish(*id, Finish::Handled));
        let history = &mut *world.history();
        let has_failed = self.records.iter().any(|(_, verdict)| verdict.is_failure());
        for (id, _) in self
            .records
            .iter()
            .filter(|(id, _)| !has_failed || stored.contains(id))
        {
            history.records[*id].handled.get_or_insert(world.now());
        }
        for (id, verdict) in self
            .records
            .iter()
            .filter(|(_, verdict)| verdict.is_failure())
        {
            history.calls[self.call].failed.push(*id);
            history.records[*id].failures +=
                u32::from(!matches!(verdict, Verdict::Outage | Verdict::Overloaded));
            if let Verdict::RetryAfter(at) = verdict {
                history.calls[self.call].delayed = Some((*id, *at));
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let world = &self.process.world;
        // A call of a crashed process can outlive the history.
        if let Some(call) = world.history().calls.get_mut(self.call) {
            call.ended = Some(world.now());
        }
    }
}

/// Stores dead letters outside Kafka.
pub(super) struct LetterTable(pub(super) Arc<Process>);

impl DeadLetterSink for LetterTable {
    async fn write(&self, letter: DeadLetter) -> Result<(), BoxError> {
        sleep(CALL_TIME).await;
        self.0.thawed().await;
        let (world, id) = (&self.0.world, id_of(letter.record.value()));
        world.finish(id, Finish::GivenUp);
        world.history().records[id].letters.push(world.now());
        Ok(())
    }
}
