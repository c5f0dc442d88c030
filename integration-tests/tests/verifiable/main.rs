//! A port of scenarios of Apache Kafka's system tests: `consumer_test.py`,
//! `share_consumer_test.py`, `transactions_test.py` and `replication_test.py`.
//!
//! A test's name begins with its client: `ours::`, `java::` for the control, or `broken::` for ours
//! with a deliberate bug. The `protocol::` tests compare our program with the Java tools, and the
//! `gaps::` tests check the ledger itself.
//!
//! The port differs from the original in these ways:
//!
//! - It is smaller. Members and brokers restart twice unless `BOUNCES=5` is set, and the two share
//!   scenarios without failures read about 5,000 records instead of 100,000 and 1,000,000.
//!   Heartbeats are more frequent, and sessions last 10 s where a member must expire and four
//!   minutes elsewhere.
//! - Every wait may last five minutes, so the original's time limits are not checked.
//! - The controller is always a separate node. Scenarios that stop brokers in the same way run at
//!   the same time, and a broker restarts only when the others are in sync.
//! - The failing broker is always the group coordinator, and a partition must not have two owners
//!   even briefly during `valid_assignment`.
//! - It adds killed consumers, which the original's code has but its matrix omits, except with
//!   automatic commits under KIP-848. It also runs `share_broker_failure`, which Kafka has marked
//!   as ignored in some versions.
//! - The copiers move up to 12,000 records instead of 100,000. Their input is seeded in portions,
//!   one before each restart, so that they are still busy then. They never join their group, as in
//!   the original, and they use only version 2 of the transaction protocol.
//! - The replication scenario also checks offsets, and with idempotence the order and that no send
//!   fails. The original stops the controller only with ZooKeeper; here it is the only KRaft
//!   controller.
//! - The variants with ZooKeeper, TLS and SASL are left out. So is `acks=1`, which may lose
//!   records. The readers of the producer's scenarios use only the classic group protocol.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, by the wall clock"
)]

mod cases;
mod clients;
mod clusters;
mod cohort;
mod consumer_ledger;
mod consumer_scenarios;
mod consumers;
mod copiers;
mod events;
mod gaps;
mod members;
mod protocol;
mod reader;
mod replication_scenarios;
mod run;
mod share_ledger;
mod share_scenarios;
mod transaction_scenarios;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

use crate::clients::Tool;

/// The tests mostly wait.
const THREADS: usize = 6;

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    let mut trials = cohort::trials(cases::all(), &arguments);
    for (name, tool) in [
        ("consumer", Tool::Consumer),
        ("share_consumer", Tool::ShareConsumer),
    ] {
        let name = format!("protocol::options::{name}");
        trials.push(Trial::test(name, move || Ok(protocol::options(tool)?)));
    }
    trials.extend(gaps::trials());
    let conclusion = libtest_mimic::run(&arguments, trials);
    clusters::stop_all();
    conclusion.exit_code()
}
