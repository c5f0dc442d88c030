//! A bounded model checker for the producer. It runs the real machine against a model of a cluster, in every order of events.
//!
//! Each state must satisfy G1 to G4 and G8 of `docs/decisions/producer.md`, and no sequence number may be used for two records. A
//! valid record or transaction may fail only for a reason of its own, such as its deadline (G7). From each state, all work must
//! end if no further fault happens.
//!
//! [`scenarios`] has the bounds. Set `EXPLORER_SCENARIO` to a part of a name to run only those that match.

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

/// Explores the scenarios on two threads, and fails after the last one if any has broken a rule.
fn explore_all(scenarios: &[Scenario]) -> Vec<Report> {
    let queue = Mutex::new(scenarios.iter());
    let next = || queue.lock().unwrap().next();
    let work = || {
        let reports = std::iter::from_fn(next).map(|scenario| (scenario, explore(scenario)));
        Vec::from_iter(
            reports.inspect(|(scenario, report)| println!("{}: {report}", scenario.name)),
        )
    };
    let reports = std::thread::scope(|scope| {
        let other = scope.spawn(work);
        let mut reports = work();
        reports.extend(other.join().unwrap());
        reports
    });
    let failures = reports.iter().filter_map(|(scenario, report)| {
        match (&report.violation, scenario.known_violation) {
            (None, None) => None,
            (Some(violation), Some(known)) if violation.starts_with(known) => None,
            (Some(violation), _) => Some(format!("{}: {violation}", scenario.name)),
            (None, Some(_)) => Some(format!("{}: remove its known violation", scenario.name)),
        }
    });
    let failures = Vec::from_iter(failures);
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    reports.into_iter().map(|(_, report)| report).collect()
}

sweep!(the_guarantees_hold_in_every_order_of_events);
fn the_guarantees_hold_in_every_order_of_events(sweep: &Sweep) {
    let mut chosen = sweep.size(vec![scenarios::SAMPLE], scenarios::ALL.to_vec());
    if let Ok(part) = std::env::var("EXPLORER_SCENARIO") {
        chosen = Vec::from_iter(scenarios::ALL.iter().copied());
        chosen.retain(|scenario| scenario.name.contains(&part));
        assert!(!chosen.is_empty(), "no scenario has {part:?} in its name");
    }
    let reports = explore_all(&chosen);
    let states: usize = reports.iter().map(|report| report.states).sum();
    println!("{states} states in all");

    // A change to the machine's pacing could otherwise take the search away from the states that matter.
    if chosen.len() == scenarios::ALL.len() {
        let kinds = HashSet::<_>::from_iter(reports.iter().flat_map(|it| &it.event_kinds));
        assert_eq!(kinds.len(), Event::KINDS, "an event has never happened");
        assert_eq!(reports.iter().map(|it| it.in_flight).max(), Some(4));
    }
}
