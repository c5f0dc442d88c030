//! Schedules the tests. Those that stop brokers in the same way form a cohort: they run at the same
//! time, each with its own topic and group, and share each outage. Any other test is a cohort of
//! one.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use std::thread;

use anyhow::{Result, anyhow};
use libtest_mimic::{Arguments, Failed, Trial};

use crate::clients::Client;
use crate::clusters::Brokers;
use crate::run::Run;

type Test = Box<dyn Fn(&Run) -> Result<()> + Send + Sync>;

pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) client: Client,
    /// The size of its cluster.
    pub(crate) brokers: i32,
    /// Identifies the way in which it stops brokers, if it does.
    pub(crate) outage: Option<String>,
    pub(crate) test: Test,
}

/// Turns the cases that `arguments` select into trials. A cohort's first trial runs all of its
/// cases.
pub(crate) fn trials(cases: Vec<Case>, arguments: &Arguments) -> Vec<Trial> {
    let mut cohorts = BTreeMap::<_, Vec<Case>>::new();
    for (index, case) in cases.into_iter().enumerate() {
        if !arguments.is_filtered_out(&Trial::test(&case.name, || Ok(()))) {
            // Outages come first, because a broker with few topics restarts faster.
            let key = (case.brokers, case.outage.clone().ok_or(index));
            cohorts.entry(key).or_default().push(case);
        }
    }
    let mut trials = Vec::new();
    for cases in cohorts.into_values() {
        let cohort = Arc::new((cases, OnceLock::new()));
        for (index, case) in cohort.0.iter().enumerate() {
            let cohort = Arc::clone(&cohort);
            trials.push(Trial::test(&case.name, move || {
                let (cases, results) = &*cohort;
                results.get_or_init(|| run(cases))[index].clone()
            }));
        }
    }
    trials
}

fn run(cases: &[Case]) -> Vec<Result<(), Failed>> {
    let rendezvous = Rendezvous::new(cases.len());
    let run_case = |case: &Case, brokers: &Brokers| {
        let execute = || Run::execute(case.client, brokers, &rendezvous, &case.test);
        let result = catch_unwind(AssertUnwindSafe(execute));
        rendezvous.leave();
        let result = result.unwrap_or_else(|_| Err(anyhow!("the test panicked")));
        // The summary comes many minutes later.
        let result = result.inspect_err(|error| eprintln!("{}: {error:#}", case.name));
        result.map_err(failed)
    };
    let run_all = |brokers: &Brokers| {
        thread::scope(|scope| {
            let threads = cases
                .iter()
                .map(|case| scope.spawn(|| run_case(case, brokers)));
            let threads = Vec::from_iter(threads);
            Vec::from_iter(threads.into_iter().map(|thread| thread.join().unwrap()))
        })
    };
    let results = match cases[0].outage {
        Some(_) => Brokers::exclusive(cases[0].brokers, run_all),
        None => Brokers::shared(cases[0].brokers, run_all),
    };
    let results = results.inspect_err(|error| eprintln!("no cluster: {error:#}"));
    results.unwrap_or_else(|error| vec![Err(failed(error)); cases.len()])
}

fn failed(error: anyhow::Error) -> Failed {
    format!("{error:#}").into()
}

/// A barrier for the runs of a cohort. A run that has ended no longer counts.
pub(crate) struct Rendezvous {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    running: usize,
    waiting: usize,
    /// The result of each action so far.
    results: Vec<Result<(), String>>,
}

impl Rendezvous {
    const fn new(running: usize) -> Self {
        Self {
            state: Mutex::new(State {
                running,
                waiting: 0,
                results: Vec::new(),
            }),
            changed: Condvar::new(),
        }
    }

    /// Waits for the other runs. One of them performs `action`, and all return its result.
    pub(crate) fn together(&self, action: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut state = self.state.lock().unwrap();
        let step = state.results.len();
        state.waiting += 1;
        let is_early =
            |state: &mut State| state.results.len() == step && state.waiting < state.running;
        let mut state = self.changed.wait_while(state, is_early).unwrap();
        if state.results.len() == step {
            state
                .results
                .push(action().map_err(|error| format!("{error:#}")));
            state.waiting = 0;
            self.changed.notify_all();
        }
        state.results[step].clone().map_err(|error| anyhow!(error))
    }

    fn leave(&self) {
        self.state.lock().unwrap().running -= 1;
        self.changed.notify_all();
    }
}
