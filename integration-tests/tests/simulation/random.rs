//! Random runs meet what a deployment meets: any sizes, the default settings, and faults that
//! repeat at any request.
//!
//! A seed selects a workload, and draws everything else. Some seeds also run a steady load or a
//! share group. A few rules judge each run from outside, without a twin.
//!
//! | file | job |
//! |---|---|
//! | [`producer`], [`transactions`], [`copies`], [`loops`], [`processor`] | the workloads, each with its rules at the top |
//! | [`steady_producer`], [`steady_processor`] | the workloads with a steady load, whose rate must return after an outage |
//! | [`outage`], [`executor`], [`recovery`] | their outages, their busy executors, and the rule for their rates |
//! | [`shares`] | the two workloads of share groups, one with faults and one with a steady load |
//! | [`world`] | the broker and the clock of a run, and the rules that all workloads share |
//! | [`draw`], [`settings`], [`outputs`], [`inputs`] | the sizes, the settings and the records |
//! | [`sends`] | what a producer has reported, and its comparison with the log |
//! | [`faults`], [`retention`], [`other_cluster`], [`members`] | what goes wrong, and the processes that join, leave and crash |
//! | [`wire`], [`pipeline`], [`states`] | what the connections show, and the rare states that a suite must reach |
//! | [`heap`] | separate runs, which measure a processor whose records all fail |
//! | [`suite`] | runs many seeds, and reports on them |

mod copies;
mod draw;
mod executor;
mod faults;
mod heap;
mod inputs;
mod loops;
mod members;
mod other_cluster;
mod outage;
mod outputs;
mod pipeline;
mod processor;
mod producer;
mod recovery;
mod retention;
mod sends;
mod settings;
mod shares;
mod states;
mod steady_processor;
mod steady_producer;
mod suite;
mod transactions;
mod wire;
mod world;

use std::collections::BTreeSet;
use std::time::Duration;

use actor_kit::{Sweep, long_test, sweep};

use self::suite::Suite;
use self::world::Clock;
use crate::seeds;

/// The number of seeds without `SEEDS`.
const SAMPLE: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Workload {
    Producer,
    Transactions,
    Copies,
    Loops,
    Processor,
    SteadyProducer,
    SteadyProcessor,
    Shares,
    SteadyShares,
}

impl Workload {
    /// Successive seeds take these in turn. The expensive ones have fewer turns.
    const TURNS: [Self; 12] = [
        Self::Producer,
        Self::Transactions,
        Self::Loops,
        Self::Processor,
        Self::Copies,
        Self::Transactions,
        Self::Producer,
        Self::Loops,
        Self::Processor,
        Self::Producer,
        Self::Transactions,
        Self::Loops,
    ];

    /// Successive seeds run these as well, so that a turn here changes no other workload's seeds.
    const SECOND_TURNS: [Option<Self>; 12] = [
        Some(Self::SteadyProducer),
        None,
        Some(Self::Shares),
        None,
        Some(Self::SteadyShares),
        None,
        Some(Self::SteadyProcessor),
        None,
        None,
        Some(Self::Shares),
        None,
        None,
    ];

    fn all() -> impl Iterator<Item = Self> {
        let second = Self::SECOND_TURNS.into_iter().flatten();
        Self::TURNS.into_iter().chain(second)
    }

    /// Those that `WORKLOADS` names, as in `Producer,Transactions`, or else all.
    fn from_environment() -> BTreeSet<Self> {
        let Ok(names) = std::env::var("WORKLOADS") else {
            return Self::all().collect();
        };
        let find = |name| {
            let found = Self::all().find(|it| format!("{it:?}") == name);
            found.unwrap_or_else(|| panic!("{name:?} in WORKLOADS is not a workload"))
        };
        names.split(',').map(find).collect()
    }

    fn of(seed: u64) -> impl Iterator<Item = Self> {
        let first = Self::TURNS[(seed % Self::TURNS.len() as u64) as usize];
        let second = Self::SECOND_TURNS[(seed % Self::SECOND_TURNS.len() as u64) as usize];
        std::iter::once(first).chain(second)
    }

    const fn is_steady(self) -> bool {
        matches!(
            self,
            Self::SteadyProducer | Self::SteadyProcessor | Self::SteadyShares
        )
    }

    /// The two runs of a seed must not draw the same cluster and settings.
    fn own_seed(self, seed: u64) -> u64 {
        match Self::TURNS.contains(&self) {
            true => seed,
            false => !seed,
        }
    }
}

fn number_from_environment(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{text:?} in {name} is not a number")))
}

/// With `SEED=number`, runs only that seed, and logs as `RUST_LOG` selects.
#[test]
fn each_workload_keeps_the_rules() {
    let suite = Suite::new(Clock::Paused);
    match number_from_environment("SEED") {
        Some(seed) => {
            seeds::log_to_stderr();
            suite.run(seed..seed + 1);
        }
        None => suite.run(0..12),
    }
    suite.assert_no_failure();
}

#[test]
#[ignore = "long; .ci/full random runs it"]
fn many_seeds_keep_the_rules_and_reach_the_rare_states() {
    let suite = Suite::new(Clock::Paused);
    suite.run(seeds::from_environment(SAMPLE));
    suite.assert_no_failure();
    suite.assert_rare_states();
}

long_test!(each_workload_keeps_the_rules_on_threads);
fn each_workload_keeps_the_rules_on_threads() {
    let suite = Suite::new(Clock::Real);
    suite.run(0..12);
    suite.assert_no_failure();
}

/// Begins at the first of `SEEDS`, and starts runs for `THREAD_SECONDS`. With `SEED=number`, it
/// repeats that seed instead, because a seed does not determine the timing of threads.
#[test]
#[ignore = "long; .ci/full threads runs it"]
fn racing_threads_keep_the_rules_and_reach_the_rare_states() {
    let time = Duration::from_secs(number_from_environment("THREAD_SECONDS").unwrap_or(300));
    let suite = Suite::new(Clock::Real);
    if let Some(seed) = number_from_environment("SEED") {
        seeds::log_to_stderr();
        suite.run_for(time, std::iter::repeat(seed));
        return suite.assert_no_failure();
    }
    suite.run_for(time, seeds::from_environment(0).start..);
    suite.assert_no_failure();
    suite.assert_rare_states();
}

sweep!(a_seed_runs_the_same_way_twice);
fn a_seed_runs_the_same_way_twice(sweep: &Sweep) {
    for seed in 0..sweep.size(5, 120) {
        for workload in Workload::of(seed) {
            let [first, second] = [(); 2].map(|()| world::run(seed, workload, Clock::Paused).trace);
            assert_eq!(
                first, second,
                "the requests of {workload:?} differ at seed {seed}"
            );
        }
    }
}
