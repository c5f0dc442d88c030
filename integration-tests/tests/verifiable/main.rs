//! A port of the consumer and share consumer scenarios of Apache Kafka's system tests (`consumer_test.py` and
//! `share_consumer_test.py`).
//!
//! A test's name begins with its client: `ours::`, `java::` for the control, or `broken::` for ours with a deliberate bug.
//! The `protocol::` tests compare our program with the Java tools.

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
mod events;
mod members;
mod protocol;
mod run;
mod share_ledger;
mod share_scenarios;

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
    let conclusion = libtest_mimic::run(&arguments, trials);
    clusters::stop_all();
    conclusion.exit_code()
}
