//! A bounded model checker for the data path. It runs the real machines of the buffer, the planner
//! and the sessions against simulated brokers, connections and an application, in every
//! interleaving. It checks the invariants I1 to I9 of `ARCHITECTURE.md`.

mod actors;
mod broker;
mod checks;
mod data;
mod drain;
mod events;
mod fingerprint;
mod join;
mod kafka_17182;
mod lane;
mod mutants;
mod network;
mod notes;
mod reader;
mod report;
mod scenario;
mod search;
mod world;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::thread;

use crate::notes::Seen;
use crate::report::Report;
use crate::scenario::{ALL, Scenario, WIDE};
use crate::search::Search;

/// The minimum number of distinct states that the searches of all scenarios must visit together.
/// Fewer would mean that the test has lost coverage.
const STATES: usize = 1_000_000;
/// The number of variants of `Event`. The test asserts that each of them occurred in some search.
const EVENTS: usize = 25;

/// Explores the states of each scenario, on two threads, and returns the reports.
fn search(scenarios: impl IntoIterator<Item = Scenario>) -> Vec<Report> {
    let queue: Mutex<VecDeque<Scenario>> = Mutex::new(scenarios.into_iter().collect());
    let reports = Mutex::new(Vec::new());
    let next = || queue.lock().ok()?.pop_front();
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while let Some(scenario) = next() {
                    let report = Search::of(scenario).run();
                    println!("{report}");
                    if let Ok(mut reports) = reports.lock() {
                        reports.push(report);
                    }
                }
            });
        }
    });
    reports.into_inner().unwrap_or_default()
}

fn assert_sound(reports: &[Report]) {
    let verdicts: Vec<String> = reports.iter().filter_map(Report::verdict).collect();
    assert!(verdicts.is_empty(), "{}", verdicts.join("\n\n"));
}

#[test]
fn fetch_invariants_hold_in_every_event_order_of_the_bounded_scenarios() {
    let reports = search(ALL);
    assert_sound(&reports);
    let mut events: BTreeMap<&str, u64> = BTreeMap::new();
    let mut seen: BTreeMap<Seen, u64> = BTreeMap::new();
    let mut states = 0;
    for report in &reports {
        assert!(!report.cut, "{}: not exhausted", report.name);
        states += report.states;
        for (event, times) in &report.events {
            *events.entry(event).or_default() += times;
        }
        for (what, times) in &report.seen {
            *seen.entry(*what).or_default() += times;
        }
    }
    println!("{states} states\n{events:?}\n{seen:?}");
    assert_eq!(reports.len(), ALL.len());
    assert!(states >= STATES, "only {states} states");
    assert_eq!(events.len(), EVENTS, "an event never happened: {events:?}");
    let never: Vec<_> = Seen::ALL.iter().filter(|what| seen[what] == 0).collect();
    assert!(never.is_empty(), "never met: {never:?}");
}

/// The sample that `.ci/run` explores.
#[test]
fn fetch_invariants_hold_in_every_event_order_of_a_seek() {
    let reports = search(ALL.into_iter().filter(|scenario| scenario.name == "seek"));
    assert_sound(&reports);
    assert!(matches!(&reports[..], [report] if !report.cut && report.states > 0));
}

/// A scenario that allows every kind of event has too many states to visit them all, so this test
/// runs random sequences of events. The environment variable `EXPLORER_STATES` sets how many states
/// it visits.
#[test]
fn fetch_invariants_hold_in_random_sequences_of_all_event_kinds() {
    let limit = std::env::var("EXPLORER_STATES").map_or(200_000, |text| {
        text.replace('_', "")
            .parse()
            .expect("EXPLORER_STATES is a number of states")
    });
    let report = Search::of(Scenario {
        limit: Some(limit),
        ..WIDE
    })
    .walk();
    println!("{report}\n{:?}\n{:?}", report.events, report.seen);
    assert_sound(&[report]);
}
