//! A bounded model checker for the producer. It runs the real machine against a model of a cluster,
//! in every order of events.
//!
//! Each state must satisfy G1 to G4 and G8 of `docs/guide/producing.md`, and no sequence number may
//! be used for two records. A valid record or transaction may fail only for a reason of its own,
//! such as its deadline (G7). From each state, all work must end if no further fault happens.
//!
//! [`scenarios`] has the bounds. Set `EXPLORER_SCENARIO` to a part of a name to run only those that
//! match.

mod automaton;
mod client;
mod cluster;
mod codec;
mod fingerprint;
mod ledger;
mod log;
mod protocol;
mod records;
mod scenario;
mod scenarios;
mod search;
mod world;

use std::collections::HashSet;
use std::sync::Mutex;

use actor_kit::{Sweep, sweep};

use self::scenario::Scenario;
use self::search::{Report, explore};
use self::world::Event;

/// Explores a scenario, and checks that it still reaches each of its known limits.
fn check(scenario: &Scenario) -> Result<Report, String> {
    let (name, report) = (scenario.name, explore(scenario));
    println!("{name}: {report}");
    if let Some(violation) = &report.violation {
        return Err(format!("{name}: {violation}"));
    }
    for limit in scenario.known_limits {
        let others = scenario.known_limits.iter().filter(|it| *it != limit);
        let stricter = explore(&Scenario {
            known_limits: Vec::from_iter(others.copied()).leak(),
            ..*scenario
        });
        if !(stricter.violation).is_some_and(|it| it.starts_with(limit.violation())) {
            return Err(format!("{name}: {limit:?} is no longer reached; remove it"));
        }
    }
    Ok(report)
}

/// Checks the scenarios on two threads, and fails after the last one if any has failed.
fn check_all(scenarios: &[Scenario]) -> Vec<Report> {
    let queue = Mutex::new(scenarios.iter());
    let next = || queue.lock().unwrap().next();
    let work = || Vec::from_iter(std::iter::from_fn(next).map(check));
    let results = std::thread::scope(|scope| {
        let other = scope.spawn(work);
        let mut results = work();
        results.extend(other.join().unwrap());
        results
    });
    let failures = Vec::from_iter(results.iter().filter_map(|it| it.as_ref().err().cloned()));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    results.into_iter().flatten().collect()
}

sweep!(the_guarantees_hold_in_every_order_of_events);
fn the_guarantees_hold_in_every_order_of_events(sweep: &Sweep) {
    let mut chosen = sweep.size(vec![scenarios::SAMPLE], scenarios::ALL.to_vec());
    if let Ok(part) = std::env::var("EXPLORER_SCENARIO") {
        chosen = scenarios::ALL.to_vec();
        chosen.retain(|scenario| scenario.name.contains(&part));
        assert!(!chosen.is_empty(), "no scenario has {part:?} in its name");
    }
    let reports = check_all(&chosen);
    let states: usize = reports.iter().map(|report| report.states).sum();
    println!("{states} states in all");

    // A change to the machine's pacing could otherwise take the search away from the states that
    // matter.
    if chosen.len() == scenarios::ALL.len() {
        let kinds = HashSet::<_>::from_iter(reports.iter().flat_map(|it| &it.event_kinds));
        assert_eq!(kinds.len(), Event::KINDS, "an event has never happened");
        assert_eq!(reports.iter().map(|it| it.in_flight).max(), Some(4));
    }
}
