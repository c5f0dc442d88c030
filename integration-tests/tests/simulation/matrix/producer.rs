//! The producer keeps nine guarantees, which `docs/decisions/producer.md` states. This test checks them in combinations.

mod axes;
mod faults;
mod guarantees;
mod run;

use std::sync::atomic::{AtomicUsize, Ordering};

use actor_kit::{Sweep, sweep};

use self::axes::{AXES, Scenario};
use super::scenario;
use super::space::Space;
use crate::seeds;

fn space() -> Space {
    Space::new(AXES, &axes::rules(), |_, _| false)
}

sweep!(all_pairs_keep_the_guarantees);
/// With `SCENARIO=line`, runs only that scenario and prints its records.
fn all_pairs_keep_the_guarantees(sweep: &Sweep) {
    let Ok(line) = std::env::var("SCENARIO") else {
        return check_all(&sweep.one_in(40, Scenario::all(space().pairs(|_, _| true))));
    };
    let scenario = line.parse().unwrap();
    seeds::log_to_stderr();
    run::run(scenario)
        .sends
        .iter()
        .for_each(|send| println!("{send:?}"));
    check_all(&[scenario]);
}

#[test]
fn a_key_keeps_its_order_when_its_partition_disappears() {
    let scenario = "caller=Forgetful,first=MorePartitions,second=Recreation,seed=164";
    check_all(&[scenario.parse().unwrap()]);
}

#[test]
fn aborts_hold_on_a_slow_leader_that_does_not_verify_partitions() {
    let scenario = "caller=Transactions,placement=Explicit,cluster=Old,link=Zone,first=SlowRequest,length=BeyondShortDeadline,seed=1";
    check_all(&[scenario.parse().unwrap()]);
}

#[test]
#[ignore = "long; .ci/full producer runs it"]
fn all_triples_keep_the_guarantees() {
    check_all(&Scenario::all(space().triples(0..AXES.len())));
}

#[test]
#[ignore = "long; .ci/full producer runs it"]
fn random_cases_keep_the_guarantees() {
    let space = space();
    check_all(&Scenario::all(
        seeds::from_environment(1_000).map(|seed| space.random(seed)),
    ));
}

fn check_all(scenarios: &[Scenario]) {
    let failures = AtomicUsize::new(0);
    seeds::in_parallel(scenarios.len() as u64, |index| {
        let scenario = scenarios[index as usize];
        let (breaches, panic) = seeds::catching_panics(|| guarantees::check(&run::run(scenario)));
        for breach in breaches.into_iter().flatten().chain(panic) {
            println!(
                "{breach}\n  SCENARIO={scenario} cargo test --workspace --test simulation all_pairs -- --nocapture"
            );
            failures.fetch_add(1, Ordering::Relaxed);
        }
    });
    println!("{} scenarios", scenarios.len());
    assert_eq!(
        failures.into_inner(),
        0,
        "the output has a command for each finding"
    );
}
