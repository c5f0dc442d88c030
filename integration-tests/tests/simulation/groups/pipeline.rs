//! A group of processors that write their handlers' outputs to Kafka, with or without transactions. See [`PipelineChecker`] for what must
//! hold, and [`director`] for the phases of a run.

mod director;
mod faults;
mod member;
mod workload;

use std::time::Duration;

use consumer_app::processor::Order;

use super::processor::TICK;
use super::{Setup, millis};
use crate::checker::pipeline::{PipelineChecker, Rules};
use crate::seeds::Outcome;

type Group = super::Group<PipelineChecker>;

pub(super) const SITUATIONS: &[&str] = &[
    "an abort",
    "an abort for a stale generation",
    "an abort for a revocation",
    "an abort for the timeout",
    "an abort for long metadata",
    "an abort whose outcome was unknown",
    "an out-of-order commit",
    "an oversized output in a transaction",
    "a duplicate without transactions",
    "a freeze beyond both timeouts in a transaction",
    "a transaction that outlives its member",
    "a new group after an out-of-order commit",
    "a request after its timeout",
    "an exhausted producer epoch",
    "outputs that fill the memory",
];

/// The brokers' default `offset.metadata.max.bytes`.
const DEFAULT_METADATA_LIMIT: usize = 4096;

/// `max.message.bytes` of the output topics.
const MAX_MESSAGE_BYTES: usize = 32_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guarantee {
    AtLeastOnce,
    ExactlyOnce,
    ExactlyOnceInOrder,
}

/// The scenario that a seed selects.
#[derive(Clone, Copy, Debug)]
struct Plan {
    guarantee: Guarantee,
    /// The protocol of KIP-890: 1 or 2.
    transaction_version: i16,
    transaction_timeout: Duration,
    order: Order,
    is_static: bool,
    metadata_limit: usize,
    /// Bursts of large outputs fill the memory.
    has_floods: bool,
}

impl Plan {
    fn of(seed: u64) -> Self {
        use Guarantee::{AtLeastOnce, ExactlyOnce, ExactlyOnceInOrder};
        Self {
            guarantee: one_of([
                ExactlyOnce,
                ExactlyOnce,
                ExactlyOnce,
                ExactlyOnce,
                ExactlyOnceInOrder,
                AtLeastOnce,
            ]),
            // Six consecutive seeds combine each version with each group protocol.
            transaction_version: 1 + i16::from(seed.is_multiple_of(2)),
            transaction_timeout: millis(2_000..10_000),
            order: one_of([Order::Key, Order::Key, Order::Partition, Order::Unordered]),
            is_static: fastrand::u8(..4) == 0,
            // Twenty characters list two ranges.
            metadata_limit: match fastrand::u8(..3) {
                0 => one_of([0, 20, 30]),
                _ => DEFAULT_METADATA_LIMIT,
            },
            has_floods: fastrand::u8(..3) == 0,
        }
    }

    fn is_transactional(self) -> bool {
        self.guarantee != Guarantee::AtLeastOnce
    }
}

pub(super) fn simulate(seed: u64) -> Outcome {
    let plan = Plan::of(seed);
    // Only a graceful run can show that the idempotent producer alone writes nothing twice.
    let is_graceful = fastrand::u8(..if plan.is_transactional() { 8 } else { 2 }) == 0;
    let may_redeliver = !is_graceful || plan.metadata_limit < DEFAULT_METADATA_LIMIT;
    let rules = Rules {
        order: plan.order,
        is_atomic: plan.is_transactional(),
        may_repeat: may_redeliver && !plan.is_transactional(),
        may_list_ranges: plan.guarantee != Guarantee::ExactlyOnceInOrder,
    };
    super::simulate(
        Setup::of(seed, is_graceful, TICK),
        PipelineChecker::new(rules),
        async move |group: &Group, slot: usize, name: &str| {
            member::run(group, plan, slot, name).await
        },
        async move |group, net| director::direct(&group, &net, plan).await,
    )
}

fn one_of<T: Copy, const N: usize>(choices: [T; N]) -> T {
    choices[fastrand::usize(..N)]
}
