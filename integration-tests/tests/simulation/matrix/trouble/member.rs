//! Members that join, leave, crash, freeze or restart.

use std::sync::Arc;
use std::time::Duration;

use test_broker::{ApiKey, Fault, RequestSummary, TestBroker};
use tokio::time::sleep;

use crate::matrix::axes::{Life, Member, Scenario};
use crate::matrix::director::{Stage, TROUBLE};
use crate::matrix::history::{History, Input, Trouble};
use crate::matrix::members::{Process, SLOTS};
use crate::matrix::world::{GROUP, HEARTBEAT_INTERVAL, SECOND, SESSION_TIMEOUT, millis};

/// The client's shortest periodic timer that guards a deadline is 5 s.
const RESTART_INTERVAL: Duration = Duration::from_secs(4);

const fn trouble(history: &mut History) -> &mut Trouble {
    &mut history.member_trouble
}

impl Scenario {
    /// A service has a second member if the trouble removes one. Otherwise one member has both the
    /// trouble and the bystanders.
    pub(in crate::matrix) const fn first_members(&self) -> usize {
        match (self.life, self.member) {
            (Life::JobOfThree, _) => 3,
            (Life::Job | Life::Redrive, _) => 1,
            (
                _,
                Member::Leave
                | Member::Crash
                | Member::CrashInTransaction
                | Member::Freeze
                | Member::Expelled,
            ) => 2,
            _ => 1,
        }
    }
}

pub(in crate::matrix) async fn run(stage: &Stage) {
    let (world, members, scenario) = (&stage.world, &stage.members, stage.world.scenario);
    if scenario.member == Member::None {
        return;
    }
    stage.begin(trouble);
    let in_transaction = match scenario.member {
        Member::CrashInTransaction => Some(in_transaction(stage).await),
        _ => None,
    };
    if in_transaction.is_none() {
        stage.triggered().await;
        world
            .until(2 * TROUBLE, SECOND / 10, || !members.working().is_empty())
            .await;
    }
    let Some(victim) = in_transaction.unwrap_or_else(|| victim(stage)) else {
        return stage.end(trouble);
    };
    stage.strike(trouble);
    // A job's scheduler replaces a member that has not completed.
    let remove = || {
        if !scenario.life.is_job() {
            members.retire(victim.slot);
        }
    };
    let first = scenario.first_members();
    match scenario.member {
        Member::None => {}
        Member::Join => members.start(first),
        Member::Leave => {
            remove();
            victim.signal();
        }
        Member::Crash => {
            remove();
            victim.crash();
            sleep(SESSION_TIMEOUT).await;
        }
        Member::CrashInTransaction => {
            remove();
            let owned = victim
                .consumer
                .get()
                .map(|consumer| consumer.assignment())
                .unwrap_or_default();
            // A partition that is being revoked has left the assignment, and is still in the
            // transaction.
            let mut requests = world
                .broker
                .requests_of(ApiKey::TxnOffsetCommit)
                .into_iter();
            let last = requests.rfind(|request| request.client_id == Some(victim.id.to_string()));
            let sent = match last.map(|request| request.summary) {
                Some(RequestSummary::TxnOffsetCommit { offsets, .. }) => offsets,
                _ => Vec::new(),
            };
            let inputs = (owned.iter().map(|own| (own.topic(), own.partition())))
                .chain(
                    sent.iter()
                        .map(|(sent, _)| (sent.topic(), sent.partition())),
                )
                .filter_map(|(topic, partition)| Input::named(topic, partition));
            world.history().in_open_transaction.extend(inputs);
            victim.crash();
            sleep(scenario.transaction_timeout() + 10 * SECOND).await;
        }
        Member::Freeze => {
            victim.freeze(SESSION_TIMEOUT + 6 * SECOND);
            sleep(SESSION_TIMEOUT + 6 * SECOND).await;
        }
        Member::Expelled => {
            // The victim may have yet to join, or may have stopped on an error.
            let member = || {
                let members = world.broker.group(GROUP)?.members.into_iter();
                let working: Vec<_> = stage
                    .members
                    .working()
                    .iter()
                    .map(|process| process.id.to_string())
                    .collect();
                (members.filter(|member| working.contains(&member.client_id)))
                    .max_by_key(|member| member.client_id == victim.id.to_string())
            };
            world
                .until(2 * TROUBLE, SECOND / 10, || member().is_some())
                .await;
            match member().filter(|member| world.broker.expel_member(GROUP, &member.member_id)) {
                Some(member) => {
                    world.history().processes[member.client_id.parse::<usize>().unwrap()].expelled =
                        Some(world.now())
                }
                None => world.history().member_trouble.struck = None,
            }
            sleep(2 * HEARTBEAT_INTERVAL).await;
        }
        Member::Resubscribe => {
            members.has_resubscribed.set(true);
            members
                .processes()
                .iter()
                .for_each(|process| process.signal());
        }
        Member::Standbys => {
            (first..SLOTS - 1).for_each(|slot| members.start(slot));
            // A member becomes a ready standby after 30 s. The next rebalance must not change that.
            if scenario.life == Life::Ready {
                sleep(38 * SECOND).await;
            }
            members.start(SLOTS - 1);
            sleep(8 * SECOND).await;
            if !scenario.life.is_job() {
                (first..SLOTS).for_each(|slot| members.stop(slot));
            }
        }
        Member::Churn => {
            let end = world.now() + TROUBLE * 2 / 3;
            members.start(first);
            while world.now() < end && !members.are_gone() {
                sleep(millis(500..6_000)).await;
                let slot = fastrand::usize(..3);
                match members.is_wanted(slot) {
                    true if scenario.life.is_job() => members
                        .processes()
                        .iter()
                        .filter(|process| process.slot == slot)
                        .for_each(|process| process.signal()),
                    true if (0..3).filter(|slot| members.is_wanted(*slot)).count() > 1 => {
                        members.stop(slot)
                    }
                    false if !members.are_gone() => members.start(slot),
                    _ => {}
                }
            }
        }
    }
    stage.end(trouble);
}

