//! The faults. They concern the topic [`MAIN`], or the broker that leads its last partition and
//! nothing else.

use test_broker::{ApiKey, Fault as Injected, ResponseError};
use tokio::time::{sleep, timeout};

use super::axes::{Connection, Fault, Length, Refusal, Stage};
use super::run::{ID, MAIN, REQUEST_TIMEOUT, Run, create_main};
use crate::matrix::world::{SECOND, TROUBLED_NODE, millis, one_of};

pub(super) async fn inflict(run: &Run, fault: Fault) {
    use ResponseError::{
        NotCoordinator, NotEnoughReplicas, NotEnoughReplicasAfterAppend, NotLeaderOrFollower,
        OutOfOrderSequenceNumber, RequestTimedOut, UnknownProducerId, UnknownServerError,
    };
    let (broker, scenario) = (&run.broker, run.scenario);
    let staged = |fault: Injected| match scenario.stage {
        Stage::AfterAppend => fault.after_applying(),
        Stage::BeforeAppend => fault,
    };
    let lasting = || sleep(scenario.fault_time());
    let inject = async |fault: Injected| {
        let fault = broker.inject(if scenario.length == Length::Brief {
            fault.times(1)
        } else {
            fault
        });
        lasting().await;
        broker.remove_fault(fault);
    };
    let on_writes = |fault: Injected| inject(fault.on(ApiKey::Produce).node(TROUBLED_NODE));
    let late = Injected::delay(REQUEST_TIMEOUT + millis(10..1_500));
    sleep(millis(0..1_500)).await;
    // A node that the other fault has killed rejects some of these changes, which then have nothing
    // to add.
    match fault {
        Fault::None => {}
        Fault::RetriableCode if scenario.stage == Stage::BeforeAppend && fastrand::bool() => {
            on_writes(Injected::error(NotEnoughReplicas)).await
        }
        Fault::RetriableCode => {
            on_writes(staged(Injected::error(one_of([
                NotLeaderOrFollower,
                NotEnoughReplicasAfterAppend,
                RequestTimedOut,
                UnknownServerError,
            ]))))
            .await
        }
        Fault::SequenceCode => {
            on_writes(Injected::error(one_of([
                OutOfOrderSequenceNumber,
                UnknownProducerId,
            ])))
            .await
        }
        Fault::Disconnect => on_writes(staged(Injected::close())).await,
        Fault::Silence => on_writes(staged(Injected::silence())).await,
        Fault::LateRequest => on_writes(late).await,
        Fault::SlowRequest => on_writes(Injected::delay(millis(100..400))).await,
        Fault::Throttle => on_writes(Injected::throttle(SECOND)).await,
        Fault::Freeze => {
            drop(broker.freeze_node(TROUBLED_NODE));
            lasting().await;
            drop(broker.unfreeze_node(TROUBLED_NODE));
        }
        Fault::Kill => {
            drop(broker.kill_node(TROUBLED_NODE).await);
            lasting().await;
            drop(broker.restart_node(TROUBLED_NODE).await);
        }
        Fault::LeaderMove => {
            broker.move_leader(MAIN, 2, 2).unwrap();
            lasting().await;
            drop(broker.move_leader(MAIN, 2, TROUBLED_NODE));
        }
        Fault::Coordinator => {
            broker.move_transaction_coordinator(ID, 2).unwrap();
            let fault = fastrand::choice([
                staged(Injected::error(NotCoordinator)),
                staged(Injected::close()),
                late,
            ])
            .unwrap();
            inject(fault.on(one_of([
                ApiKey::EndTxn,
                ApiKey::EndTxn,
                ApiKey::AddPartitionsToTxn,
                ApiKey::TxnOffsetCommit,
            ])))
            .await;
        }
        Fault::Denial => {
            broker.deny_topic(MAIN);
            lasting().await;
            broker.allow_topic(MAIN);
        }
        Fault::Recreation => {
            run.read_log(MAIN);
            broker.delete_topic(MAIN).unwrap();
            create_main(broker, scenario, fastrand::i32(3..=4));
            run.place_leaders();
        }
        Fault::MorePartitions => drop(broker.add_partitions(MAIN, 4)),
        Fault::Fencing => drop(run.start_producer().begin().await),
    }
}

/// Resets or drops the connection, and returns how many requests that has hit.
pub(super) async fn disturb_connection(run: &Run) -> u64 {
    let (broker, scenario) = (&run.broker, run.scenario);
    let (fault, times) = match scenario.connection {
        Connection::Stable => return 0,
        Connection::Reset => (Injected::close(), 3),
        Connection::Dropped => (Injected::silence(), 1),
    };
    let fault = match scenario.stage {
        Stage::AfterAppend => fault.after_applying(),
        Stage::BeforeAppend => fault,
    };
    sleep(millis(0..1_500)).await;
    let fault = broker.inject(fault.on(ApiKey::Produce).node(TROUBLED_NODE).times(times));
    let hits = || broker.fault_hits(fault);
    // The application may have nothing more to send to that broker.
    let all_hits = async {
        while hits() < times.into() {
            sleep(SECOND / 10).await;
        }
    };
    drop(timeout(5 * SECOND, all_hits).await);
    let hits = hits();
    broker.remove_fault(fault);
    if scenario.connection == Connection::Dropped {
        // The request has failed once its records have expired.
        sleep(scenario.delivery_timeout()).await;
    }
    hits
}

/// Refuses producer ids from the start, for the length of the faults.
pub(super) async fn refuse_ids(run: &Run) {
    use ResponseError::{
        BrokerNotAvailable, ClusterAuthorizationFailed, CoordinatorLoadInProgress,
    };
    let refuse = async |fault: Injected| {
        let fault = run.broker.inject(fault.on(ApiKey::InitProducerId));
        sleep(run.scenario.fault_time()).await;
        run.broker.remove_fault(fault);
    };
    match run.scenario.refusal {
        Refusal::None => {}
        Refusal::LateAcl => {
            run.broker.deny_topic(MAIN);
            refuse(Injected::error(ClusterAuthorizationFailed)).await;
            run.broker.allow_topic(MAIN);
        }
        Refusal::NoProducerIds => {
            refuse(Injected::error(one_of([CoordinatorLoadInProgress, BrokerNotAvailable])).node(1))
                .await
        }
    }
}
