//! A scenario's twin has the same settings and seed, but no trouble. It receives the same backlogs,
//! one after another, and so shows the rates that the trouble must not take away.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::axes::{
    Api, Broker, Controls, Damage, Handler, Life, Load, Member, Metadata, Order, Records, Scenario,
    Start, Timing, Topic,
};
use super::director::Stage;
use super::handler::FAN_OUT_BYTES;
use super::history::{History, Input, Record, RecordId};
use super::promises::running_bytes;
use super::traffic::MOST_OUTPUTS;
use super::trouble::broker::slow_down;
use super::world::{
    BATCH_RECORDS, CONCURRENCY, DELAY, MAX_REQUEST_BYTES, RATE, RETRY_DELAY, SECOND, World,
};

/// The Produce requests that idempotence permits in flight.
const PIPELINE: usize = 5;

pub(super) fn of(scenario: Scenario) -> Option<Scenario> {
    // Slow writes and the number of brokers outlast the trouble.
    let is_lasting = scenario.broker == Broker::Slow || scenario.broker.is_of_one_node();
    (!scenario.life.is_job()).then_some(Scenario {
        life: match scenario.messages_per_call() {
            1 => scenario.life,
            _ => Life::Service,
        },
        start: Start::NewGroup,
        load: if scenario.load == Load::FanOut && scenario.cannot_commit(MOST_OUTPUTS) {
            Load::Light
        } else {
            scenario.load
        },
        handler: Handler::None,
        records: Records::Decodable,
        damage: Damage::Responses,
        topic: Topic::None,
        broker: if is_lasting {
            scenario.broker
        } else {
            Broker::None
        },
        member: Member::None,
        ..scenario
    })
}

pub(super) async fn direct(stage: &Stage) {
    let world = &stage.world;
    if world.scenario.broker == Broker::Slow {
        slow_down(world);
    }
    stage.members.start(0);
    handled(world, world.written_by(|| world.write_first_records())).await;

    let load = world.written_by(|| {
        if let Some(open) = world.write_backlog() {
            world.end(&open, true);
        }
    });
    world.history().backlogs.load = load.clone();
    handled(world, load).await;
    handled(world, world.write_bystander_backlog()).await;
    handled(world, world.write_burst()).await;
    world.history().settled = world.now();
}

async fn handled(world: &World, records: Range<RecordId>) {
    let is_done = |record: &Record| {
        record.handled.is_some() || record.committed.is_none() || record.input == Input::Late
    };
    world
        .until(120 * SECOND, SECOND / 2, || {
            world.history().records[records.clone()]
                .iter()
                .rev()
                .all(is_done)
        })
        .await;
}

/// How much two equal runs can differ in the time for a backlog, because it arrives at another
/// point of their timers and requests.
pub(super) fn jitter(scenario: Scenario) -> Duration {
    let window =
        SECOND * u32::from(scenario.controls == Controls::RateLimit || scenario.api.is_sink());
    let pause = match scenario.api {
        Api::Poll => RETRY_DELAY,
        // The loop first finishes the messages that it holds, with a call for each partition.
        Api::Recv => scenario.call_time(true) * Input::ALL.len() as u32,
        _ => Duration::ZERO,
    };
    window
        + pause
        + scenario.fetch_delay()
        + 2 * (scenario.call_time(true) + scenario.request_time())
}

/// The least time that the slots, the keys, the rate limit, the memory and the link allow for the
/// twin's load.
pub(super) fn least_time(twin: &History) -> Duration {
    let scenario = twin.scenario;
    let records = &twin.records[twin.backlogs.load.clone()];
    let (slots, per_call) = match scenario.api {
        Api::Sink | Api::ShareSink => (1, BATCH_RECORDS),
        Api::Batches if scenario.order == Order::Unordered => (CONCURRENCY, BATCH_RECORDS),
        // A batch is a run of a partition, and holds all keys in it.
        Api::Batches => (1, BATCH_RECORDS),
        Api::SharePoll => (1, 1),
        Api::Recv => (1, scenario.messages_per_call()),
        Api::Poll | Api::Streams | Api::StoringStreams => (1, BATCH_RECORDS),
        _ => (CONCURRENCY, 1),
    };
    let mut lanes = BTreeMap::<_, usize>::new();
    records
        .iter()
        .filter_map(|record| twin.lane(record))
        .for_each(|lane| *lanes.entry(lane).or_default() += 1);
    let calls = records.len().div_ceil(per_call);
    let rounds = calls
        .div_ceil(slots)
        .max(lanes.into_values().max().unwrap_or(0).div_ceil(per_call));
    let limited =
        SECOND * calls as u32 / RATE * u32::from(scenario.controls == Controls::RateLimit);
    let work = limited.max(scenario.call_time(false) * rounds as u32);

    // A partition that waits for its metadata holds a record per four characters after the header,
    // and at least one.
    let held = (scenario.cluster.metadata_bytes().saturating_sub(32) / 4).max(1);
    let windows =
        records.len().div_ceil(held) as u32 * u32::from(scenario.metadata == Metadata::Wait);
    let work = work.max(
        windows
            * (scenario.call_time(false)
                + scenario.request_time() * u32::from(scenario.api.has_outputs())),
    );
    let reads = match scenario.api.is_share() {
        // A share member acquires only what it can start.
        true => records.len().div_ceil(CONCURRENCY),
        false => 0,
    };
    let fills = twin.totals.produced_bytes.div_ceil(scenario.budget() / 4) as usize;
    let outputs: usize = records.iter().map(|record| record.outputs - 1).sum();
    // A broker serves a connection's requests one at a time, so a pipeline hides the round trips
    // but not the time of the storage.
    let pipeline = if scenario.request_time() > scenario.link.round_trip() {
        1
    } else {
        PIPELINE
    };
    let writes = (outputs * FAN_OUT_BYTES).div_ceil(pipeline * MAX_REQUEST_BYTES);
    // A transaction frees its memory only after three requests.
    let room = scenario.budget() as usize + running_bytes(twin) as usize;
    let commits = 3
        * fills.max(outputs * FAN_OUT_BYTES / room + 1)
        * usize::from(scenario.api.is_exactly_once());
    let delay = DELAY * u32::from(scenario.timing == Timing::Delayed);
    delay + work + scenario.request_time() * (reads.max(fills) + writes + commits) as u32
}
