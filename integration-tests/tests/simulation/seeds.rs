//! Runs a simulation for many seeds in parallel, and reports the seeds that fail.

use std::any::Any;
use std::cell::Cell;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once};

/// One in this many seeds runs twice, to check that the simulation is deterministic.
const REPEATED: u64 = 25;

/// The result of one seed.
#[derive(Default)]
pub(crate) struct Outcome {
    /// All events, in order.
    pub(crate) trace: Vec<String>,
    /// The rules that the run broke.
    pub(crate) violations: Vec<String>,
}

/// Runs a simulation for the first `usual` seeds. `SEEDS=n` changes that number, and `SEEDS=m..n` selects a range.
/// `SEED=n` runs only that seed, twice, and prints its trace.
pub(crate) fn each(name: &str, usual: u64, simulate: fn(u64) -> Outcome) {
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
    let seeds = from_environment(usual);
    let count = seeds.end.saturating_sub(seeds.start);
    let failures = Mutex::new(Vec::new());
    in_parallel(count, |index| {
        let seed = seeds.start + index;
        let first = run(seed, simulate);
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
    });
    let mut failures = failures.into_inner().unwrap();
    failures.sort_unstable();
    assert!(
        failures.is_empty(),
        "{} of {count} seeds failed: {failures:?}; repeat one with\n  SEED={} cargo test --workspace --test simulation {name} -- --nocapture",
        failures.len(),
        failures[0],
    );
}

/// Calls `work` with each index below `count`, on all cores.
pub(crate) fn in_parallel(count: u64, work: impl Fn(u64) + Sync) {
    let next = AtomicU64::new(0);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                indexes.take_while(|index| *index < count).for_each(&work);
            });
        }
    });
}

/// The seeds that `SEEDS` selects, or else the first `usual`.
pub(crate) fn from_environment(usual: u64) -> Range<u64> {
    std::env::var("SEEDS").map_or(0..usual, |seeds| range(&seeds))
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
pub(crate) fn log_to_stderr() {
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

/// Returns the result of `work` unless it panics, and a description of any panic on this thread, even one that was caught.
pub(crate) fn catching_panics<T>(work: impl FnOnce() -> T) -> (Option<T>, Option<String>) {
    count_panics();
    PANICS.set(0);
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => (
            Some(result),
            (PANICS.get() > 0).then(|| format!("{} panics", PANICS.get())),
        ),
        Err(panic) => (None, Some(message(&*panic).to_owned())),
    }
}

fn run(seed: u64, simulate: fn(u64) -> Outcome) -> Outcome {
    // The crates under test draw their jitter and ids from this generator.
    fastrand::seed(seed);
    let (outcome, panic) = catching_panics(|| simulate(seed));
    let mut outcome = outcome.unwrap_or_default();
    outcome.violations.extend(panic);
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
