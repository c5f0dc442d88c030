//! Trouble with the brokers, which concerns all partitions.

use std::cell::RefCell;
use std::time::Duration;

use test_broker::{ApiKey, Fault, FaultId, Link, ResponseError};
use tokio::time::sleep;

use super::damage;
use crate::matrix::axes::{Broker, Cluster, Damage, Scenario};
use crate::matrix::director::Stage;
use crate::matrix::history::{History, Input, Trouble};
use crate::matrix::network::KEEPALIVE;
use crate::matrix::world::{
    GROUP, OUTPUTS, PASSWORD, POLL_TIMEOUT, REQUEST_TIMEOUT, SECOND, SLOW_WRITE, TROUBLED_NODE,
    USER, World, millis, one_of,
};

/// It is shorter than the request timeout, and longer than two heartbeat intervals.
const SLOW_ASSIGNMENT: Duration = Duration::from_secs(7);

/// Bytes per second.
const LOW_BANDWIDTH: u64 = 100_000;

/// The requests that get an ambiguous code at once. [`api`] chooses further ones.
const AMBIGUOUS: &[ApiKey] = &[
    ApiKey::ApiVersions,
    ApiKey::Metadata,
    ApiKey::FindCoordinator,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::Heartbeat,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::OffsetFetch,
    ApiKey::Produce,
];

const fn trouble(history: &mut History) -> &mut Trouble {
    &mut history.broker_trouble
}

