//! The producer keeps nine guarantees, which `docs/guide/producing.md` states. This test checks
//! them in combinations.

mod axes;
mod faults;
mod guarantees;
mod run;

use std::sync::atomic::{AtomicUsize, Ordering};

use actor_kit::{Sweep, sweep};
use consumer_app::producer::{Outcome, SendErrorKind};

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
fn no_rejected_batch_follows_one_that_a_recreated_topic_has_accepted() {
    let scenario = "caller=Enqueue,sizes=Mixed,first=Recreation,second=Kill,seed=120";
    check_all(&[scenario.parse().unwrap()]);
}

#[test]
fn aborts_hold_on_a_slow_leader_that_does_not_verify_partitions() {
    let scenario = "caller=Transactions,placement=Explicit,cluster=Old,link=Zone,first=SlowRequest,length=BeyondShortDeadline,seed=1";
    check_all(&[scenario.parse().unwrap()]);
}

/// Checks that a scenario causes the trouble that it is pinned for, and keeps the guarantees.
fn check_pinned(line: &str, has_trouble: impl Fn(&run::History) -> bool) {
    let history = run::run(line.parse().unwrap());
    assert!(has_trouble(&history), "{line} lacks its trouble");
    assert_eq!(guarantees::check(&history), [""; 0], "{line}");
}

#[test]
fn many_invalid_records_of_a_batch_fail_no_other() {
    let line =
        "tasks=Sixteen,placement=Explicit,validity=ManyInvalid,linger=Long,deadline=Short,seed=1";
    check_pinned(line, |history| {
        let rejected = Some((SendErrorKind::Invalid, Outcome::NotWritten));
        let sends = history.sends.iter();
        sends.filter(|send| send.failure() == rejected).count() >= run::RECORDS / 6
    });
}

#[test]
fn three_resets_fail_no_large_record() {
    for seed in 1..=4 {
        let line =
            format!("placement=Explicit,sizes=Growing,deadline=Short,connection=Reset,seed={seed}");
        check_pinned(&line, |history| history.connection_hits == 3);
    }
}

#[test]
fn writes_resume_once_the_records_of_a_dropped_connection_have_expired() {
    let line = "placement=Explicit,deadline=Short,connection=Dropped,length=Stall,seed=1";
    check_pinned(line, |history| {
        let last = history.sends.last().unwrap();
        history.connection_hits == 1 && last.called > history.calm_since
    });
}

#[test]
fn the_health_names_a_problem_while_all_sends_are_denied() {
    let line = "caller=Send,neighbour=None,link=Zone,first=Denial,length=Stall,seed=1";
    check_pinned(line, |history| {
        history.all_sends_fail_at(20 * super::world::SECOND)
    });
}

#[test]
fn with_leader_acks_lost_responses_repeat_records_but_keep_the_acknowledged_order() {
    let line = "placement=Explicit,connection=Reset,acks=Leader,seed=1";
    check_pinned(line, |history| {
        history.logs.iter().flatten().count() > history.sends.len()
    });
}

#[test]
#[ignore = "long; .ci/full producer runs it"]
fn all_triples_keep_the_guarantees() {
    check_all(&Scenario::all(space().triples(0..AXES.len(), |_, _| true)));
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
