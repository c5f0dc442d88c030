//! Runs a simulation for many seeds in parallel, and reports the seeds that fail.

use std::any::Any;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once};

/// One in this many seeds runs twice, to check that the simulation is deterministic.
const REPEATED: u64 = 25;

/// This many seeds must reach all situations that a simulation lists.
const THOROUGH: u64 = 200;

/// The result of one seed.
pub(crate) struct Outcome {
    /// All events, in order.
    pub(crate) trace: Vec<String>,
    /// The rules that the run broke.
    pub(crate) violations: Vec<String>,
    /// The situations in which a rule was put to the test.
    pub(crate) reached: BTreeSet<&'static str>,
}

/// Runs a simulation for the first `usual` seeds. `SEEDS=n` changes that number, and `SEEDS=m..n` selects a range.
/// `SEED=n` runs only that seed, twice, and prints its trace.
pub(crate) fn each(name: &str, usual: u64, simulate: fn(u64) -> Outcome) {
    each_reaching(name, usual, &[], simulate);
}

/// Like [`each`]. A [thorough](THOROUGH) run also fails if no seed reaches one of the `situations`.
pub(crate) fn each_reaching(
    name: &str,
    usual: u64,
    situations: &[&'static str],
    simulate: fn(u64) -> Outcome,
) {
    if let Ok(seed) = std::env::var("SEED") {
        let seed = number(&seed);
        log_to_stderr();
        let first = run(seed, simulate);
        for line in &first.trace {
            println!("{line}");
        }
        let failure = failure(seed, &first).or_else(|| difference(&first, &run(seed, simulate)));
        if let Some(failure) = failure {
            panic!("{name}, seed {seed}: {failure}");
        }
        return;
    }
    let seeds = std::env::var("SEEDS").map_or(0..usual, |seeds| range(&seeds));
    let count = seeds.end.saturating_sub(seeds.start);
    let next = AtomicU64::new(seeds.start);
    let reached = Mutex::new(BTreeMap::from_iter(
        situations.iter().map(|name| (*name, 0)),
    ));
    let failures = Mutex::new(Vec::new());
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let first = run(seed, simulate);
                    for situation in &first.reached {
                        *reached.lock().unwrap().entry(*situation).or_default() += 1;
                    }
                    let failed = failure(seed, &first).or_else(|| {
                        let again = seed.is_multiple_of(REPEATED);
                        again
                            .then(|| run(seed, simulate))
                            .and_then(|second| difference(&first, &second))
                    });
                    if let Some(failed) = failed {
                        println!("{name}, seed {seed}: {failed}");
                        failures.lock().unwrap().push(seed);
                    }
                }
            });
        }
    });
    let reached: BTreeMap<_, u64> = reached.into_inner().unwrap();
    for (situation, seeds) in &reached {
        println!("{seeds:>5} of {count} seeds reached {situation}");
    }
    let mut failures = failures.into_inner().unwrap();
    failures.sort_unstable();
    assert!(
        failures.is_empty(),
        "{} of {count} seeds failed: {failures:?}; repeat one with\n  SEED={} cargo test -p integration-tests --test simulation {name} -- --nocapture",
        failures.len(),
        failures[0],
    );
    for (situation, seeds) in reached {
        assert!(situations.contains(&situation), "{situation} is not listed");
        assert!(seeds > 0 || count < THOROUGH, "no seed reached {situation}");
    }
}

fn range(text: &str) -> Range<u64> {
    let (start, end) = text.split_once("..").unwrap_or(("0", text));
    number(start)..number(end)
}

fn number(text: &str) -> u64 {
    text.parse()
        .unwrap_or_else(|_| panic!("{text:?} in SEED or SEEDS is not a number"))
}

/// Prints the actors' log, filtered by `RUST_LOG`.
fn log_to_stderr() {
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .without_time();
    // This fails harmlessly if another test in the process has set the subscriber.
    let _ = log.with_writer(std::io::stderr).try_init();
}

thread_local! {
    static PANICS: Cell<u32> = const { Cell::new(0) };
}

/// Counts panics in the panic hook, because the tasks of the actors and the broker swallow them.
fn count_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.set(PANICS.get() + 1);
            previous_hook(panic);
        }));
    });
}

fn run(seed: u64, simulate: fn(u64) -> Outcome) -> Outcome {
    count_panics();
    PANICS.set(0);
    // The crates under test draw their jitter and ids from this generator.
    fastrand::seed(seed);
    let ended = catch_unwind(AssertUnwindSafe(|| simulate(seed)));
    let mut outcome = ended.unwrap_or_else(|panic| Outcome {
        trace: Vec::new(),
        violations: vec![message(&*panic).to_owned()],
        reached: BTreeSet::new(),
    });
    if PANICS.get() > 0 {
        outcome.violations.push(format!("{} panics", PANICS.get()));
    }
    outcome
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("a panic")
}

fn failure(seed: u64, outcome: &Outcome) -> Option<String> {
    let first = outcome.violations.first()?;
    let more = outcome.violations.len() - 1;
    Some(format!(
        "{first} (and {more} more; {} events, SEED={seed} shows them)",
        outcome.trace.len()
    ))
}

fn difference(first: &Outcome, second: &Outcome) -> Option<String> {
    let pairs = first.trace.iter().zip(&second.trace);
    let differs = pairs.clone().position(|(one, other)| one != other);
    let at = differs.or_else(|| (first.trace.len() != second.trace.len()).then(|| pairs.len()))?;
    let line = |outcome: &Outcome| {
        outcome
            .trace
            .get(at)
            .cloned()
            .unwrap_or_else(|| "nothing".to_owned())
    };
    Some(format!(
        "two runs differ from event {at} on:\n  {}\n  {}",
        line(first),
        line(second)
    ))
}
