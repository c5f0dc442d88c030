//! The scenarios, and thus the bounds of the search.

use super::scenario::Caller::{Application, Processor};
use super::scenario::Limit::{RenumberedPart, UndecidableBatch};
use super::scenario::Mode::{Idempotent, Plain, TransactionsV1, TransactionsV2};
use super::scenario::Scenario;

/// The scenario of `cargo test`, and the defaults of the others.
pub(super) const SAMPLE: Scenario = Scenario {
    name: "records, three batches in flight",
    mode: Idempotent,
    caller: Application,
    records: "aaaa",
    has_late_defects: false,
    warm_records: 1,
    second_transaction: None,
    has_offsets: false,
    batch_records: 1,
    has_small_requests: false,
    is_compressed: false,
    leaders: [0, 0],
    has_recent_brokers: true,
    has_slow_lookups: false,
    has_coordinator_faults: false,
    faults: 1,
    interruptions: 0,
    known_limits: &[],
};

pub(super) const ALL: &[Scenario] = &[
    // Transactions.
    Scenario {
        name: "version 1, an application's two transactions, all faults, old brokers",
        mode: TransactionsV1,
        records: "aa",
        warm_records: 0,
        second_transaction: Some(1),
        has_recent_brokers: false,
        has_coordinator_faults: true,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 1, a processor's two transactions, two partitions",
        mode: TransactionsV1,
        caller: Processor,
        records: "aab",
        warm_records: 0,
        second_transaction: Some(2),
        has_coordinator_faults: true,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 1, two faults with offsets, old brokers",
        mode: TransactionsV1,
        records: "aa",
        warm_records: 0,
        second_transaction: Some(1),
        has_offsets: true,
        has_recent_brokers: false,
        has_coordinator_faults: true,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "version 1, batches in flight at an abort, old brokers",
        mode: TransactionsV1,
        records: "aaa",
        second_transaction: Some(2),
        has_recent_brokers: false,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 1, three batches in flight",
        mode: TransactionsV1,
        records: "aaaaa",
        second_transaction: Some(4),
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "version 1, an invalid record",
        mode: TransactionsV1,
        records: "aIaa",
        second_transaction: Some(3),
        batch_records: 2,
        faults: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 2, an application's two transactions, all faults",
        mode: TransactionsV2,
        records: "aa",
        warm_records: 0,
        second_transaction: Some(1),
        has_offsets: true,
        has_coordinator_faults: true,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 2, a processor's two transactions, two leaders",
        mode: TransactionsV2,
        caller: Processor,
        records: "aab",
        warm_records: 0,
        second_transaction: Some(2),
        leaders: [0, 1],
        has_coordinator_faults: true,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 2, two faults with offsets",
        mode: TransactionsV2,
        records: "aa",
        warm_records: 0,
        second_transaction: Some(1),
        has_offsets: true,
        has_coordinator_faults: true,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "version 2, batches in flight at an abort",
        mode: TransactionsV2,
        records: "aaa",
        second_transaction: Some(2),
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 2, three batches in flight",
        mode: TransactionsV2,
        records: "aaaaa",
        second_transaction: Some(4),
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "version 2, an oversized record",
        mode: TransactionsV2,
        records: "aOaa",
        second_transaction: Some(3),
        faults: 1,
        ..SAMPLE
    },
    Scenario {
        name: "version 2, a record that becomes oversized",
        mode: TransactionsV2,
        records: "aOaa",
        has_late_defects: true,
        second_transaction: Some(3),
        ..SAMPLE
    },
    // A processor's outputs, with idempotence.
    Scenario {
        name: "outputs, two faults and a withdrawal",
        caller: Processor,
        records: "aaaa",
        faults: 2,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "outputs, two withdrawals",
        caller: Processor,
        records: "aaaa",
        faults: 1,
        interruptions: 2,
        ..SAMPLE
    },
    Scenario {
        name: "outputs, withdrawals from batches of two",
        caller: Processor,
        records: "aaaaa",
        batch_records: 2,
        faults: 2,
        interruptions: 2,
        known_limits: &[RenumberedPart],
        ..SAMPLE
    },
    Scenario {
        name: "outputs, compression at the request limit",
        caller: Processor,
        records: "aaaa",
        warm_records: 0,
        batch_records: 2,
        has_small_requests: true,
        is_compressed: true,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "outputs, an invalid and an oversized one, old brokers",
        caller: Processor,
        records: "aIaO",
        warm_records: 0,
        batch_records: 3,
        has_recent_brokers: false,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "outputs, an oversized one among batches in flight",
        caller: Processor,
        records: "aOaa",
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "outputs, an invalid one in a batch with others",
        caller: Processor,
        records: "aaIa",
        batch_records: 2,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "outputs, a withdrawal from a part in doubt",
        caller: Processor,
        records: "aIaaa",
        batch_records: 4,
        faults: 2,
        interruptions: 1,
        known_limits: &[RenumberedPart],
        ..SAMPLE
    },
    Scenario {
        name: "outputs, one that becomes invalid",
        caller: Processor,
        records: "aIaa",
        has_late_defects: true,
        batch_records: 2,
        interruptions: 1,
        known_limits: &[RenumberedPart],
        ..SAMPLE
    },
    // An application's records, with idempotence.
    Scenario {
        name: "records, four batches in flight",
        records: "aaaaa",
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, three faults",
        records: "aaaa",
        faults: 3,
        ..SAMPLE
    },
    Scenario {
        name: "records, a producer that the leader does not know",
        records: "aaa",
        warm_records: 0,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, a deadline among batches in flight",
        records: "aaaa",
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "records, a deadline and two faults",
        records: "aaa",
        faults: 2,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "records, slow lookups, old brokers",
        records: "aaa",
        warm_records: 0,
        has_recent_brokers: false,
        has_slow_lookups: true,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "records, compression at the request limit",
        records: "aaaa",
        batch_records: 2,
        has_small_requests: true,
        is_compressed: true,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "records, two partitions with one leader",
        records: "ababa",
        warm_records: 2,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, two partitions with two leaders",
        records: "abab",
        warm_records: 2,
        leaders: [0, 1],
        faults: 2,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "records, bad ones and a deadline",
        records: "aOaI",
        batch_records: 3,
        faults: 0,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "records, an invalid one at a leader that does not know the producer",
        records: "aIa",
        warm_records: 0,
        batch_records: 2,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, an oversized one among batches in flight",
        records: "aOaa",
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, an invalid one among batches in flight",
        records: "aIaa",
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, an invalid one in a batch that is too large, old brokers",
        records: "aaIa",
        batch_records: 3,
        has_recent_brokers: false,
        faults: 2,
        known_limits: &[UndecidableBatch],
        ..SAMPLE
    },
    Scenario {
        name: "records, an oversized one, a fault and a deadline",
        records: "aOaa",
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "records, two oversized ones",
        records: "aOOa",
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, an invalid one with a batch behind it",
        records: "aIaaaa",
        batch_records: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, one that becomes oversized",
        records: "aOaa",
        has_late_defects: true,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "records, one that becomes invalid",
        records: "aaaIaa",
        has_late_defects: true,
        batch_records: 2,
        known_limits: &[RenumberedPart],
        ..SAMPLE
    },
    Scenario {
        name: "records, two that become invalid",
        records: "aIaIa",
        has_late_defects: true,
        batch_records: 2,
        known_limits: &[UndecidableBatch, RenumberedPart],
        ..SAMPLE
    },
    // Without idempotence.
    Scenario {
        name: "plain records",
        mode: Plain,
        records: "aaa",
        warm_records: 0,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
    Scenario {
        name: "plain records, bad ones",
        mode: Plain,
        records: "aOI",
        warm_records: 0,
        batch_records: 3,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "plain records, an invalid one between valid ones",
        mode: Plain,
        records: "aIa",
        warm_records: 0,
        batch_records: 3,
        faults: 2,
        ..SAMPLE
    },
    Scenario {
        name: "plain outputs",
        mode: Plain,
        caller: Processor,
        records: "aab",
        warm_records: 0,
        faults: 1,
        interruptions: 1,
        ..SAMPLE
    },
];