pub(in crate::matrix) async fn run(stage: &Stage) {
    let (world, scenario) = (&stage.world, stage.world.scenario);
    let inject = |fault: Fault| {
        world.note(format_args!("{fault:?}"));
        world.broker.inject(fault)
    };
    // A fault that is not listed here can hit any request.
    let targets = RefCell::new(Vec::new());
    let fail = |api| {
        let fault = inject(failure(scenario, api));
        targets.borrow_mut().push((fault, api));
        fault
    };
    let mut faults: Vec<FaultId> = match scenario.broker {
        // The director provides the idle time in which offsets could expire.
        Broker::None | Broker::ShortRetention => return,
        Broker::Quota => (reads(scenario).into_iter().chain([ApiKey::Produce]))
            .map(|api| {
                inject(
                    Fault::throttle(2 * SECOND)
                        .on(api)
                        .times(if scenario.api.is_share() { 2 } else { 12 }),
                )
            })
            .collect(),
        Broker::Slow => slow_down(world),
        Broker::SlowNode => {
            world
                .broker
                .set_node_link(TROUBLED_NODE, Link::default().round_trip(2 * SECOND))
                .unwrap();
            Vec::new()
        }
        Broker::FrozenNode => {
            world.broker.freeze_node(TROUBLED_NODE).unwrap();
            Vec::new()
        }
        Broker::SlowAssignment => [ApiKey::SyncGroup, ApiKey::ConsumerGroupHeartbeat]
            .map(|api| inject(Fault::delay(SLOW_ASSIGNMENT).on(api).times(5)))
            .into(),
        Broker::DamagedConnections => vec![inject(damage::of_response())],
        Broker::FailingRequests => vec![fail(reads(scenario)[0])],
        Broker::AmbiguousCodes => AMBIGUOUS
            .iter()
            .map(|api| inject(ambiguous(*api)))
            .collect(),
        Broker::LowBandwidth => {
            world
                .broker
                .set_link(scenario.link.to_broker().bytes_per_second(LOW_BANDWIDTH));
            Vec::new()
        }
        Broker::LoadingOffsets | Broker::Failovers | Broker::RefusedLogins => Vec::new(),
    };
    stage.begin(trouble);
    let (mut is_first, mut counted, mut counted_at) = (true, Vec::new(), world.now());
    let mut count_hits = |faults: &[FaultId]| {
        let hits = Vec::from_iter(faults.iter().map(|fault| world.broker.fault_hits(*fault)));
        counted.resize(hits.len(), 0);
        // Kafka discards the records of a throttled ShareFetch.
        if scenario.broker.loses_requests()
            || scenario.broker == Broker::Quota && scenario.api.is_share()
        {
            for (index, fault) in faults.iter().enumerate() {
                let api = targets
                    .borrow()
                    .iter()
                    .find_map(|(own, api)| (own == fault).then_some(*api));
                let lost = (counted[index]..hits[index]).map(|_| (counted_at..world.now(), api));
                world.history().lost_requests.extend(lost);
            }
        }
        (counted, counted_at) = (hits, world.now());
        counted.iter().sum::<u64>()
    };
    while !stage.is_over(trouble) {
        // The first step comes early, because a job can be short.
        match std::mem::take(&mut is_first) {
            true => stage.triggered().await,
            false => sleep(millis(200..2_500)).await,
        }
        if count_hits(&faults) > 0 {
            stage.strike(trouble);
        }
        match scenario.broker {
            Broker::AmbiguousCodes => faults.push(inject(ambiguous(api(scenario)))),
            Broker::LowBandwidth | Broker::SlowNode | Broker::FrozenNode => stage.strike(trouble),
            Broker::LoadingOffsets if faults.is_empty() => {
                stage.strike(trouble);
                faults.push(inject(
                    Fault::error(ResponseError::CoordinatorLoadInProgress).on(ApiKey::OffsetFetch),
                ));
                stage
                    .members
                    .working()
                    .iter()
                    .for_each(|process| process.signal());
            }
            Broker::RefusedLogins => {
                stage.strike(trouble);
                faults.push(inject(Fault::close().times(3)));
                world.broker.set_user(USER, "another");
                sleep(SECOND).await;
                world.broker.set_user(USER, PASSWORD);
                sleep(4 * SECOND).await;
            }
            Broker::DamagedConnections => faults.extend(damage::once(stage).await.map(inject)),
            Broker::FailingRequests => faults.push(fail(api(scenario))),
            Broker::Failovers => {
                if !stage.members.are_gone() {
                    stage.strike(trouble);
                }
                let began = world.now();
                fail_over(world).await;
                world
                    .history()
                    .lost_requests
                    .push((began..world.now(), None));
            }
            // Without a rebalance there would be no assignment to delay.
            Broker::SlowAssignment if world.history().broker_trouble.struck.is_none() => {
                let processes = stage.members.working();
                let consumers = processes
                    .iter()
                    .filter_map(|process| process.consumer.get());
                consumers.for_each(|consumer| drop(consumer.enforce_rebalance("test")));
            }
            _ => {}
        }
    }
    count_hits(&faults);
    if scenario.broker == Broker::FrozenNode {
        world.broker.unfreeze_node(TROUBLED_NODE).unwrap();
    }
    if scenario.broker != Broker::Slow {
        faults
            .into_iter()
            .for_each(|fault| world.broker.remove_fault(fault));
        match scenario.broker {
            // A ShareFetch that arrives late breaks the session, which the member learns from a
            // later response.
            Broker::FailingRequests if scenario.api.is_share() => {
                sleep(REQUEST_TIMEOUT + 4 * SECOND + 2 * POLL_TIMEOUT).await
            }
            // A request that has been hit may stay without a response until it times out.
            Broker::FailingRequests | Broker::SlowAssignment => {
                sleep(REQUEST_TIMEOUT + 4 * SECOND).await
            }
            _ if scenario.damage == Damage::Cuts => sleep(KEEPALIVE).await,
            _ if scenario.damage == Damage::Reads => sleep(REQUEST_TIMEOUT + 4 * SECOND).await,
            // The damage to a waiting ShareFetch occurs only with its response.
            Broker::DamagedConnections if scenario.api.is_share() => sleep(POLL_TIMEOUT).await,
            _ => {}
        }
    }
    world.broker.set_link(scenario.link.to_broker());
    stage.end(trouble);
}

pub(in crate::matrix) fn slow_down(world: &World) -> Vec<FaultId> {
    use ApiKey::{EndTxn, OffsetCommit, Produce, ShareAcknowledge, ShareFetch, TxnOffsetCommit};
    let writes = [
        Produce,
        OffsetCommit,
        TxnOffsetCommit,
        EndTxn,
        ShareAcknowledge,
        ShareFetch,
    ];
    writes
        .map(|api| world.broker.inject(Fault::delay(SLOW_WRITE).on(api)))
        .into()
}

fn ambiguous(api: ApiKey) -> Fault {
    use ResponseError::{BrokerNotAvailable, PolicyViolation, UnknownServerError};
    Fault::error(one_of([
        UnknownServerError,
        BrokerNotAvailable,
        PolicyViolation,
    ]))
    .on(api)
    .times(1)
}

fn reads(scenario: Scenario) -> [ApiKey; 1] {
    [if scenario.api.is_share() {
        ApiKey::ShareFetch
    } else {
        ApiKey::Fetch
    }]
}

