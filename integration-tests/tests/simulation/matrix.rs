//! Every way of consuming keeps the same eight promises, which `docs/limits.md` states. This test
//! checks them in combinations.
//!
//! | file | job |
//! |---|---|
//! | [`axes`] | the values from which a scenario is made |
//! | [`generator`], [`space`] | which scenarios run |
//! | [`director`] | the phases of a run: it starts [`members`], which run the [`application`], and adds [`traffic`] and [`trouble`] |
//! | [`observer`], [`history`] | what is seen from outside |
//! | [`twin`] | the same scenario without its trouble, with which rates are compared |
//! | [`promises`] | a checker for each promise |
//! | [`limits`] | the exceptions |
//! | `regressions.txt` | scenarios that have found a fault, one per line |
//! | `known_failures.txt` | scenarios that narrowly break promise 5, 6 or 7 |
//! | [`combinations`] | the table of the features that combine, in `docs/README.md` |
//! | [`mutations`] | the proof that each checker finds a fault |
//! | [`producer`] | a smaller matrix, for the guarantees of an application's producer |

mod application;
mod axes;
mod combinations;
mod director;
mod generator;
mod handler;
mod history;
mod limits;
mod members;
mod mutations;
mod network;
mod observer;
mod producer;
mod promises;
mod scenario;
mod space;
pub(crate) mod traffic;
mod trouble;
mod twin;
pub(crate) mod world;

use std::collections::BTreeMap;
use std::io::{Write, stderr};
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use actor_kit::{Sweep, sweep};

use self::axes::Scenario;
use self::history::{End, History};
use self::limits::Limit;
use self::promises::{Breach, Finding};
use crate::seeds;

sweep!(every_pair_of_values_keeps_the_promises);
/// With `SCENARIO=line`, runs only that scenario and prints its events, or its twin's with
/// `TWIN=1`.
fn every_pair_of_values_keeps_the_promises(sweep: &Sweep) {
    match std::env::var("SCENARIO") {
        Ok(line) => {
            let scenario = line
                .parse()
                .unwrap_or_else(|error| panic!("SCENARIO: {error}"));
            seeds::log_to_stderr();
            let history = director::run(scenario);
            print(
                history
                    .twin
                    .as_deref()
                    .filter(|_| std::env::var_os("TWIN").is_some())
                    .unwrap_or(&history),
            );
            check_all(&[scenario]);
        }
        Err(_) => check_all(&sweep.one_in(150, generator::pairs())),
    }
}

#[test]
#[ignore = "long; .ci/full matrix runs it"]
fn every_triple_with_the_api_keeps_the_promises() {
    check_all(&generator::triples());
}

#[test]
#[ignore = "long; .ci/full matrix runs it"]
fn every_expensive_pair_keeps_the_promises() {
    check_all(&generator::expensive_pairs());
}

#[test]
#[ignore = "long; .ci/full simulation runs it"]
fn random_scenarios_keep_the_promises() {
    let seeds = seeds::from_environment(200);
    check_all(&generator::random(seeds.start + 1..seeds.end + 1));
}

#[test]
fn refused_combinations_fail_at_the_start_with_their_reason() {
    for (scenario, reason) in generator::refused() {
        let history = director::try_start(scenario);
        let end = &history.processes[0].end;
        assert!(
            matches!(end, Some((_, End::Failed(error))) if error.to_string().contains(reason))
                && history.calls.is_empty(),
            "{scenario} must be refused with {reason:?}, but has {end:?}"
        );
    }
}

sweep!(scenarios_that_have_found_a_fault_keep_the_promises);
fn scenarios_that_have_found_a_fault_keep_the_promises(sweep: &Sweep) {
    let lines = include_str!("matrix/regressions.txt").lines();
    check_all(&sweep.one_in(32, lines.map(|line| line.parse().unwrap())));
}

/// A scenario that no longer fails moves to `regressions.txt`.
#[test]
#[ignore = "long; .ci/run runs it"]
fn scenarios_that_are_known_to_fail_break_only_promises_5_to_7() {
    for line in known_failures() {
        let mut findings = findings(line.parse().unwrap());
        findings.retain(|finding| excuse(finding).is_none());
        assert!(
            !findings.is_empty() && findings.iter().all(is_minor),
            "{line} has {findings:?}"
        );
    }
}

fn known_failures() -> impl Iterator<Item = &'static str> {
    let lines = include_str!("matrix/known_failures.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn is_minor(finding: &Finding) -> bool {
    matches!(finding.breach.promise(), Some(5..=7))
}

sweep!(a_scenario_runs_the_same_way_twice);
fn a_scenario_runs_the_same_way_twice(sweep: &Sweep) {
    let line =
        "api=ExactlyOnce,group=Cooperative,handler=Flaky,broker=FailingRequests,member=Churn";
    let others = generator::random(0..sweep.size(0, 20));
    for scenario in others.into_iter().chain([line.parse().unwrap()]) {
        let [first, second] = [(); 2].map(|()| director::run(scenario));
        assert_eq!(first.notes, second.notes, "{scenario}");
        let [first, second] = [first, second].map(|run| format!("{:?}", run.calls));
        assert!(first == second, "the calls differ in {scenario}");
    }
}

fn findings(scenario: Scenario) -> Vec<Finding> {
    // A busy loop stops the paused clock, so the scenario would never end. This only names it.
    let (_running, ended) = mpsc::channel::<()>();
    thread::spawn(move || {
        if ended.recv_timeout(Duration::from_secs(120)) == Err(RecvTimeoutError::Timeout) {
            let _ = writeln!(
                stderr(),
                "still running after two minutes: SCENARIO={scenario}"
            );
        }
    });
    let (findings, panic) = seeds::catching_panics(|| promises::check(&director::run(scenario)));
    let panic = panic.map(|detail| Finding {
        breach: Breach::Panic,
        limit: None,
        detail,
    });
    findings.into_iter().flatten().chain(panic).collect()
}

