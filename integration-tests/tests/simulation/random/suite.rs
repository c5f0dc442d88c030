//! Runs many seeds, prints a command for each that fails, and counts the rare states.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tokio::time::Instant;

use super::Workload;
use super::states::RareState;
use super::world::{self, Clock};
use crate::seeds;
use crate::watchdog::{self, Stuck};

/// Runs on the real clock mostly wait. Several at once also make the system preempt their threads
/// at more points.
const RUNS_AT_ONCE: usize = 6;
/// A run's thread needs a tenth of this at the size of a deployment, without optimization.
const CPU_LIMIT: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Tally {
    runs: u32,
    cpu_time: Duration,
    /// How many runs have reached each state.
    reached: BTreeMap<RareState, u32>,
}

pub(super) struct Suite {
    clock: Clock,
    /// The seeds of other workloads do not run.
    workloads: BTreeSet<Workload>,
    tallies: Mutex<BTreeMap<Workload, Tally>>,
    failed: Mutex<Vec<u64>>,
    /// A stuck thread cannot be stopped and may keep a core busy, so no further run starts.
    is_stuck: AtomicBool,
}

impl Suite {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            clock,
            workloads: Workload::from_environment(),
            tallies: Mutex::default(),
            failed: Mutex::default(),
            is_stuck: AtomicBool::new(false),
        }
    }

    pub(super) fn run(&self, seeds: Range<u64>) {
        seeds::in_parallel(seeds.end - seeds.start, |index| {
            if !self.is_stuck.load(Ordering::Relaxed) {
                self.run_seed(seeds.start + index);
            }
        });
        self.print_tallies();
    }

    pub(super) fn run_for(&self, time: Duration, seeds: impl Iterator<Item = u64> + Send) {
        let (end, seeds) = (Instant::now() + time, Mutex::new(seeds));
        let next = || seeds.lock().unwrap().next();
        thread::scope(|scope| {
            for _ in 0..RUNS_AT_ONCE {
                scope.spawn(|| {
                    while Instant::now() < end
                        && !self.is_stuck.load(Ordering::Relaxed)
                        && let Some(seed) = next()
                    {
                        self.run_seed(seed);
                    }
                });
            }
        });
        self.print_tallies();
    }

    fn run_seed(&self, seed: u64) {
        for workload in Workload::of(seed) {
            if self.workloads.contains(&workload) {
                self.run_one(seed, workload);
            }
        }
    }

    fn run_one(&self, seed: u64, workload: Workload) {
        let clock = self.clock;
        let run = move || seeds::catching_panics(|| world::run(seed, workload, clock));
        let ((report, panic), cpu_time) = match watchdog::watch(CPU_LIMIT, run) {
            Ok(ended) => ended,
            Err(Stuck) => {
                self.is_stuck.store(true, Ordering::Relaxed);
                return self.fail(seed, workload, "the run is in a busy loop or a deadlock");
            }
        };
        let mut tallies = self.tallies.lock().unwrap();
        let tally = tallies.entry(workload).or_default();
        tally.runs += 1;
        tally.cpu_time += cpu_time;
        for state in report.iter().flat_map(|report| &report.reached) {
            *tally.reached.entry(*state).or_default() += 1;
        }
        // A panic comes first, because it is the cause of whatever else has gone wrong.
        if let Some(breach) = panic.or_else(|| report?.breach) {
            self.fail(seed, workload, &breach);
        }
    }

    fn fail(&self, seed: u64, workload: Workload, breach: &str) {
        let test = match self.clock {
            Clock::Paused => "random::each_workload_keeps_the_rules -- --exact",
            Clock::Real => "random::racing_threads -- --ignored",
        };
        println!(
            "{workload:?}, seed {seed}: {breach}\n  SEED={seed} WORKLOADS={workload:?} RUST_LOG=simulation=info cargo test --workspace --test simulation {test} --nocapture"
        );
        self.failed.lock().unwrap().push(seed);
    }

    fn print_tallies(&self) {
        for (workload, tally) in self.tallies.lock().unwrap().iter() {
            let cost = match self.clock {
                Clock::Paused => format!(" of {:.1?} each", tally.cpu_time / tally.runs),
                // Most of the work is on other threads than the measured one.
                Clock::Real => String::new(),
            };
            let Tally { runs, reached, .. } = tally;
            println!("{workload:?}: {runs} runs{cost}; rare states: {reached:?}");
        }
    }

    pub(super) fn assert_no_failure(&self) {
        let failed = self.failed.lock().unwrap();
        assert!(
            failed.is_empty(),
            "the seeds {failed:?} have failed; the output has a command for each"
        );
        assert_eq!(
            seeds::panics_in_background(),
            0,
            "threads of a client or a runtime have panicked; the output has their messages"
        );
    }

    pub(super) fn assert_rare_states(&self) {
        let tallies = self.tallies.lock().unwrap();
        let mut missed = Vec::new();
        for &workload in &self.workloads {
            for state in RareState::expected_of(workload) {
                if self.clock == Clock::Real && state.needs_paused_clock() {
                    continue;
                }
                let tally = tallies.get(&workload);
                if !tally.is_some_and(|tally| tally.reached.contains_key(state)) {
                    missed.push((workload, state));
                }
            }
        }
        assert!(
            missed.is_empty(),
            "no run has reached {missed:?}; run more seeds, or draw what leads there more often"
        );
    }
}
