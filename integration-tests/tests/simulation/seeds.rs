//! Selects seeds, runs scenarios on all cores, and notices their panics.

use std::any::Any;
use std::cell::Cell;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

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
        .unwrap_or_else(|_| panic!("{text:?} in SEEDS is not a number"))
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

/// The name of the threads of a run's own runtime. Those of the clients have the same prefix.
pub(crate) const WORKER_THREAD: &str = "kafka-application";

static BACKGROUND_PANICS: AtomicU64 = AtomicU64::new(0);

/// The panics on the threads of clients and runtimes so far, which no caller of [`catching_panics`]
/// sees.
pub(crate) fn panics_in_background() -> u64 {
    BACKGROUND_PANICS.load(Ordering::Relaxed)
}

/// Counts panics in the panic hook, because the tasks of the actors and the broker swallow them.
fn count_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.set(PANICS.get() + 1);
            if (std::thread::current().name()).is_some_and(|name| name.starts_with("kafka-")) {
                BACKGROUND_PANICS.fetch_add(1, Ordering::Relaxed);
            }
            previous_hook(panic);
        }));
    });
}

/// Returns the result of `work` unless it panics, and a description of any panic on this thread,
/// even one that was caught.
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

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("a panic")
}