/// The id of the exception that covers the finding.
fn excuse(finding: &Finding) -> Option<&'static str> {
    let promise = finding.breach.promise()?;
    finding
        .limit
        .filter(|limit| limit.excuses(promise))
        .map(Limit::id)
}

/// Returns to the default of each axis on which the finding does not depend.
fn shrink(mut scenario: Scenario, mut finding: Finding) -> (Scenario, Finding) {
    let rules = axes::rules();
    for axis in (0..axes::AXES.len()).rev() {
        let mut row = scenario.row();
        if std::mem::take(&mut row[axis]) == 0 || rules.iter().any(|rule| rule.forbids(&row)) {
            continue;
        }
        let simpler = Scenario::from_row(&row, scenario.seed);
        let is_same = |other: &Finding| other.breach == finding.breach && excuse(other).is_none();
        if let Some(same) = findings(simpler).into_iter().find(is_same) {
            (scenario, finding) = (simpler, same);
        }
    }
    (scenario, finding)
}

/// Prints the simplest scenario of each unexpected finding, and how often each exception has
/// occurred. `WITHIN=line` selects the scenarios that have those values, and `NO_SHRINK=1` saves
/// the search for simpler ones.
fn check_all(scenarios: &[Scenario]) {
    let within: Option<Scenario> = (std::env::var("WITHIN").ok()).map(|line| {
        line.parse()
            .unwrap_or_else(|error| panic!("WITHIN: {error}"))
    });
    let is_selected = |scenario: &&Scenario| within.is_none_or(|within| scenario.extends(&within));
    let scenarios: Vec<_> = scenarios.iter().filter(is_selected).copied().collect();
    assert!(!scenarios.is_empty(), "no scenario is selected");
    let failures = Mutex::new(Vec::<(Breach, Scenario)>::new());
    let tolerated = Mutex::new(BTreeMap::<_, u32>::new());
    seeds::in_parallel(scenarios.len() as u64, |index| {
        let scenario = scenarios[index as usize];
        for finding in findings(scenario) {
            if let Some(id) = excuse(&finding) {
                *tolerated.lock().unwrap().entry(id).or_default() += 1;
                continue;
            }
            // Only the listed scenario itself is tolerated, with its seed, and not when it runs
            // alone.
            let is_known = known_failures().any(|line| line == scenario.to_string());
            if is_known && is_minor(&finding) && scenarios.len() > 1 {
                *tolerated
                    .lock()
                    .unwrap()
                    .entry("known failures")
                    .or_default() += 1;
                continue;
            }
            let is_reported = |(breach, simple): &(Breach, Scenario)| {
                *breach == finding.breach && scenario.extends(simple)
            };
            if failures.lock().unwrap().iter().any(is_reported) {
                continue;
            }
            let (simple, finding) = match scenarios.len() {
                1 => (scenario, finding),
                _ if std::env::var_os("NO_SHRINK").is_some() => (scenario, finding),
                _ => shrink(scenario, finding),
            };
            let promise = (finding.breach.promise())
                .map_or_else(String::new, |number| format!("promise {number}, "));
            println!(
                "{promise}{:?}: {}\n  SCENARIO={simple} cargo test --workspace --test simulation every_pair_of -- --nocapture",
                finding.breach, finding.detail
            );
            failures.lock().unwrap().push((finding.breach, simple));
        }
    });
    println!(
        "{} scenarios; tolerated findings: {:?}",
        scenarios.len(),
        tolerated.into_inner().unwrap()
    );
    let failures = failures.into_inner().unwrap();
    assert!(
        failures.is_empty(),
        "{} findings; the output has a command for each",
        failures.len()
    );
}

fn print(history: &History) {
    let mut lines = history.notes.clone();
    for call in &history.calls {
        let name = |id: &usize| {
            format!(
                "{:?}:{}",
                history.records[*id].input, history.records[*id].offset
            )
        };
        let (records, failed) = (call.records.iter().map(name), call.failed.iter().map(name));
        let (records, failed) = (
            records.collect::<Vec<_>>().join(" "),
            failed.collect::<Vec<_>>().join(" "),
        );
        lines.push((
            call.started,
            format!(
                "call of process {} until {:?}: {records}; failed: {failed}",
                call.process, call.ended
            ),
        ));
    }
    for sample in &history.samples {
        let partitions = sample
            .partitions
            .iter()
            .map(|found| format!("{:?}/{:?}@{:?}", found.committed, found.end, found.owner));
        let views = sample.views.iter().map(|view| {
            let statuses: Vec<_> = view
                .snapshot
                .partitions
                .iter()
                .map(|found| found.status)
                .collect();
            format!(
                "; process {} has {statuses:?}, and is {}",
                view.process, view.snapshot.health
            )
        });
        let line = partitions
            .collect::<Vec<_>>()
            .join(" ")
            .replace("Some", "")
            .replace("None", "-");
        lines.push((
            sample.at,
            format!("committed/end@owner {line}{}", views.collect::<String>()),
        ));
    }
    lines.sort_by_key(|(at, _)| *at);
    lines
        .iter()
        .for_each(|(at, line)| println!("{:>8.3} {line}", at.as_secs_f64()));
    promises::check(history)
        .iter()
        .for_each(|finding| println!("{finding:?}"));
}
