//! The phases of a run. The checker follows the commits and audits the outputs throughout.
//!
//! 1. Records and faults.
//! 2. The members that have survived them must commit every partition to its end.
//! 3. More records, amid which all members close or crash. The visible outputs must then equal the commits.
//! 4. New members must finish the rest, and leave no transaction open.

use std::convert::Infallible;
use std::time::Duration;

use test_broker::{TestBroker, TransactionState};
use tokio::time::{Instant, sleep};

use super::faults::Faults;
use super::workload::{produce, produce_everywhere};
use super::{Group, MAX_MESSAGE_BYTES, Plan};
use crate::checker::pipeline::{DEAD_LETTERS, INPUT, OUTPUTS, has_open_transaction};
use crate::groups::churn::{churn, crash, start_broker, start_members, stop_members, within_limit};
use crate::groups::member::State;
use crate::groups::{CHURN, GROUP, LIMIT, millis};
use crate::world::Net;

/// The last epoch of a producer id is 32,766.
const LATE_EPOCH: i16 = 32_760;

pub(super) async fn direct(group: &Group, net: &Net, plan: Plan) -> turmoil::Result {
    group
        .checker()
        .journal
        .note(format_args!("{:?}, {plan:?}", group.setup));
    let first_epoch = if fastrand::u8(..5) == 0 {
        LATE_EPOCH
    } else {
        0
    };
    let builder = TestBroker::builder()
        .transaction_version(plan.transaction_version)
        .transaction_marker_delay(millis(1..if fastrand::u8(..4) == 0 { 150 } else { 10 }))
        .first_producer_epoch(first_epoch)
        .offset_metadata_max_bytes(plan.metadata_limit)
        .group_initial_rebalance_delay(Duration::from_millis(300));
    let broker = &start_broker(builder, group.setup.seed, net)?;
    let limit = MAX_MESSAGE_BYTES.to_string();
    for (topic, count) in [INPUT, OUTPUTS[0], OUTPUTS[1], DEAD_LETTERS] {
        broker.create_topic_with(topic, count, [("max.message.bytes", limit.as_str())])?;
    }
    let result = tokio::select! {
        biased;
        Err(violation) = watch(group, broker) => Err(violation.into()),
        result = run(Faults { group, net, broker, plan }) => result,
    };
    let has_wrapped = (broker.transactions().iter()).any(|id| id.producer_epoch < first_epoch);
    let journal = &mut group.checker().journal;
    journal.reach_if(has_wrapped, "an exhausted producer epoch");
    journal.requests(broker);
    result
}

async fn watch(group: &Group, broker: &TestBroker) -> Result<Infallible, String> {
    loop {
        for _ in 0..50 {
            sleep(Duration::from_millis(100)).await;
            group.checker().read_commits(broker, GROUP)?;
        }
        group.checker().audit(broker, GROUP)?;
    }
}

async fn run(faults: Faults<'_>) -> turmoil::Result {
    let Faults {
        group,
        net,
        broker,
        plan,
    } = faults;
    start_members(group, net, fastrand::usize(1..=3)).await;
    let (end, mut random) = (
        Instant::now() + CHURN,
        fastrand::Rng::with_seed(fastrand::u64(..)),
    );
    let ((), produced, disturbed) = tokio::join!(
        churn(group, net, &mut random, end),
        produce(group, broker, plan, end),
        faults.run(end),
    );
    produced.and(disturbed)?;
    settle(group, broker).await?;

    group.checker().is_fast = false;
    produce_everywhere(group, broker)?;
    sleep(millis(50..800)).await;
    if !group.setup.is_graceful && fastrand::bool() {
        let running = group.members.borrow().are(State::Running);
        for slot in running {
            crash(group, net, slot).await;
        }
    }
    stop_and_audit(group, broker).await?;
    let has_ranges = group.checker().has_ranges() && plan.is_transactional();
    (group.checker().journal).reach_if(has_ranges, "a new group after an out-of-order commit");

    start_members(group, net, fastrand::usize(1..=2)).await;
    settle(group, broker).await?;
    stop_and_audit(group, broker).await
}

/// New records in every partition reveal a member that owns one and can no longer commit.
async fn settle(group: &Group, broker: &TestBroker) -> turmoil::Result {
    group.checker().is_fast = true;
    produce_everywhere(group, broker)?;
    if !within_limit(|| group.checker().arrears().is_empty()).await {
        let (arrears, members) = (group.checker().arrears(), broker.group(GROUP));
        return Err(format!("not committed within {LIMIT:?}: {arrears:?}; {members:?}").into());
    }
    group.checker().journal.note("the group has settled");
    Ok(())
}

/// Only a fault may leave a transaction to the coordinator's timeout.
async fn stop_and_audit(group: &Group, broker: &TestBroker) -> turmoil::Result {
    stop_members(group).await?;
    let is_ongoing = (broker.transactions().iter()).any(|id| id.state == TransactionState::Ongoing);
    (group.checker().journal).reach_if(is_ongoing, "a transaction that outlives its member");
    if (is_ongoing && group.setup.is_graceful)
        || !within_limit(|| !has_open_transaction(broker)).await
    {
        return Err(format!("a transaction stays open: {:?}", broker.transactions()).into());
    }
    Ok(group.checker().audit(broker, GROUP)?)
}
