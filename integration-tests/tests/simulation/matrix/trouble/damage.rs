//! The kinds of [`Damage`] that the broker's trouble does to connections and reads.

use test_broker::{ApiKey, Fault, ResponseError};
use tokio::time::{Instant, sleep};

use crate::matrix::axes::Damage;
use crate::matrix::director::Stage;
use crate::matrix::history::Input;
use crate::matrix::network::{Interruption, Loss};
use crate::matrix::world::{REQUEST_TIMEOUT, SECOND, SESSION_TIMEOUT, World, millis, one_of};

/// Does some damage. Returns a fault for the caller to inject, or else waits until the damage is
/// over.
pub(super) async fn once(stage: &Stage) -> Option<Fault> {
    let world = &stage.world;
    match world.scenario.damage {
        Damage::Responses => return Some(of_response()),
        Damage::Reads if fastrand::u8(..4) > 0 => return Some(of_read(world)),
        Damage::Reads => change_leader(world).await,
        Damage::Cuts => interrupt(stage).await,
    }
    None
}

/// A response is cut short, has another correlation id, or never comes because the connection
/// closes.
pub(super) fn of_response() -> Fault {
    match fastrand::u8(..4) {
        0 => Fault::truncate(fastrand::usize(1..12)),
        1 => Fault::flip(6, 0x40),
        2 => Fault::close(),
        _ => Fault::close().after_applying(),
    }
    .times(fastrand::u32(1..3))
}

fn of_read(world: &World) -> Fault {
    use ApiKey::{ApiVersions, Fetch, ListOffsets, Metadata, OffsetForLeaderEpoch};
    use ResponseError as Code;
    let input = one_of([Input::Troubled, Input::Neighbour, Input::Side]);
    let (topic, partition) = (input.topic(), input.partition());
    let api = one_of([
        Fetch,
        Fetch,
        Metadata,
        ListOffsets,
        OffsetForLeaderEpoch,
        ApiVersions,
    ]);
    let of_leader = one_of([
        Code::NotLeaderOrFollower,
        Code::FencedLeaderEpoch,
        Code::UnknownLeaderEpoch,
        Code::KafkaStorageError,
        Code::UnknownServerError,
    ]);
    let of_log = one_of([
        Code::UnknownTopicOrPartition,
        Code::UnknownTopicId,
        Code::InconsistentTopicId,
        Code::OffsetNotAvailable,
        Code::ReplicaNotAvailable,
        Code::CorruptMessage,
        Code::TopicAuthorizationFailed,
    ]);
    let of_session = one_of([
        Code::FetchSessionIdNotFound,
        Code::InvalidFetchSessionEpoch,
        Code::FetchSessionTopicIdError,
        Code::UnknownServerError,
    ]);
    let mut fault = match fastrand::u8(..10) {
        0..3 => Fault::error(one_of([of_leader, of_log]))
            .on(Fetch)
            .partition(topic, partition),
        3 => Fault::error(of_session).on(Fetch),
        4 => Fault::error(one_of([of_leader, Code::LeaderNotAvailable]))
            .on(one_of([ListOffsets, OffsetForLeaderEpoch, Metadata]))
            .topic(topic),
        5 => Fault::truncate(fastrand::usize(1..600)).on(api),
        6 => Fault::silence().on(api),
        7 => Fault::delay(millis(10..2_500)).on(api),
        8 => Fault::throttle(millis(10..1_500)).on(Fetch),
        _ => Fault::flip_records(fastrand::usize(61..66), fastrand::u8(1..))
            .partition(topic, partition),
    };
    if fastrand::bool() {
        fault = fault.node(any_node(world));
    }
    if fastrand::bool() {
        fault = fault.after_applying();
    }
    fault.times(fastrand::u32(1..4))
}

fn any_node(world: &World) -> i32 {
    fastrand::choice(world.broker.node_ids()).unwrap()
}

async fn change_leader(world: &World) {
    let input = one_of([Input::Troubled, Input::Neighbour, Input::Side]);
    let (broker, topic, partition) = (&world.broker, input.topic(), input.partition());
    world.note(format_args!("{input:?} gets a new leader epoch"));
    if fastrand::bool() {
        broker.bump_leader_epoch(topic, partition).unwrap();
    } else {
        broker.remove_leader(topic, partition).unwrap();
        sleep(millis(50..3_000)).await;
        broker
            .move_leader(topic, partition, any_node(world))
            .unwrap();
    }
}

async fn interrupt(stage: &Stage) {
    let (world, began) = (&stage.world, stage.world.now());
    let Some(process) = fastrand::choice(stage.members.processes()) else {
        return;
    };
    let time = match fastrand::u8(..3) {
        0 => SESSION_TIMEOUT - 2 * SECOND + millis(0..4_000),
        _ => millis(100..3_000),
    };
    let node = fastrand::bool().then(|| any_node(world));
    let (loss, until) = (
        one_of([Loss::Delayed, Loss::Dropped]),
        Instant::now() + time,
    );
    world.note(format_args!(
        "the traffic of process {} with {node:?} is {loss:?} for {time:?}",
        process.id
    ));
    (process.interruptions).begin(Interruption { node, loss, until });
    // A silent connection shows only at a request's timeout.
    let aftermath = REQUEST_TIMEOUT * u32::from(loss == Loss::Dropped);
    (world.history().lost_requests).push((began..began + time + aftermath, None));
    sleep(time).await;
}