/// The owner of the troubled partition, if it has one.
fn victim(stage: &Stage) -> Option<Arc<Process>> {
    let mut processes = stage.members.working();
    let troubled =
        consumer_app::TopicPartition::new(Input::Troubled.topic(), Input::Troubled.partition());
    processes.sort_by_key(|process| {
        !process
            .consumer
            .get()
            .is_some_and(|consumer| consumer.assignment().contains(&troubled))
    });
    processes.into_iter().next()
}

/// Withholds an EndTxn request from the broker, and returns the process that has sent it.
/// If another trouble keeps transactions from ending, returns a process that has one open.
async fn in_transaction(stage: &Stage) -> Option<Arc<Process>> {
    let (world, broker) = (&stage.world, &stage.world.broker);
    // The broker may have aborted the transaction before, on its timeout.
    let deadline = world.now() + 2 * TROUBLE;
    while world.now() < deadline && !stage.members.are_gone() {
        let fault = broker.inject(Fault::silence().on(ApiKey::EndTxn).times(1));
        let is_hit = || broker.fault_hits(fault) > 0;
        world
            .until(5 * SECOND, SECOND / 10, || {
                is_hit() || stage.members.are_gone()
            })
            .await;
        let api = if is_hit() {
            ApiKey::EndTxn
        } else {
            ApiKey::InitProducerId
        };
        let sender = sender_in_open_transaction(broker, api);
        broker.remove_fault(fault);
        if let Some(process) = (stage.members.processes().into_iter())
            .find(|process| Some(process.id.to_string()) == sender)
        {
            return Some(process);
        }
        // A process whose transaction has expired must be able to end it before it can open
        // another.
        if api == ApiKey::EndTxn {
            let is_open = || {
                broker
                    .transactions()
                    .iter()
                    .any(|found| found.state.is_open())
            };
            world
                .until(TROUBLE, SECOND / 1000, || {
                    is_open() || stage.members.are_gone()
                })
                .await;
        }
    }
    None
}

/// The `client.id` of the latest such request whose transactional id has an open transaction.
fn sender_in_open_transaction(broker: &TestBroker, api: ApiKey) -> Option<String> {
    let transactions = broker.transactions();
    let is_open = |id: &str| {
        (transactions.iter()).any(|found| found.state.is_open() && found.transactional_id == id)
    };
    let mut requests = broker.requests_of(api).into_iter();
    let request = requests.rfind(|request| match &request.summary {
        RequestSummary::EndTxn {
            transactional_id: id,
            ..
        }
        | RequestSummary::InitProducerId {
            transactional_id: Some(id),
            ..
        } => is_open(id),
        _ => false,
    });
    request?.client_id
}

/// Restarts every member again and again. The caller drops this future.
pub(in crate::matrix) async fn restart_often(stage: &Stage) -> std::convert::Infallible {
    loop {
        sleep(SECOND).await;
        for process in stage.members.working() {
            let started = stage.world.history().processes[process.id].started;
            if stage.world.scenario.life == Life::Restarts
                && stage.world.now() >= started + RESTART_INTERVAL - SECOND / 2
            {
                process.signal();
            }
        }
    }
}