/// An API that the scenario uses.
fn api(scenario: Scenario) -> ApiKey {
    use ApiKey::{
        AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, FindCoordinator, InitProducerId, OffsetCommit,
        OffsetFetch, Produce, ShareAcknowledge, ShareFetch, TxnOffsetCommit,
    };
    match fastrand::u8(..6) {
        _ if scenario.api.is_share() => {
            one_of([ShareFetch, ShareAcknowledge, Produce, FindCoordinator])
        }
        0 => one_of([
            FindCoordinator,
            OffsetFetch,
            ApiKey::Fetch,
            ApiKey::ListOffsets,
        ]),
        _ if !scenario.api.is_exactly_once() => {
            one_of([Produce, Produce, InitProducerId, OffsetCommit, OffsetCommit])
        }
        1 if scenario.cluster == Cluster::OldTransactions => {
            one_of([AddPartitionsToTxn, AddOffsetsToTxn])
        }
        _ => one_of([InitProducerId, Produce, TxnOffsetCommit, EndTxn, EndTxn]),
    }
}

/// A failure that needs no operator.
fn failure(scenario: Scenario, api: ApiKey) -> Fault {
    use ResponseError::{
        ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
        FetchSessionIdNotFound, LeaderNotAvailable, NotCoordinator, NotEnoughReplicas,
        NotEnoughReplicasAfterAppend, NotLeaderOrFollower, RequestTimedOut, ShareSessionNotFound,
        TransactionAbortable,
    };
    // A broker can return the first code after it has applied the request, and the second only
    // before.
    let (ambiguous, rejection) = match api {
        ApiKey::Fetch => (FetchSessionIdNotFound, FetchSessionIdNotFound),
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => {
            (ShareSessionNotFound, ShareSessionNotFound)
        }
        ApiKey::ListOffsets => (NotLeaderOrFollower, LeaderNotAvailable),
        ApiKey::Produce => (
            one_of([
                NotLeaderOrFollower,
                NotEnoughReplicasAfterAppend,
                RequestTimedOut,
            ]),
            if scenario.api.is_exactly_once() {
                one_of([ConcurrentTransactions, TransactionAbortable])
            } else {
                NotEnoughReplicas
            },
        ),
        ApiKey::FindCoordinator
        | ApiKey::OffsetFetch
        | ApiKey::OffsetCommit
        | ApiKey::InitProducerId => (
            one_of([NotCoordinator, CoordinatorNotAvailable]),
            CoordinatorLoadInProgress,
        ),
        _ => (
            one_of([NotCoordinator, CoordinatorNotAvailable]),
            one_of([ConcurrentTransactions, TransactionAbortable]),
        ),
    };
    let fault = match fastrand::u8(..8) {
        0 => return Fault::error(rejection).on(api).times(2),
        1 => {
            return Fault::delay(REQUEST_TIMEOUT + millis(10..3_000))
                .on(api)
                .times(1);
        }
        2..4 => Fault::error(ambiguous),
        4 => Fault::close(),
        5 => Fault::silence(),
        _ => Fault::delay(millis(10..3_000)),
    };
    let fault = fault.on(api).times(one_of([1, 1, 2]));
    if fastrand::bool() {
        fault.after_applying()
    } else {
        fault
    }
}

async fn fail_over(world: &World) {
    let (broker, node) = (&world.broker, fastrand::i32(1..=2));
    match fastrand::u8(..7) {
        0 => {
            world.note(format_args!("node {node} restarts"));
            broker.kill_node(node).await.unwrap();
            sleep(millis(50..1_500)).await;
            broker.restart_node(node).await.unwrap();
        }
        1 => {
            world.note(format_args!("the group's coordinator moves to {node}"));
            broker.move_coordinator(GROUP, node).unwrap();
        }
        2 => {
            world.note(format_args!(
                "the transactions' coordinators move to {node}"
            ));
            for found in broker.transactions() {
                (broker.move_transaction_coordinator(&found.transactional_id, node)).unwrap();
            }
        }
        3 => {
            let expired = fastrand::choice(broker.transactions())
                .filter(|found| broker.expire_transactional_id(&found.transactional_id));
            world.note(format_args!(
                "a transactional id expires: {}",
                expired.is_some()
            ));
        }
        _ => {
            let input = one_of([Input::Troubled, Input::Neighbour, Input::Side]);
            let (topic, index) =
                one_of([(input.topic(), input.partition()), (OUTPUTS, input as i32)]);
            world.note(format_args!("{topic}-{index} moves to {node}"));
            broker.move_leader(topic, index, node).unwrap();
        }
    }
}
