//! The broker's side of a run with processors: moved leaders, quotas, and faults in commits and dead letters.

use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::{Instant, sleep_until};

use super::letters::LETTER_PARTITIONS;
use super::{DEAD_LETTERS, Group, millis, partitions};
use crate::groups::{GROUP, NODES};

/// Moves leaders and enforces quotas until `end`. Unless the run is graceful, it also fails requests.
pub(super) async fn disturb(group: Group, broker: TestBroker, end: Instant) -> turmoil::Result {
    while Instant::now() < end {
        let node = fastrand::i32(1..=NODES);
        let inject = |fault: Fault| {
            group.checker().journal.note(format_args!("{fault:?}"));
            broker.inject(fault);
        };
        match fastrand::u8(..if group.setup.is_graceful { 3 } else { 12 }) {
            0 => {
                let partition = fastrand::choice(partitions()).ok_or("no partitions")?;
                if group.checker().log(&partition).is_some() {
                    broker.move_leader(partition.topic(), partition.partition(), node)?;
                }
            }
            1 => broker.move_leader(DEAD_LETTERS[0], fastrand::i32(0..LETTER_PARTITIONS), node)?,
            // A byte quota throttles fetches, and a request quota any request.
            2 => inject(quota().on(ApiKey::Fetch)),
            3 => inject(quota().node(node)),
            4 => broker.move_coordinator(GROUP, node)?,
            _ => inject(fault()),
        }
        sleep_until(end.min(Instant::now() + millis(200..2_000))).await;
    }
    broker.clear_faults();
    Ok(())
}

fn quota() -> Fault {
    Fault::throttle(millis(50..3_000)).times(fastrand::u32(1..6))
}

fn fault() -> Fault {
    let (api, error) = match fastrand::u8(..6) {
        0..2 => (ApiKey::Produce, ResponseError::NotEnoughReplicas),
        2 => (ApiKey::OffsetCommit, ResponseError::CoordinatorNotAvailable),
        3 => (ApiKey::OffsetCommit, ResponseError::RequestTimedOut),
        4 => (
            ApiKey::OffsetFetch,
            ResponseError::CoordinatorLoadInProgress,
        ),
        _ => (ApiKey::Fetch, ResponseError::FetchSessionIdNotFound),
    };
    let fault = match fastrand::u8(..6) {
        0 => Fault::close(),
        1 => Fault::close().after_applying(),
        2 => Fault::silence(),
        3 => Fault::delay(millis(10..2_500)).after_applying(),
        _ => Fault::error(error),
    };
    fault.on(api).times(fastrand::u32(1..4))
}
